import Base
import JSON
import RESP

// Rebuilds JSON documents from the root down, with commands that both Redis and Valkey have.
extension RDBRebuild {
    /// A larger array or object begins empty, and gets its children afterwards.
    private static let jsonPartBytes: Int = 1 << 20
    /// A path of 128 such names is within Coracle's limit.
    private static let pathNameBytesMax: Int = 256

    static func write(_ document: JSONDocument, key: ByteView, to writer: CommandWriter, _ commandWritten: Callback) {
        let text: ByteBuffer = ByteBuffer()

        func send(_ name: StaticString, _ path: [UInt8], _ nodes: [JSONNode]) {
            writer.begin(3 + nodes.count)
            writer.argument(name)
            writer.argument(key)
            path.withView { writer.argument($0) }
            for node in nodes {
                text.truncate(to: 0)
                if isSplit(node) {
                    text.append(node.type == .array ? ByteView("[]") : ByteView("{}"))
                } else {
                    var textWriter: JSONTextWriter = JSONTextWriter(JSONDocument(node))
                    _ = textWriter.run(into: text, limit: .max)
                }
                writer.argument(text.view)
            }
            commandWritten()
        }

        func fill(_ node: JSONNode, at path: [UInt8]) {
            if !isSplit(node) { return }
            var (elements, bytes, count): ([JSONNode], Int, Int) = ([], 0, node.count)
            for child in node.children {
                if node.type == .object {
                    let inner: [UInt8] = path + Array("[\"".utf8) + child.name.withBytes { $0.array } + Array("\"]".utf8)
                    send("JSON.SET", inner, [child.value])
                    fill(child.value, at: inner)
                    continue
                }
                elements.append(child.value)
                bytes += child.value.encodedBytes
                if bytes < jsonPartBytes && elements.count < commandArguments && child.position < count - 1 { continue }
                send("JSON.ARRAPPEND", path, exchange(&elements, with: []))
                bytes = 0
                fill(child.value, at: path + Array("[\(child.position)]".utf8))
            }
        }

        withExtendedLifetime(document) {
            send("JSON.SET", Array("$".utf8), [document.root])
            fill(document.root, at: Array("$".utf8))
        }
    }

    /// The servers read escapes in paths differently, so an object with a name that needs one stays whole.
    private static func isSplit(_ node: JSONNode) -> Bool {
        if !node.isContainer || node.encodedBytes <= jsonPartBytes { return false }
        return node.type == .array
            || node.children.allSatisfy { member in
                member.name.count <= pathNameBytesMax
                    && member.name.withBytes { $0.array.allSatisfy { $0 >= 0x20 && $0 != 0x22 && $0 != 0x5C } }
            }
    }
}
