import Base
import Structures

/// Makes a point-in-time view (`StateView`) produce an RDB file instead of a serialized state.
///
/// The view decides which key comes when, and this type writes it. Of the system keys, only function libraries are written.
package final class RDBViewFormat {
    /// The file's RDB version: the lowest from 10 on that can store its values.
    package let version: UInt16
    private let head: ByteBuffer = ByteBuffer()
    private let scratch: ByteBuffer = ByteBuffer()
    private var checksum: UInt64 = 0

    /// Call it between log entries, directly before the view opens.
    ///
    /// - Parameter keepsFieldExpiries: false gives version 10, which drops what Redis 7.2 and Valkey can't read.
    package init(of machine: StateMachine, auxiliaryFields: [(name: String, value: String)], keepsFieldExpiries: Bool) {
        version = keepsFieldExpiries ? machine.rdbVersion : RDBFormat.versionWritten
        let writer = RDBFileWriter(auxiliaryFields: auxiliaryFields, version: version)
        if machine.execution.scripting.cache.libraryCount > 0 {
            machine.execution.forEachSystemKey(.script) { key, source, _ in
                if key[0] == UInt8(ascii: "f") { writer.append(library: source) }
            }
        }
        var finished: RDBFileWriter = writer
        finished.take { head.append($0) }
    }

    /// Appends a whole file that has the function libraries but no keys.
    package func appendFileWithoutKeys(to output: ByteBuffer) {
        let start: Int = output.count
        appendHead(to: output)
        didAppend(to: output, from: start, isLast: true)
    }

    func appendHead(to output: ByteBuffer) { output.append(head.view) }

    /// Adds the bytes from `start` on to the checksum, and ends the file after the last ones.
    func didAppend(to output: ByteBuffer, from start: Int, isLast: Bool) {
        if isLast { output.append(byte: 255) }
        checksum = CRC64.checksum(output.view.dropFirst(start), continuing: checksum)
        if isLast { output.append(integer: checksum) }
    }

    func select(_ database: Int, _ output: ByteBuffer) {
        if database >= Execution.databases { return }
        output.append(byte: 254)
        RDBWriter(output).length(database)
    }

    /// Appends a key with a small value.
    ///
    /// - Parameter value: nil for a string. For a collection it may be older than the entry's.
    func append(_ entry: StoredKey, _ value: CollectionValue?, _ database: Int, _ output: ByteBuffer) {
        if database >= Execution.databases { return }
        if let hash = value as? HashValue, hash.expiryTimes != nil {
            var slices: RDBCursor? = begin(entry, hash, database, output)
            let isDone: Bool? = slices?.run(hash, into: output, limit: .max)
            return check(isDone == true, "a small value is encoded at once")
        }
        scratch.truncate(to: 0)
        if let value { RDBEncoder(scratch, versionMax: version).append(value) } else { RDBEncoder(scratch).append(entry) }
        appendName(of: entry, type: scratch.view[0], output)
        output.append(scratch.view.dropFirst(1))
    }

    /// Appends what precedes a large value, and returns the value's encoder; nil for a key that the file leaves out.
    func begin(_ entry: StoredKey, _ value: CollectionValue?, _ database: Int, _ output: ByteBuffer) -> RDBCursor? {
        if database >= Execution.databases { return nil }
        let encoder = RDBEncoder(output, versionMax: version, limit: .max)
        let slices = RDBCursor(type: value?.coding.rdbType(for: encoder) ?? .string)
        appendName(of: entry, type: slices.type.byte, output)
        return slices
    }

    private func appendName(of entry: StoredKey, type: UInt8, _ output: ByteBuffer) {
        if let expiryTime = entry.expiryTime {
            output.append(byte: 252)
            output.append(integer: expiryTime)
        }
        output.append(byte: type)
        RDBWriter(output).string(entry.key)
    }
}

extension StateMachine {
    /// Whether any hash has a field with a TTL.
    package var hasFieldExpiries: Bool { execution.databases.contains { $0.nextFieldExpiryTime != nil } }

    /// The lowest RDB version that can store all values.
    package var rdbVersion: UInt16 {
        let least: UInt16 = hasFieldExpiries ? RDBFormat.versionWithFieldExpiries : RDBFormat.versionWritten
        return execution.databases.reduce(least) { max($0, $1.newerStreams.rdbVersion) }
    }

    /// Like `openView`, for a view that encodes an RDB file.
    package func openView(as format: RDBViewFormat) -> StateView? {
        check(open == nil, "a view opens between entries")
        return openViews < StateMachine.viewsMax ? StateView(self, rdb: format) : nil
    }
}
