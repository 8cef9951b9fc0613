import Base
import JSON
import RESP
import Structures

/// Writes the fields that VALUES adds to a `ChangeEntry`.
struct ChangeDetails {
    /// The largest value in an entry. For a hash it limits the names and values together.
    static let valueBytesMax: Int = 256 << 10

    let output: ByteBuffer
    /// The most bytes of a value for which there is memory.
    let room: Int
    let execution: Execution

    private var limit: Int { min(room, ChangeDetails.valueBytesMax) }

    /// The key's type and expiry time.
    func appendHead(of entry: StoredKey?) {
        append("type", ByteView(entry?.type.name ?? "none"))
        if let time = entry?.expiryTime { withDecimal(time) { append("expires", $0) } }
    }

    func appendValue(of entry: StoredKey, in keyspace: Keyspace) {
        if let integer = entry.integer { return withDecimal(integer) { append("value", $0) } }
        if entry.isString { return entry.bytes.count <= limit ? append("value", entry.bytes) : omit(bytes: entry.bytes.count) }
        switch keyspace.open(entry).typed {
        case .hash(let hash): appendAll(of: hash)
        case .json(let value): appendText(of: value)
        case .list, .set, .sortedSet, .stream: append("omitted", ByteView("type"))
        }
    }

    /// - Parameter names: each after its length (varint).
    /// - Parameter hash: nil if all these fields are gone.
    func appendFields(_ names: ByteView, of hash: HashValue?) {
        hash?.setReaderTime(at: execution.expiryCutoff)
        let start: Int = output.count
        var (reader, bytes): (ByteReader, Int) = (ByteReader(names), 0)
        while bytes <= limit, let name = reader.word() {
            let value: PackedElement? = hash?.value(of: name, seed: execution.seed)
            bytes += name.count + (value?.byteCount ?? 0)
            if bytes <= limit { appendField(name, value) }
        }
        if bytes > limit { omit(bytes: bytes, after: start) }
    }

    private func appendAll(of hash: HashValue) {
        hash.setReaderTime(at: execution.expiryCutoff)
        // The count bounds the walk.
        if hash.storedCount > limit { return omit(bytes: hash.storedCount) }
        let start: Int = output.count
        var bytes: Int = 0
        hash.forEach { name, value in
            bytes += name.byteCount + value.byteCount
            if bytes <= limit { name.withBytes { appendField($0, value) } }
        }
        if bytes > limit { omit(bytes: bytes, after: start) }
    }

    private func appendText(of value: DocumentValue) {
        let text: ByteBuffer = ByteBuffer()
        var writer: JSONTextWriter = JSONTextWriter(value.document)
        let isComplete: Bool = writer.run(into: text, limit: ChangeDetails.valueBytesMax + 1)
        if !isComplete || text.count > limit { return omit(bytes: text.count) }
        withExtendedLifetime(text) { append("value", text.view) }
    }

    private func appendField(_ name: ByteView, _ value: PackedElement?) {
        let prefix: ByteView = value == nil ? ByteView("removed:") : ByteView("field:")
        output.append(variable: UInt64(prefix.count + name.count))
        output.append(prefix)
        output.append(name)
        guard let value else { return output.append(variable: 0) }
        value.withBytes { StoredArguments.append($0, to: output) }
    }

    private func omit(bytes: Int, after start: Int? = nil) {
        if let start { output.truncate(to: start) }
        append("omitted", bytes > ChangeDetails.valueBytesMax ? ByteView("size") : ByteView("memory"))
    }

    private func append(_ name: StaticString, _ value: ByteView) {
        StoredArguments.append(ByteView(name), to: output)
        StoredArguments.append(value, to: output)
    }
}
