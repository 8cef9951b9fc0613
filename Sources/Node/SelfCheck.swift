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
    private let scriptStretch: Int

    /// Bytes read at a time.
    static let bytesAtOnce = 1 << 20

    init(connection: ConnectionID, of machine: StateMachine, from file: StateFile?, options: NodeOptions) {
        self.connection = connection
        self.file = file
        target = machine.appliedIndex
        expected = machine.digest()
        self.machine = file == nil ? StateMachine(seed: machine.seed, table: options.commands, version: .first) : nil
        scriptStretch = options.scriptStretch
        self.machine?.awaitOrders(afterEach: scriptStretch)
        if let file {
            readBack = FileReadBack(file.name, byteCount: file.byteCount, keeps: true, options: options)
        }
    }

    /// Whether everything is applied.
    var isAtTarget: Bool { machine?.appliedIndex == target }

    /// Begins with the state of the file.
    func begin(_ machine: StateMachine) {
        machine.awaitOrders(afterEach: scriptStretch)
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

extension Group {
    func debugReload(_ connection: ClientConnection) {
        var saves = true
        for index in 2..<node.arguments.count {
            // The state is compared and stays where it is: nothing is flushed, nothing merged.
            if node.arguments[index].equalsIgnoringCase("nosave") {
                saves = false
            } else if !node.arguments[index].equalsIgnoringCase("merge") && !node.arguments[index].equalsIgnoringCase("noflush") {
                return node.replyError(connection, "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.")
            }
        }
        if selfCheck != nil || reload != nil { return node.replyError(connection, "ERR another DEBUG RELOAD is in progress") }
        if machine.appliedIndex == .zero { return connection.writer.ok() }
        // The reply comes when everything is read; until then the connection waits.
        connection.waiting = .selfCheck
        reload = (connection.id, saves ? machine.appliedIndex : .zero)
        if !beginSelfCheck() { node.wantStateFile() }
    }

    /// Begins to read when the state file is there that DEBUG RELOAD waits for; false where it is not.
    @discardableResult func beginSelfCheck() -> Bool {
        // Where the newest file was found damaged, the log may not reach back to the one that is left, or to the empty state.
        guard let (connection, index) = reload, files.newest?.index ?? .zero >= max(index, raft.baseIndex), !holdsBackReads
        else {
            return false
        }
        reload = nil
        selfCheck = SelfCheck(connection: connection, of: machine, from: files.newest, options: node.options)
        node.isTurnWanted = true
        return true
    }

    /// Loads the next bytes of the state file, or asks for the next piece of the log when it is on disk.
    func continueSelfCheck() {
        guard let check = selfCheck, check.reading == nil else { return }
        if let machine = check.machine { node.timeScripts(of: machine) }
        if !check.apply(scriptSlice: node.options.scriptSlice) {
            node.isTurnWanted = true
            return
        }
        if let file = check.readBack {
            load(file, for: check)
        } else if check.isAtTarget {
            endSelfCheck(check)
        } else if let machine = check.machine {
            check.reading = node.log.requestEntries(
                group: id, from: max(machine.appliedIndex, check.lastRead).next, bytesMax: SelfCheck.bytesAtOnce,
                into: &node.effects.disk)
        }
    }

    /// Takes the bytes of a read for the self-check; false when the read is somebody else's.
    func selfCheckRead(_ number: UInt64, _ bytes: ByteView) -> Bool {
        guard let check = selfCheck, check.reading == number else { return false }
        check.reading = nil
        do throws(StorageError) { check.take(try node.log.entriesRead(number: number, bytes: bytes).entries) } catch {
            selfCheckFailed("\(error)")
            return true
        }
        continueSelfCheck()
        return true
    }

    /// The log that it was to apply can't be read.
    func selfCheckFailed(_ reason: String) {
        endSelfCheck("ERR Error trying to load the log: \(reason)")
        noteLogDamage(reason)
    }

    private func load(_ file: FileReadBack, for check: SelfCheck) {
        do throws(StorageError) {
            if try file.advance(budgetBytes: node.options.stateFiles.idleTurnBytes) == .whole {
                check.begin(try file.finish().machine)
            }
            readOn(file)
            if file.canAdvance { node.isTurnWanted = true }
        } catch {
            let reason = wrongFile(file, error)
            node.log(.error, "self-check: \(reason)")
            answerSelfCheck(check.connection, "ERR Error trying to load the state file: \(reason)")
            if let file = check.file { noteDamage(to: file) }
        }
    }

    private func endSelfCheck(_ check: SelfCheck) {
        let isEqual = check.machine?.digest() == check.expected
        if !isEqual {
            node.log(.error, "self-check: the log through entry \(check.target) gives another state than the one in memory")
        }
        answerSelfCheck(
            check.connection,
            isEqual ? nil : "ERR Error trying to load the log: the state it gives differs from the one in memory")
    }

    /// Ends what DEBUG RELOAD has begun, or waits for: there is no state file for it, or the state is no longer this node's.
    func endSelfCheck(_ error: String) {
        if let connection = selfCheck?.connection ?? reload?.connection { answerSelfCheck(connection, error) }
    }

    private func answerSelfCheck(_ id: ConnectionID, _ error: String?) {
        selfCheck = nil
        reload = nil
        guard let connection = node.clients[id.rawValue] else { return }
        if let error { node.replyError(connection, error) } else { connection.writer.ok() }
        node.answered(connection)
        connection.waiting = nil
        node.noteOwed(connection)
        node.resumeWhenIdle(connection)
    }
}
