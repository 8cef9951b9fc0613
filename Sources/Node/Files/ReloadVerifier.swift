import Base
import Consensus
import Database
import Storage

/// Runs one `StateReplay` at a time.
///
/// DEBUG RELOAD compares the result with the live state, which detects damage on disk and nondeterminism in applying entries. A node that
/// has freed its keys and gets no state file takes the result as its new state.
final class ReloadVerifier: NodeComponent {
    private let context: NodeContext
    private let disk: Disk
    private let replica: Replica
    private let scripts: ScriptSupervisor
    private let store: StateFileStore
    private var running: StateReplay?
    /// A request that waits for a state file that reaches this index.
    private var pending: (client: ConnectionID, index: LogIndex)?
    /// Log reads of aborted requests. The log keeps a segment until its reads are over.
    private var abandonedReads: [UInt64] = []

    init(_ context: NodeContext, _ disk: Disk, _ replica: Replica, _ scripts: ScriptSupervisor, _ store: StateFileStore) {
        self.context = context
        self.disk = disk
        self.replica = replica
        self.scripts = scripts
        self.store = store
    }

    var isRunning: Bool { running != nil }
    var awaitsStateFile: Bool { pending != nil }
    func isReading(_ name: FileName) -> Bool { running?.file?.name == name }

    /// - Parameter saves: whether to write a state file first; otherwise the newest one is used, with more of the log.
    func request(for client: ConnectionID, saves: Bool) {
        pending = (client, saves ? replica.appliedIndex : .zero)
        if !beginIfReady() { store.requestFile() }
    }

    @discardableResult func beginIfReady() -> Bool {
        // If the newest file was found damaged, the log may not reach back to the remaining one, or to the empty state.
        guard let (client, index) = pending, store.newestIndex >= max(index, replica.raft.baseIndex), !replica.holdsBackReads
        else { return false }
        pending = nil
        begin(through: replica.appliedIndex)
        running?.selfCheck = (client, replica.machine.digest())
        return true
    }

    /// The log must reach back to the newest state file. `takeState` returns the result.
    func begin(through index: LogIndex) {
        running = StateReplay(of: replica.machine, from: store.newest, through: index, options: context.options)
        context.isTurnWanted = true
    }

    func takeState() -> StateMachine? {
        guard let replay = running, replay.isAtTarget, replay.selfCheck == nil else { return nil }
        running = nil
        return replay.machine
    }

    /// Fails the running or pending request, if there is one.
    func abort(_ error: String) { finish(error: error) }

    func prepareTurn() {
        if pending != nil { beginIfReady() }
    }

    func afterProposing() {
        if let running { advance(running) }
    }

    /// Loads the next slice of the state file, or requests the next entries.
    private func advance(_ reload: StateReplay) {
        if reload.pendingReadID != nil { return }
        if let machine = reload.machine { scripts.meterScripts(of: machine) }
        if !reload.apply(scriptSlice: context.options.scriptSlice) {
            context.isTurnWanted = true
        } else if let file = reload.readBack {
            load(file, for: reload)
        } else if reload.isAtTarget {
            if reload.selfCheck != nil { compare(reload) }
        } else if let machine = reload.machine, reload.lastRead < replica.raft.commitIndex {
            reload.pendingReadID = disk.requestEntries(
                from: max(machine.appliedIndex, reload.lastRead).next, bytesMax: StateReplay.bytesAtOnce)
        }
    }

    private func load(_ file: FileReadBack, for reload: StateReplay) {
        do throws(StorageError) {
            if try file.advance(budgetBytes: context.options.stateFiles.idleTurnBytes) == .complete {
                reload.begin(try file.finish().machine)
            }
            disk.readMore(file)
            if file.canAdvance { context.isTurnWanted = true }
        } catch {
            let reason: String = disk.noteFailure(of: file, error)
            if reload.selfCheck == nil { return failRebuild(reason) }
            context.log(.error, "self-check: \(reason)")
            finish(error: "ERR Error trying to load the state file: \(reason)")
            if let file = reload.file { store.noteDamage(to: file) }
        }
    }

    func diskRead(_ operation: UInt64, _ bytes: ByteView) -> Bool {
        guard let reload = running, reload.pendingReadID == operation else { return forgetAbandoned(operation) }
        reload.pendingReadID = nil
        do throws(StorageError) {
            let entries: [Entry] = try disk.log.entriesRead(number: operation, bytes: bytes).entries
            // A script must follow only committed decisions.
            reload.take(entries.filter { $0.index <= replica.raft.commitIndex && $0.term == replica.raft.term(at: $0.index) })
            advance(reload)
        } catch {
            logIsUnreadable("\(error)")
        }
        return true
    }

    func diskRefused(_ operation: UInt64, _ reason: String) -> Bool {
        guard let reload = running, reload.pendingReadID == operation else { return forgetAbandoned(operation) }
        reload.pendingReadID = nil
        disk.log.forgetRead(operation)
        logIsUnreadable(reason)
        return true
    }

    private func forgetAbandoned(_ operation: UInt64) -> Bool {
        guard let position = abandonedReads.firstIndex(of: operation) else { return false }
        disk.log.forgetRead(abandonedReads.remove(at: position))
        return true
    }

    /// The files stay in use for the next attempt, because no state in memory could replace them.
    private func failRebuild(_ reason: String) {
        context.log(.error, "can't rebuild this node's state: \(reason)")
        running = nil
    }

    private func logIsUnreadable(_ reason: String) {
        if running?.selfCheck == nil { return failRebuild(reason) }
        finish(error: "ERR Error trying to load the log: \(reason)")
        store.noteLogDamage(reason)
    }

    private func compare(_ reload: StateReplay) {
        if reload.machine?.digest() == reload.selfCheck?.expected { return finish(error: nil) }
        context.log(
            .error, "self-check: the log through entry \(reload.target) replays to a state that differs from the one in memory")
        finish(error: "ERR Error trying to load the log: the state it gives differs from the one in memory")
    }

    private func finish(error: String?) {
        let client: ConnectionID? = running?.selfCheck?.client ?? pending?.client
        if let operation = running?.pendingReadID { abandonedReads.append(operation) }
        (running, pending) = (nil, nil)
        if let client { replica.sink.endWait(of: client, error: error) }
    }
}
