import Base
import Consensus
import Database
import RESP
import Storage
import Structures

/// Reads a state file and the log after it from disk into a fresh state machine, in slices, as a restart would.
final class StateReplay {
    /// For DEBUG RELOAD: its client, and the digest of the live state machine at `target`.
    var selfCheck: (client: ConnectionID, expected: Digest)?
    /// The last entry to apply.
    let target: LogIndex
    /// The state file to start from. It is not deleted while it is being read.
    let file: StateFile?
    /// Nil until the state file is loaded.
    var machine: StateMachine?
    /// Reads the state file; nil once it is loaded.
    var readBack: FileReadBack?
    /// The id of the log read in flight; nil if there is none, for example while the next entries are not yet durable.
    var pendingReadID: UInt64?
    /// Entries that are read and not yet applied. Those after the target may say whether an earlier, paused script
    /// continues or is killed.
    private var entries: [Entry] = []
    /// The last entry that was read.
    private(set) var lastRead = LogIndex.zero
    private let discardingWriter = ReplyWriter(ByteBuffer(capacity: 64), version: .two, discards: true)
    private let scriptQuota: Int
    private let account: MemoryAccount

    /// Bytes read at a time.
    static let bytesAtOnce = 1 << 20

    init(of machine: StateMachine, from file: StateFile?, through target: LogIndex, options: NodeOptions) {
        self.file = file
        self.target = target
        self.machine = file == nil ? StateMachine(seed: machine.seed, table: options.commands, version: .first) : nil
        scriptQuota = options.scriptQuota
        account = MemoryAccount(limitBytes: options.limits.replayBufferBytesMax)
        self.machine?.charge(to: account)
        self.machine?.requireScriptDecisions(afterEach: scriptQuota)
        if let file {
            readBack = FileReadBack(file.name, byteCount: file.byteCount, buildsState: true, options: options)
        }
    }

    /// Whether everything is applied.
    var isAtTarget: Bool { machine?.appliedIndex == target }

    /// Continues with the state that was loaded from the file.
    func begin(_ machine: StateMachine) {
        machine.requireScriptDecisions(afterEach: scriptQuota)
        machine.charge(to: account)
        self.machine = machine
        readBack = nil
    }

    /// Takes entries to be applied.
    func take(_ entries: [Entry]) {
        self.entries += entries
        if let last = entries.last { lastRead = last.index }
    }

    /// Applies the entries read so far. Returns false if a script has used up its slice and must continue in the next turn.
    func apply(scriptSlice: Int) -> Bool {
        guard let machine, let first = entries.first, first.index <= target else { return true }
        machine.scriptSlice = scriptSlice
        var count = 0
        for entry in entries {
            if entry.index > target { break }
            machine.scanForScriptDecisions(among: entries)
            if !machine.apply(entry, replies: discardingWriter) { break }
            count += 1
        }
        entries.removeFirst(count)
        // A script that waits for a decision can't continue until more entries are read.
        return !machine.isSuspended || machine.awaitsScriptDecision && machine.decisionsScannedThrough >= lastRead
    }
}
