import Base
import Database
import RESP
import Structures

/// Turns a value that is too large for one RESTORE into commands that build it incrementally.
package enum RDBRebuild {
    /// The approximate maximum size of one command's arguments, in bytes.
    private static let commandBytes = 4 << 20
    /// A command is written once it has this many arguments.
    static let commandArguments = 8192

    /// Wraps the caller's closure. The optimizer would otherwise copy every function below for each caller, which made this file a
    /// quarter of the module's code.
    final class Callback {
        private let body: () -> Void

        init(_ body: @escaping () -> Void) { self.body = body }

        @inline(never) func callAsFunction() { body() }
    }

    /// Collects the arguments of one command and writes it when it is full.
    private struct Batch {
        let name: StaticString
        let key: ByteView
        let writer: CommandWriter
        var words: [[UInt8]] = []
        var bytes = 0

        @inline(never) mutating func append(_ element: PackedElement) {
            words.append(element.array)
            bytes += words[words.count - 1].count + 16
        }

        @inline(never) mutating func append(score: Double) {
            words.append(withText(of: score) { $0.array })
            bytes += 32
        }

        /// Writes the command if it is full or if `atEnd` is set.
        @inline(never) mutating func flush(atEnd: Bool = false, _ commandWritten: Callback) {
            if words.isEmpty || !atEnd && bytes < commandBytes && words.count < commandArguments { return }
            writer.begin(2 + words.count)
            writer.argument(name)
            writer.argument(key)
            for word in words { word.withView { writer.argument($0) } }
            words.removeAll(keepingCapacity: true)
            bytes = 0
            commandWritten()
        }
    }

    /// Whether values of this type can be built incrementally.
    package static func canRebuild(_ type: RDBType) -> Bool { type.valueType != nil }

    /// Writes the commands.
    ///
    /// - Parameter commandWritten: called after each command, to send it.
    package static func write(_ value: RDBValue, key: ByteView, to writer: CommandWriter, commandWritten: () -> Void) {
        withoutActuallyEscaping(commandWritten) { write(value, key: key, to: writer, Callback($0)) }
    }

    @inline(never)
    private static func write(_ value: RDBValue, key: ByteView, to writer: CommandWriter, _ commandWritten: Callback) {
        switch value {
        case .string(let bytes): write(bytes, key: key, to: writer, commandWritten)
        case .collection(let collection):
            switch collection.typed {
            case .list(let list):
                var batch = Batch(name: "RPUSH", key: key, writer: writer)
                list.forEach { element in
                    batch.append(element)
                    batch.flush(commandWritten)
                    return true
                }
                batch.flush(atEnd: true, commandWritten)
            case .set(let set):
                var batch = Batch(name: "SADD", key: key, writer: writer)
                set.forEach { member in
                    batch.append(member)
                    batch.flush(commandWritten)
                    return true
                }
                batch.flush(atEnd: true, commandWritten)
            case .sortedSet(let set):
                var batch = Batch(name: "ZADD", key: key, writer: writer)
                set.forEach { member, score in
                    batch.append(score: score)
                    batch.append(member)
                    batch.flush(commandWritten)
                    return true
                }
                batch.flush(atEnd: true, commandWritten)
            case .hash(let hash):
                var batch = Batch(name: "HSET", key: key, writer: writer)
                hash.forEach { field, value in
                    batch.append(field)
                    batch.append(value)
                    batch.flush(commandWritten)
                }
                batch.flush(atEnd: true, commandWritten)
                writeExpiries(hash, key: key, to: writer, commandWritten)
            case .stream(let stream): write(stream, key: key, to: writer, commandWritten)
            case .json(let value): write(value.document, key: key, to: writer, commandWritten)
            case .filter(let filter): write(filter, key: key, to: writer, commandWritten)
            }
        }
    }

    private static func write(_ filter: FilterValue, key: ByteView, to writer: CommandWriter, _ commandWritten: Callback) {
        func load(_ bytes: ByteView, endingAt offset: Int) {
            writer.begin(4)
            writer.argument("BF.LOADCHUNK")
            writer.argument(key)
            writer.argument(text: "\(offset + 1)")
            writer.argument(bytes)
            commandWritten()
        }
        filter.header.encoded.withView { load($0, endingAt: 0) }
        let chunk: ByteBuffer = ByteBuffer()
        var offset: Int = 0
        while let layer = filter.header.range(ofLayerAt: offset) {
            let count: Int = min(commandBytes, layer.upperBound - offset)
            load(filter.appendBytes(at: offset, count: count, to: chunk), endingAt: offset + count)
            chunk.truncate(to: 0)
            offset += count
        }
    }

    private static func writeExpiries(
        _ hash: HashValue, key: ByteView, to writer: CommandWriter, _ commandWritten: Callback
    ) {
        if hash.earliestFieldExpiryTime == nil { return }
        hash.forEach { field, _ in
            field.withBytes { field in
                guard let expiryTime = hash.expiryTime(ofField: field) else { return }
                writer.begin(6)
                writer.argument("HPEXPIREAT")
                writer.argument(key)
                writer.argument(text: "\(expiryTime)")
                writer.argument("FIELDS")
                writer.argument("1")
                writer.argument(field)
                commandWritten()
            }
        }
    }

    private static func write(
        _ bytes: ByteView, key: ByteView, to writer: CommandWriter, _ commandWritten: Callback
    ) {
        var offset = 0
        repeat {
            let chunk = bytes.slice(offset, min(commandBytes, bytes.count - offset))
            writer.begin(3)
            writer.argument(offset == 0 ? "SET" : "APPEND")
            writer.argument(key)
            writer.argument(chunk)
            commandWritten()
            offset += chunk.count
        } while offset < bytes.count
    }
}
