import Base

/// Builds a document from its stored encoding, which may arrive in slices of any size. The work of a call grows with its slice.
/// Any input gives a valid document or an error.
package final class JSONLoader {
    private let context: JSONContext
    private let builder: DocumentBuilder
    /// The number of bytes read.
    private var offset: Int = 0
    /// The offsets at which the open arrays and objects end.
    private var ends: [Int] = []
    /// The start of a number or header that continues in the next slice.
    private let head: ByteBuffer = ByteBuffer(capacity: 2 * Tag.headBytesMax)
    /// The bytes that the open string still needs.
    private var stringBytes: Int = 0
    private var validator: UTF8Validator = UTF8Validator()

    /// - Parameter seed: as for a `JSONContext`.
    package init(seed: UInt64) {
        var limits: JSONLimits = JSONLimits()
        // Only repeated names cost steps, and no encoding has them.
        limits.stepsMax = 0
        context = JSONContext(seed: seed, limits: limits)
        builder = DocumentBuilder(context)
    }

    private var isComplete: Bool { offset > 0 && ends.isEmpty && stringBytes == 0 }

    private func error(_ problem: String) -> JSONError { .invalid(.encoding, problem, offset: offset) }

    /// Reads the next slice. After an error the loader must not be used again.
    package func append(_ slice: ByteView) throws(JSONError) {
        do throws(JSONError) {
            var rest: ByteView = slice
            while !rest.isEmpty {
                if isComplete { throw error("unexpected bytes after the value") }
                rest = rest.dropFirst(stringBytes > 0 ? try continueString(rest) : try readHead(rest))
                while stringBytes == 0 && ends.last == offset {
                    if builder.expectsValue { throw self.error("a name has no value") }
                    ends.removeLast()
                    try builder.end()
                }
            }
        } catch .exceeded(.steps, _) {
            throw error("a name is repeated")
        }
    }

    /// Returns the document after the last slice. Call it once.
    package func finish() throws(JSONError) -> JSONDocument {
        if !isComplete { throw error("unexpected end") }
        defer { builder.close() }
        let document: JSONDocument = try builder.finish()
        if document.encodedBytes != offset { throw error("a value is not in its shortest form") }
        return document
    }

    /// Returns the number of bytes used, as does `readHead`.
    private func continueString(_ bytes: ByteView) throws(JSONError) -> Int {
        let part: ByteView = bytes.slice(0, min(stringBytes, bytes.count))
        stringBytes -= part.count
        if !validator.accepts(part) || (stringBytes == 0 && !validator.isComplete) { throw error("invalid UTF-8 in a string") }
        offset += part.count
        try builder.append(toString: part)
        if stringBytes == 0 { try builder.end() }
        return part.count
    }

    private func readHead(_ bytes: ByteView) throws(JSONError) -> Int {
        let waiting: Int = head.count
        head.append(bytes.slice(0, min(bytes.count, Tag.headBytesMax)))
        guard let count = try headBytes(head.view) else { return head.count - waiting }
        try add(head.view.slice(0, count))
        head.removeAll()
        return count - waiting
    }

    /// The size of the number or header at the start of `bytes`; nil if it is longer.
    private func headBytes(_ bytes: ByteView) throws(JSONError) -> Int? {
        switch bytes[0] {
        case Tag.null...Tag.trueValue, Tag.smallInteger...: return 1
        case Tag.unsigned...Tag.single, Tag.integer..<Tag.decimal:
            let count: Int = JSONNode(in: bytes, at: 0).storedBytes
            return count <= bytes.count ? count : nil
        case Tag.decimal...Tag.decimalLast, Tag.string...Tag.object:
            for last in 1...5 {
                if last == bytes.count { return nil }
                if bytes[last] < 0x80 { return last + 1 }
            }
            throw error("a varint is too long")
        default: throw error("unknown tag")
        }
    }

    private func add(_ head: ByteView) throws(JSONError) {
        let tag: UInt8 = head[0]
        var layout: Layout?
        var contentBytes: Int = 0
        if tag >= Tag.shortString {
            layout = .string
            contentBytes = Int(tag - Tag.shortString)
        } else if tag >= Tag.string && tag <= Tag.object {
            var reader: ByteReader = ByteReader(head.dropFirst(1))
            layout = Layout(rawValue: tag - Tag.string)
            contentBytes = Int(reader.variable() ?? 0)
        }
        if builder.expectsName && layout != .string { throw error("a name is not a string") }
        let end: Int = offset + head.count + contentBytes
        if end > ends.last ?? JSONLimits.documentBytesCeiling { throw error("a value is larger than its container") }
        offset += head.count
        if let layout {
            try builder.begin(layout)
            if layout == .string && contentBytes > 0 { stringBytes = contentBytes } else { ends.append(end) }
        } else if let number = JSONNumber(encoded: head) {
            if !number.double.isFinite { throw error("a number is not finite") }
            try builder.add(number)
        } else {
            try builder.add(tag: tag)
        }
    }
}
