import Base
import Consensus
import Database
import Storage

/// Runs DEBUG RELOAD (`SelfCheck`) for one client at a time.
final class ReloadVerifier: NodeComponent {
    private let context: NodeContext
    private let disk: Disk
    private let replica: Replica
    private let scripts: ScriptSupervisor
    private let store: StateFileStore
    private var running: SelfCheck?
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
        pending = (client, saves ? replica.machine.appliedIndex : .zero)
        if !beginIfReady() { store.requestFile() }
    }

    @discardableResult func beginIfReady() -> Bool {
        // If the newest file was found damaged, the log may not reach back to the remaining one, or to the empty state.
        guard let (client, index) = pending, store.newestIndex >= max(index, replica.raft.baseIndex), !replica.holdsBackReads
        else { return false }
        pending = nil
        running = SelfCheck(connection: client, of: replica.machine, from: store.newest, options: context.options)
        context.isTurnWanted = true
        return true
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
    private func advance(_ reload: SelfCheck) {
        if reload.pendingReadID != nil { return }
        if let machine = reload.machine { scripts.meterScripts(of: machine) }
        if !reload.apply(scriptSlice: context.options.scriptSlice) {
            context.isTurnWanted = true
        } else if let file = reload.readBack {
            load(file, for: reload)
        } else if reload.isAtTarget {
            compare(reload)
        } else if let machine = reload.machine {
            reload.pendingReadID = disk.requestEntries(
                from: max(machine.appliedIndex, reload.lastRead).next, bytesMax: SelfCheck.bytesAtOnce)
        }
    }

    private func load(_ file: FileReadBack, for reload: SelfCheck) {
        do throws(StorageError) {
            if try file.advance(budgetBytes: context.options.stateFiles.idleTurnBytes) == .complete {
                reload.begin(try file.finish().machine)
            }
            disk.readMore(file)
            if file.canAdvance { context.isTurnWanted = true }
        } catch {
            let reason: String = disk.noteFailure(of: file, error)
            context.log(.error, "self-check: \(reason)")
            finish(error: "ERR Error trying to load the state file: \(reason)")
            if let file = reload.file { store.noteDamage(to: file) }
        }
    }

    func diskRead(_ operation: UInt64, _ bytes: ByteView) -> Bool {
        guard let reload = running, reload.pendingReadID == operation else { return forgetAbandoned(operation) }
        reload.pendingReadID = nil
        do throws(StorageError) {
            reload.take(try disk.log.entriesRead(number: operation, bytes: bytes).entries)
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

    private func logIsUnreadable(_ reason: String) {
        finish(error: "ERR Error trying to load the log: \(reason)")
        store.noteLogDamage(reason)
    }

    private func compare(_ reload: SelfCheck) {
        if reload.machine?.digest() == reload.expected { return finish(error: nil) }
        context.log(
            .error, "self-check: the log through entry \(reload.target) replays to a state that differs from the one in memory")
        finish(error: "ERR Error trying to load the log: the state it gives differs from the one in memory")
    }

    private func finish(error: String?) {
        guard let client = running?.connection ?? pending?.client else { return }
        if let operation = running?.pendingReadID { abandonedReads.append(operation) }
        (running, pending) = (nil, nil)
        replica.sink.complete(client, error: error)
    }
}
