import Base
import Commands
import Database
import Forms
import RESP

/// A bare state machine, without a node. Consecutive commands share log entries, and the sequence's number determines how many.
/// In half of the sequences a read after a write joins the write's entry, as in a node. In the others, every read runs directly
/// on the current state.
package final class DirectSubject: Subject {
    private var machine: StateMachine
    /// The time that the next entry is stamped with.
    private var time: WallTime
    private let clock: () -> WallTime
    private let salt: UInt64
    private var database = 0
    private var version = RESPVersion.two
    /// Items applied so far.
    private var items: UInt64 = 0
    /// The maximum number of items per entry, and the number waiting in `body` for the next entry.
    private var itemsPerEntryMax = 1
    private var pendingItems = 0
    private var readsJoin = false
    /// The encodings of the values that this sequence wrote and read back.
    package private(set) var forms = StoredForms()
    private let output = ByteBuffer(capacity: 4096)
    private let payload = ByteBuffer(capacity: 4096)
    private let body = ByteBuffer(capacity: 4096)
    private let arguments = Arguments()

    /// Creates an empty subject.
    ///
    /// - Parameters:
    /// - salt: changes the random choices and the order of keys.
    /// - clock: gives the time at the start of a sequence. Within a sequence, time is simulated.
    package init(
        salt: UInt64 = 0,
        clock: @escaping () -> WallTime = { WallTime(microseconds: 1_700_000_000_000_000) }
    ) {
        self.salt = salt
        self.clock = clock
        machine = StateMachine(seed: 1)
        time = clock()
    }

    package func begin(_ sequence: CommandSequence) throws(SubjectError) {
        machine = StateMachine(seed: UInt64(sequence.number) &* 0x9E37_79B9_7F4A_7C15 ^ salt)
        time = clock()
        database = 0
        items = 0
        forms = StoredForms()
        itemsPerEntryMax = 1 + sequence.number % 7
        readsJoin = sequence.number / 7 % 2 == 1
        version = .two
        for (name, value) in sequence.limits.parameters(isPeer: false) {
            let reply = try run([Step(["kv.set-parameter".word, name.word, "\(value)".word])])[0]
            if reply != "+OK\r\n".word { throw SubjectError("KV.SET-PARAMETER \(name) failed: \(reply.literal)") }
        }
        version = sequence.isRESP3 ? .three : .two
    }

    package func run(_ steps: [Step]) throws(SubjectError) -> [[UInt8]] {
        var replies: [[UInt8]] = []
        replies.reserveCapacity(steps.count)
        for step in steps {
            arguments.replace(with: step.words)
            var scope = CommandScope.local
            if case .command(let command) = CommandTable.standard.resolve(arguments) { scope = command.scope(of: arguments) }
            if scope == .write || scope == .read && readsJoin && pendingItems > 0 {
                CommandBatch.appendItem(database: database, connection: 1, arguments: arguments, to: body)
                pendingItems += 1
                if pendingItems == itemsPerEntryMax { apply(&replies) }
            } else {
                apply(&replies)
                replies.append(answer(step.words))
            }
        }
        apply(&replies)
        return replies
    }

    package func pause() throws(SubjectError) {
        time.microseconds += 5000
        var none: [[UInt8]] = []
        applyEntry(&none)
    }

    /// The digest of the whole state.
    package var digest: String { "\(machine.digest())" }

    /// Checks the invariants of all data structures, and stops the process if one fails.
    package func checkInvariants() {
        for keyspace in machine.internals.keyspaces { keyspace.checkInvariants() }
    }

    /// Answers a command that does not go through the log.
    private func answer(_ step: [Word]) -> [UInt8] {
        output.removeAll()
        let reply = ReplyWriter(output, version: version)
        let resolution = CommandTable.standard.resolve(arguments)
        guard case .command(let command) = resolution else {
            CommandTable.standard.replyError(resolution, arguments, reply)
            return output.view.array
        }
        time.microseconds += 1
        if command.scope(of: arguments) == .read {
            machine.read(command, arguments: arguments, database: database, readTime: time, random: items ^ salt, reply: reply)
        } else {
            answerLocally(command, reply)
        }
        return output.view.array
    }

    /// Applies any waiting items and collects their replies.
    private func apply(_ replies: inout [[UInt8]]) {
        if pendingItems > 0 { applyEntry(&replies) }
    }

    private func applyEntry(_ replies: inout [[UInt8]]) {
        time.microseconds += 1
        payload.removeAll()
        CommandBatch.beginPayload(time: time, seed: UInt64(machine.appliedIndex.rawValue) &* 0x9E37_79B9 ^ salt, to: payload)
        if pendingItems > 0 {
            CommandBatch.appendBatchHeader(
                owner: NodeID(1), incarnation: Incarnation(1), first: items + 1, count: pendingItems, byteCount: body.count,
                to: payload)
            payload.append(body.view)
            items += UInt64(pendingItems)
        }
        body.removeAll()
        pendingItems = 0
        machine.begin(payload: payload.view, index: machine.appliedIndex.next, term: Term(1))
        while machine.nextItem() {
            output.removeAll()
            machine.execute(reply: ReplyWriter(output, version: version))
            replies.append(output.view.array)
        }
        machine.end()
    }

    /// Handles SELECT, as there is no connection here, and DEBUG RELOAD.
    private func answerLocally(_ command: Command, _ reply: ReplyWriter) {
        if command.fullName == "debug|reload" { return reload(reply) }
        guard command.name == "select", let number = parseInteger(arguments[1]), number >= 0, number < Int64(Execution.databases)
        else {
            return reply.error("ERR this command needs a node and is not available in direct mode")
        }
        database = Int(number)
        reply.ok()
    }

    /// Serializes and loads the state and continues with the result, like a node that starts from only a state file.
    private func reload(_ reply: ReplyWriter) {
        do throws(StateMachine.ReadBackError) {
            // Encode all at once, in chunks of the usual size, or in tiny chunks.
            let found = try machine.readBack(budgetBytes: [1 << 20, 1 << 14, 64][Int(items % 3)])
            machine = found.machine
            forms.formUnion(found.forms)
            reply.ok()
        } catch {
            reply.error(text: "ERR \(error.text)")
        }
    }
}
