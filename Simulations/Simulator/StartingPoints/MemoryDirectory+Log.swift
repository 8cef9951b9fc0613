import Base
import Consensus
import Storage

extension MemoryDirectory {
    /// A visitor for recovering an empty log.
    private struct NoRecords: RecoveryVisitor {
        mutating func entry(group: GroupID, index: LogIndex, term: Term, kind: Consensus.Entry.Kind, payload: ByteView) {}
        mutating func hardState(group: GroupID, _ state: HardState) {}
        mutating func commitHint(group: GroupID, index: LogIndex) {}
        mutating func base(group: GroupID, index: LogIndex, term: Term) {}
        mutating func restart(group: GroupID, index: LogIndex, term: Term) {}
        mutating func incarnation(_ incarnation: Incarnation) {}
        mutating func progress(bytesDone: Int, bytesTotal: Int) {}
    }

    /// Begins the log of a directory that has none.
    func createLog(of identity: NodeIdentity, options: LogOptions) -> WriteAheadLog {
        var visitor: NoRecords = NoRecords()
        guard let recovered = try? WriteAheadLog.recover(from: self, identity: identity, options: options, visitor: &visitor)
        else { unreachable("a directory without segments has an empty log") }
        return recovered.log
    }

    /// Writes everything that has been appended to the log.
    func write(_ log: WriteAheadLog) {
        var durable: [WriteAheadLog.Durable] = []
        while true {
            var operations: [DiskOperation] = []
            _ = log.flush(into: &operations)
            if operations.isEmpty { break }
            for operation in operations {
                perform(operation.action)
                log.completed(number: operation.number, durable: &durable)
            }
        }
        check(log.isIdle, "a log in memory is written at once")
    }
}
