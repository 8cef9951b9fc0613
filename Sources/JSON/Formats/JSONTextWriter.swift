import Base

/// The options INDENT, NEWLINE and SPACE of JSON.GET. The default is compact text.
package struct JSONTextStyle: Sendable {
    package var indent: [UInt8]
    package var newline: [UInt8]
    /// What follows the colon after a name.
    package var space: [UInt8]

    package init(indent: [UInt8] = [], newline: [UInt8] = [], space: [UInt8] = []) {
        self.indent = indent
        self.newline = newline
        self.space = space
    }
}

/// Writes JSON text, at once or in slices.
package struct JSONTextWriter {
    /// What a reply consists of: values, and the arrays and objects that JSON.GET puts around them.
    package enum Item {
        case value(JSONNode)
        case array([JSONNode])
        /// The names, such as paths, must be valid UTF-8.
        case object([(name: [UInt8], item: Item)])
    }

    /// An array or object whose closing bracket is not written yet.
    private struct Open {
        enum Rest {
            case children(JSONChildren)
            case nodes([JSONNode])
            case items([(name: [UInt8], item: Item)])
        }

        var rest: Rest
        let isObject: Bool
        var written: Int = 0
    }

    private enum Name {
        case node(JSONNode)
        case bytes([UInt8])
    }

    private static let passBytes: Int = 16 << 10

    /// Keeps the nodes valid between slices.
    private var document: JSONDocument?
    private let style: JSONTextStyle
    private var open: [Open] = []

    // What remains to be written before the next `advance`, in this order.
    private var indents: Int = 0
    private var closing: UInt8?
    /// The rest of a long string.
    private var string: (tree: JSONPage, offset: Int)?
    private var name: Name?
    private var needsColon: Bool = false
    private var next: Item?

    private init(_ item: Item, style: JSONTextStyle) {
        next = item
        self.style = style
    }

    /// Prepares to write a document as compact text. Later changes to the document don't affect it.
    package init(_ document: JSONDocument) {
        self.init(.value(document.root), style: JSONTextStyle())
        self.document = document
    }

    /// Appends all text of `item`, or throws if the context's text exceeds its limit. Then `output` may hold a part of it.
    package static func write(_ item: Item, style: JSONTextStyle = JSONTextStyle(), to output: ByteBuffer, _ context: JSONContext)
        throws(JSONError)
    {
        var writer: JSONTextWriter = JSONTextWriter(item, style: style)
        // The size of `output` can't measure the text, because a buffer with a growth limit drops bytes.
        let pass: ByteBuffer = ByteBuffer()
        var isDone: Bool = false
        while !isDone {
            isDone = writer.run(into: pass, limit: passBytes)
            try context.count(outputBytes: pass.count)
            output.append(pass.view)
            pass.removeAll()
        }
    }

    /// Continues until the text is complete (returns true) or `output` has `limit` bytes. Compact text exceeds the limit by at
    /// most 64 KiB.
    package mutating func run(into output: ByteBuffer, limit: Int) -> Bool {
        repeat {
            if indents > 0 {
                output.append(style.indent)
                indents -= 1
            } else if let bracket = closing {
                output.append(byte: bracket)
                closing = nil
            } else if let (tree, offset) = string {
                continueString(tree, from: offset, output)
            } else if let pending = name {
                name = nil
                switch pending {
                case .node(let node): begin(.value(node), output)
                case .bytes(let bytes): bytes.withView { JSONTextWriter.append(quoted: $0, to: output) }
                }
            } else if let item = next {
                if needsColon {
                    output.append(":")
                    if !style.space.isEmpty { output.append(style.space) }
                }
                next = nil
                begin(item, output)
            } else if open.isEmpty {
                return true
            } else {
                advance(output)
            }
        } while output.count < limit
        return false
    }

    /// Writes a scalar, or the start of another item.
    private mutating func begin(_ item: Item, _ output: ByteBuffer) {
        switch item {
        case .array(let nodes): begin(.nodes(nodes), isObject: false, output)
        case .object(let items): begin(.items(items), isObject: true, output)
        case .value(let node):
            switch node.type {
            case .null: output.append("null")
            case .boolean: output.append(node.boolean == true ? ByteView("true") : ByteView("false"))
            case .integer, .number: node.number?.appendText(to: output)
            case .array, .object: begin(.children(node.children), isObject: node.layout == .object, output)
            case .string:
                guard let tree = node.tree else { return JSONTextWriter.append(quoted: node.flatContent, to: output) }
                output.append("\"")
                string = (tree, 0)
            }
        }
    }

    private mutating func begin(_ rest: Open.Rest, isObject: Bool, _ output: ByteBuffer) {
        output.append(byte: UInt8(ascii: isObject ? "{" : "["))
        open.append(Open(rest: rest, isObject: isObject))
    }

    /// Moves on to the next child of the innermost container, or to its end.
    private mutating func advance(_ output: ByteBuffer) {
        let top: Int = open.count - 1
        let written: Int = open[top].written
        switch open[top].rest {
        case .children(var children):
            guard let child = children.next() else { break }
            open[top].rest = .children(children)
            if open[top].isObject { name = .node(child.name) }
            next = .value(child.value)
        case .nodes(let nodes):
            if written < nodes.count { next = .value(nodes[written]) }
        case .items(let items):
            if written == items.count { break }
            name = .bytes(items[written].name)
            next = items[written].item
        }
        if next == nil {
            closing = UInt8(ascii: open.removeLast().isObject ? "}" : "]")
            if written == 0 { return }
        } else {
            if written > 0 { output.append(",") }
            needsColon = open[top].isObject
            open[top].written += 1
        }
        if !style.newline.isEmpty { output.append(style.newline) }
        if !style.indent.isEmpty { indents = open.count }
    }

    // MARK: Strings

    private mutating func continueString(_ tree: JSONPage, from offset: Int, _ output: ByteBuffer) {
        let bytes: ByteView = tree.entries(from: offset)
        JSONTextWriter.append(escaped: bytes, to: output)
        string = offset + bytes.count < tree.count ? (tree, offset + bytes.count) : nil
        if string == nil { output.append("\"") }
    }

    private static func append(quoted bytes: ByteView, to output: ByteBuffer) {
        output.append(byte: 0x22)
        append(escaped: bytes, to: output)
        output.append(byte: 0x22)
    }

    private static func append(escaped bytes: ByteView, to output: ByteBuffer) {
        var rest: ByteView = bytes
        while true {
            let plain: Int = plainPrefixCount(of: rest)
            output.append(rest.slice(0, plain))
            if plain == rest.count { return }
            output.append(jsonEscapeOf: UInt16(rest[plain]))
            rest = rest.dropFirst(plain + 1)
        }
    }
}
