import Base
import Storage

/// What a client needs to store a node's part without downloading its database (`KV.SNAPSHOT FETCH id OUTLINE`).
///
///     UInt32 version | UInt64 start and end of the database | StateOutline
package struct PartOutline {
    private static let version: UInt32 = 1

    /// The place of the database's chunks in the file.
    package let database: Range<Int>
    package let state: StateOutline

    init(database: Range<Int>, state: StateOutline) {
        self.database = database
        self.state = state
    }

    var encoded: [UInt8] {
        let buffer: ByteBuffer = ByteBuffer()
        buffer.append(integer: Self.version)
        for offset in [database.lowerBound, database.upperBound] { buffer.append(integer: UInt64(offset)) }
        state.encode(into: buffer)
        return withExtendedLifetime(buffer) { buffer.view.array }
    }

    package init?(decoding bytes: ByteView, partBytes: Int) {
        var reader: ByteReader = ByteReader(bytes)
        guard reader.integer(UInt32.self) == Self.version, let start = reader.integer(UInt64.self),
            let end = reader.integer(UInt64.self), start >= StateFileFormat.headerBytes, start < end, end < partBytes,
            let state = StateOutline(&reader), reader.remaining == 0
        else { return nil }
        self.init(database: Int(start)..<Int(end), state: state)
    }
}
