import Base

/// Writes an RDB file that Redis 7.0 and later can read. Output is buffered until the caller collects it with `take`.
package struct RDBFileWriter {
    /// Output that the caller has not collected yet.
    private let buffer = ByteBuffer(capacity: 1 << 16)
    /// The checksum of the bytes taken so far.
    private var sum: UInt64 = 0
    private var database = -1
    private let writer: RDBWriter

    /// Writes the file header and the auxiliary fields in `auxiliaryFields`.
    package init(auxiliaryFields: [(name: String, value: String)], version: UInt16 = RDBFormat.versionWritten) {
        writer = RDBWriter(buffer)
        let digits = String(version)
        buffer.append(text: "REDIS" + String(repeating: "0", count: 4 - digits.count) + digits)
        for fact in auxiliaryFields {
            buffer.append(byte: 250)
            writer.string(fact.name)
            writer.string(fact.value)
        }
    }

    /// The number of buffered bytes.
    package var pendingBytes: Int { buffer.count }

    /// Appends a function library. Libraries must come before the first key.
    package func append(library source: ByteView) {
        check(database < 0, "a file has its libraries before its keys")
        buffer.append(byte: RDBFormat.library)
        writer.string(source)
    }

    /// Appends a key.
    ///
    /// - Parameters:
    ///   - value: type and value, as in the payload of DUMP.
    ///   - expiryTime: in milliseconds since 1970.
    package mutating func append(_ key: ByteView, value: ByteView, expiryTime: Int64?, database number: Int) {
        check(!value.isEmpty, "a value begins with its type")
        if number != database {
            database = number
            buffer.append(byte: 254)
            writer.length(number)
        }
        if let expiryTime {
            buffer.append(byte: 252)
            buffer.append(integer: expiryTime)
        }
        buffer.append(byte: value[0])
        writer.string(key)
        buffer.append(value.dropFirst(1))
    }

    /// Passes all buffered bytes to `body`.
    package mutating func take<Failure: Error>(_ body: (ByteView) throws(Failure) -> Void) throws(Failure) {
        sum = CRC64.checksum(buffer.view, continuing: sum)
        try body(buffer.view)
        buffer.removeAll(keeping: 4 << 20)
    }

    /// Appends the end marker and the checksum, and passes the remaining bytes to `body`.
    package mutating func finish<Failure: Error>(_ body: (ByteView) throws(Failure) -> Void) throws(Failure) {
        buffer.append(byte: 255)
        let whole = CRC64.checksum(buffer.view, continuing: sum)
        buffer.append(integer: whole)
        try body(buffer.view)
        buffer.removeAll()
    }
}
