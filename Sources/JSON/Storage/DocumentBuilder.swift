import Base

/// Builds a document from its values in the order of the text. In an object, names and values alternate. If a name occurs twice,
/// the member keeps its first position and gets its last value.
///
/// Entries wait in a buffer and move to their container in batches, so the work of a call is bounded by the size of its argument.
final class DocumentBuilder {
    /// A string, array or object that is not complete.
    private struct Open {
        let layout: Layout
        /// Where its waiting entries begin in the buffer. `headerBytes` are kept free before them.
        let start: Int
        let mark: Int
        /// The entries that have left the buffer.
        var built: JSONNode?
        var hasReferences: Bool = false
        var expectsValue: Bool = false
    }

    private static let batchBytes: Int = 16 << 10
    /// Enough for the header of any flat value.
    private static let headerBytes: Int = 3

    private let context: JSONContext
    private let buffer: ByteBuffer = ByteBuffer()
    private let mark: Int
    private var open: [Open] = []
    /// A lower bound of the encoded size of all values so far.
    private var addedBytes: Int = 0
    /// Scratch space of `repeatsName`.
    private var keys: [UInt64] = []

    /// The context's pool must not be used otherwise until `close`.
    init(_ context: JSONContext) {
        self.context = context
        mark = context.pool.mark
    }

    /// Releases the builder's pages. A finished document keeps its own.
    func close() { context.pool.release(from: mark) }

    /// The document whose one value `body` adds.
    static func build(_ context: JSONContext, _ body: (DocumentBuilder) throws(JSONError) -> Void) throws(JSONError)
        -> JSONDocument
    {
        let builder: DocumentBuilder = DocumentBuilder(context)
        defer { builder.close() }
        try body(builder)
        return try builder.finish()
    }

    func finish() throws(JSONError) -> JSONDocument {
        let root: JSONNode = JSONNode(in: buffer.view, at: 0)
        check(open.isEmpty && root.storedBytes == buffer.count, "a document is one complete value")
        try context.admit(documentBytes: root.encodedBytes)
        return JSONDocument(root)
    }

    /// Whether the next value is the name of a member.
    var expectsName: Bool { open.last.map { $0.layout == .object && !$0.expectsValue } ?? false }
    /// Whether a name is waiting for its value.
    var expectsValue: Bool { open.last?.expectsValue ?? false }

    // MARK: Complete values

    /// Adds null, false or true.
    func add(tag: UInt8) throws(JSONError) {
        buffer.append(byte: tag)
        try didAdd(bytes: 1)
    }

    func add(_ number: JSONNumber) throws(JSONError) {
        let count: Int = number.encode(to: reserveHead())
        buffer.commit(count)
        try didAdd(bytes: count)
    }

    /// The bytes must be valid UTF-8.
    func add(string: ByteView) throws(JSONError) {
        if string.count > Tag.flatBytesMax {
            try begin(.string)
            try append(toString: string)
            return try end()
        }
        buffer.commit(Tag.writeHeader(.string, contentBytes: string.count, to: reserveHead()))
        buffer.append(string)
        try didAdd(bytes: 1 + string.count)
    }

    private func reserveHead() -> UnsafeMutableRawPointer { buffer.reserve(Tag.headBytesMax).baseAddress.unsafelyUnwrapped }

    private func didAdd(bytes: Int, isReference: Bool = false) throws(JSONError) {
        addedBytes += bytes
        if open.isEmpty { return }
        let top: Int = open.count - 1
        if isReference { open[top].hasReferences = true }
        if open[top].layout == .object { open[top].expectsValue.toggle() }
        if !open[top].expectsValue && buffer.count - open[top].start >= DocumentBuilder.batchBytes { try flush() }
    }

    // MARK: Values in parts

    func begin(_ layout: Layout) throws(JSONError) {
        if layout != .string { try context.admit(depth: open.count + 1) }
        buffer.append(zeros: DocumentBuilder.headerBytes)
        open.append(Open(layout: layout, start: buffer.count, mark: context.pool.mark))
    }

