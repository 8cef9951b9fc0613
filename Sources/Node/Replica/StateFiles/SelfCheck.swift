import Base
import Consensus
import Database
import RESP
import Storage

/// DEBUG RELOAD: the state is saved as it is now. That file, and what the log has got behind it meanwhile, are read back from this node's disk
/// and put into a fresh state machine, piece by piece while the node goes on; its digest must be the one that the living state machine
/// had when the reading began. With NOSAVE the newest file is taken that there is, and more of the log.
///
/// It is the restart of the node without the restart: what it finds is damage on disk and every way in which applying the same entries
/// twice could give two states.
final class SelfCheck {
    let connection: ConnectionID
    /// How far to apply, and what must come out.
    let target: LogIndex
    let expected: Digest
    /// The state file that it begins with; not removed before it is read.
    let file: StateFile?
    /// Nil until the state file is loaded.
    var machine: StateMachine?
    /// The state file on its way back; nil when it is loaded.
    var readBack: FileReadBack?
    /// The read of the log on its way; nil while the log is not durable far enough.
    var reading: UInt64?
    /// What was read and is not applied yet. What lies behind the target may have orders to a script before it.
    private var entries: [Entry] = []
    /// The last entry that was read.
    private(set) var lastRead = LogIndex.zero
    private let nobody = ReplyWriter(ByteBuffer(capacity: 64), version: .two, discards: true)
    private let scriptQuota: Int

    /// Bytes read at a time.
    static let bytesAtOnce = 1 << 20

    init(connection: ConnectionID, of machine: StateMachine, from file: StateFile?, options: NodeOptions) {
        self.connection = connection
        self.file = file
        target = machine.appliedIndex
        expected = machine.digest()
        self.machine = file == nil ? StateMachine(seed: machine.seed, table: options.commands, version: .first) : nil
        scriptQuota = options.scriptQuota
        self.machine?.awaitOrders(afterEach: scriptQuota)
        if let file {
            readBack = FileReadBack(file.name, byteCount: file.byteCount, keeps: true, options: options)
        }
    }

    /// Whether everything is applied.
    var isAtTarget: Bool { machine?.appliedIndex == target }

    /// Begins with the state of the file.
    func begin(_ machine: StateMachine) {
        machine.awaitOrders(afterEach: scriptQuota)
        self.machine = machine
        readBack = nil
    }

    /// Takes entries to be applied.
    func take(_ entries: [Entry]) {
        self.entries += entries
        if let last = entries.last { lastRead = last.index }
    }

    /// Applies what was read, until a script has used up its slice; false then.
    func apply(scriptSlice: Int) -> Bool {
        guard let machine, let first = entries.first, first.index <= target else { return true }
        machine.scriptSlice = scriptSlice
        var count = 0
        for entry in entries {
            if entry.index > target { break }
            machine.hearOrders(among: entries)
            if !machine.apply(entry, replies: nobody) { break }
            count += 1
        }
        entries.removeFirst(count)
        // For a script that waits for an order there is more to be read first.
        return !machine.isSuspended || machine.awaitsOrder && machine.ordersHeardThrough >= lastRead
    }
}
