import Base
import Database
import RESP

@testable import Node

// Puts a connection into the state that its commands would, without sending anything to a shard.
extension ClientConnection {
    func addRequests(_ stage: RequestQueue.Stage, count: Int = 1, in shard: ShardID = .first) {
        for _ in 0..<count { requests.append(stage, in: shard) }
    }

    /// Adds a blocking command that has found no data.
    func addBlockedRequest() {
        addRequests(.logged)
        requests.beginWait(for: .data, after: .logged)
    }

    /// Has the effect of CLIENT REPLY SKIP.
    func skipNextReply() {
        replyMode.skipNext()
        replyMode.commandEnded()
    }
}

extension Responder {
    /// Completes the first requests without a reply.
    func completeFirst(_ count: Int = 1, of connection: ClientConnection) {
        for _ in 0..<count {
            guard let stage = connection.requests.firstStage else { unreachable("the test has added this request") }
            complete(stage, of: connection, from: connection.output.count)
        }
    }
}

extension ProposalQueue {
    /// The sealed internal commands of one kind, each as its arguments.
    func arguments(of kind: InternalCommand) -> [[[UInt8]]] {
        var found: [[[UInt8]]] = []
        for position in 0..<batches.count {
            batches[position].bytes.withView { bytes in
                var reader: ByteReader = ByteReader(bytes)
                let arguments: Arguments = Arguments()
                for _ in 0..<(CommandBatch.batchHeader(&reader)?.count ?? 0) {
                    guard CommandBatch.item(&reader, end: bytes.count, arguments: arguments)?.kind == .internalCommand else {
                        continue
                    }
                    if arguments[0][0] == kind.rawValue { found.append(Array(arguments.copies.dropFirst())) }
                }
            }
        }
        return found
    }

    /// The same for commands whose arguments are integers.
    func integers(of kind: InternalCommand) -> [[UInt64]] {
        func integer(_ bytes: [UInt8]) -> UInt64 { bytes.withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) } }
        return arguments(of: kind).map { $0.map(integer) }
    }
}