    func append(toString bytes: ByteView) throws(JSONError) {
        var rest: ByteView = bytes
        while !rest.isEmpty {
            let room: Int = DocumentBuilder.batchBytes - (buffer.count - open[open.count - 1].start)
            let count: Int = min(room, rest.count)
            buffer.append(rest.slice(0, count))
            addedBytes += count
            rest = rest.dropFirst(count)
            if count == room { try flush() }
        }
    }

    func end() throws(JSONError) {
        let top: Open = open[open.count - 1]
        check(!top.expectsValue, "every name has a value")
        let content: ByteView = buffer.view.dropFirst(top.start)
        let valueStart: Int = top.start - DocumentBuilder.headerBytes
        if top.built == nil && !top.hasReferences && content.count <= Tag.flatBytesMax && !repeatsName(content, top) {
            // The usual case: the value is flat, and needs only its header.
            let target: UnsafeMutableRawPointer = UnsafeMutableRawPointer(mutating: content.start) - DocumentBuilder.headerBytes
            let headerBytes: Int = Tag.writeHeader(top.layout, contentBytes: content.count, to: target)
            (target + headerBytes).copyMemory(from: content.start, byteCount: content.count)
            buffer.truncate(to: valueStart + headerBytes + content.count)
            open.removeLast()
            return try didAdd(bytes: 1)
        }
        let value: JSONNode = try flush()
        buffer.truncate(to: valueStart)
        buffer.append(value.stored)
        open.removeLast()
        try didAdd(bytes: 1, isReference: value.isTree)
    }

    /// Moves the waiting entries to the innermost open value, and returns that.
    @discardableResult
    private func flush() throws(JSONError) -> JSONNode {
        try context.admit(documentBytes: addedBytes)
        let top: Open = open[open.count - 1]
        let entries: ByteView = buffer.view.dropFirst(top.start)
        var value: JSONNode = top.built ?? context.editor.empty(top.layout)
        if repeatsName(entries, top) {
            value = try put(entries, into: value)
        } else if !entries.isEmpty {
            value = context.editor.appending(entries, to: value)
        }
        value = JSONNode(onlyValueOf: context.pool.release(from: top.mark, keeping: value))
        open[open.count - 1].built = value
        buffer.truncate(to: top.start)
        return value
    }

    // MARK: Repeated names

    private func repeatsName(_ entries: ByteView, _ container: Open) -> Bool {
        if container.layout != .object { return false }
        keys.removeAll(keepingCapacity: true)
        var offset: Int = 0
        while offset < entries.count {
            let name: JSONNode = JSONNode(in: entries, at: offset)
            if container.built?.member(name) != nil { return true }
            keys.append(NameIndex.key(name, position: offset, seed: context.editor.seed))
            offset = Layout.object.skip(1, in: entries, from: offset)
        }
        keys.sort()
        for index in keys.indices {
            var other: Int = index + 1
            while other < keys.count && NameIndex.hash(ofKey: keys[other]) == NameIndex.hash(ofKey: keys[index]) {
                let first: JSONNode = JSONNode(in: entries, at: NameIndex.position(ofKey: keys[index]))
                let second: JSONNode = JSONNode(in: entries, at: NameIndex.position(ofKey: keys[other]))
                if second.withBytes(first.isString) { return true }
                other += 1
            }
        }
        return false
    }

    /// Adds or replaces members one by one. That is much slower than reading them, so it is charged.
    private func put(_ entries: ByteView, into object: JSONNode) throws(JSONError) -> JSONNode {
        let mark: Int = context.pool.mark
        var result: JSONNode = object
        for member in JSONChildren(entries, .object) {
            try context.chargeEdit(of: result)
            if let old = result.member(member.name) {
                result = context.editor.replacing(old, of: result, by: member.value)
            } else {
                result = context.editor.adding(member.name, member.value, to: result)
            }
            result = JSONNode(onlyValueOf: context.pool.release(from: mark, keeping: result))
        }
        return result
    }
}
