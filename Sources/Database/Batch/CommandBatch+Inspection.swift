import Base
import RESP

// What an entry's internal commands say, without applying it. The payload must be valid.
extension CommandBatch {
    /// Whether the payload ends a script of one of these entries.
    package static func killsScript(of entries: ClosedRange<LogIndex>, in payload: ByteView) -> Bool {
        var isFound: Bool = false
        forEachInternalCommand(in: payload) { arguments in
            guard InternalCommand.killScript.isNamed(by: arguments[0]), arguments.count == 3, arguments[1].count == 8 else {
                return
            }
            if entries.contains(LogIndex(arguments[1].integer(at: 0, as: UInt64.self))) { isFound = true }
        }
        return isFound
    }

    /// Whether the payload may add or remove a shard (`ShardLayout`).
    package static func mayChangeShardCount(_ payload: ByteView) -> Bool {
        var isFound: Bool = false
        forEachInternalCommand(in: payload) { arguments in
            if InternalCommand.shardRequest.isNamed(by: arguments[0]) {
                switch ShardRequest(arguments) {
                case .add, .drop: isFound = true
                default: break
                }
            } else if InternalCommand.shardMessage.isNamed(by: arguments[0]), let kind = ShardMessage(arguments)?.kind {
                if kind == .added || kind == .left || kind == .removed { isFound = true }
            }
        }
        return isFound
    }

    static func forEachInternalCommand(in payload: ByteView, _ body: (Arguments) -> Void) {
        var reader: ByteReader = ByteReader(payload)
        reader.offset = payloadHeaderBytes
        let arguments: Arguments = Arguments()
        while let batch = batchHeader(&reader) {
            let end: Int = reader.offset + batch.byteCount
            while reader.offset < end {
                guard let item = item(&reader, end: end, arguments: arguments) else {
                    unreachable("a committed item can be decoded")
                }
                if item.kind == .internalCommand { body(arguments) }
            }
        }
    }
}
