import Base
import Commands
import Database
import RESP
import Testing

/// Wraps a state machine for tests: applies commands as log entries, keeps the payloads, and returns the replies.
final class TestMachine {
    let machine: StateMachine
    /// Every payload applied so far.
    private(set) var log: [[UInt8]] = []
    /// The timestamp of the next entry.
    var now = WallTime(microseconds: 1_700_000_000_000_000)
    var database = 0
    var version = RESPVersion.two
    private var number: UInt64 = 0
    /// The number of instructions after which a script is suspended, and the number of suspensions so far.
    var scriptSlice = Int.max
    private(set) var suspensions = 0

    /// The number of entries that the machine had applied before it was wrapped.
    private var entriesBefore = 0

    init(seed: UInt64 = 1, version: ClusterVersion = .newest) { machine = StateMachine(seed: seed, version: version) }

    /// Wraps a machine that is in the same state as `other`, so that both can be given the same commands.
    init(_ machine: StateMachine, like other: TestMachine) {
        self.machine = machine
        entriesBefore = other.entriesBefore + other.log.count
        now = other.now
        version = other.version
        number = other.number
    }

    /// Continues from the position of `other`, whose log this machine has applied.
    func `continue`(from other: TestMachine) {
        now = other.now
        version = other.version
        number = other.number
    }

    func advance(milliseconds: Int64) { now.microseconds += milliseconds * 1000 }

    /// Executes a command of space-separated arguments and returns its reply. `""` stands for an empty argument.
    @discardableResult
    func run(_ words: String) -> String {
        run(words.split(separator: " ").map { $0 == "\"\"" ? "" : String($0) })
    }

    /// Executes a command and returns its reply as text.
    @discardableResult
    func run(_ words: [String]) -> String { String(decoding: run(bytes: words.map { Array($0.utf8) }), as: UTF8.self) }

    /// Executes a command and returns its reply.
    @discardableResult
    func run(bytes words: [[UInt8]]) -> [UInt8] {
        let output = ByteBuffer()
        let reply = ReplyWriter(output, version: version)
        withArguments(words) { arguments in
            let resolution = CommandTable.standard.resolve(arguments)
            guard case .command(let command) = resolution else {
                CommandTable.standard.replyError(resolution, arguments, reply)
                return
            }
            switch command.scope(of: arguments) {
            case .write:
                number += 1
                apply(payload([segment([(database, words)], first: number)]), reply: reply)
            case .read:
                machine.scriptSlice = scriptSlice
                machine.read(command, arguments: arguments, database: database, readTime: now, random: number, reply: reply)
                goOn { machine.resumeRead {} }
            case .local:
                check(
                    CommandIntrospection.reply(command, arguments, table: .standard, reply),
                    "only COMMAND is answered without a node")
            }
        }
        return output.view.array
    }

    /// Applies an empty entry that only advances the time.
    func tick() { apply(payload([]), reply: ReplyWriter(ByteBuffer(), discards: true)) }

    /// Applies a payload as the next entry; returns the numbers of the items that were executed.
    @discardableResult
    func apply(_ payload: [UInt8], reply: ReplyWriter = ReplyWriter(ByteBuffer(), discards: true)) -> [UInt64] {
        log.append(payload)
        var executed: [UInt64] = []
        payload.withView { view in
            machine.begin(payload: view, index: machine.appliedIndex.next, term: max(Term(1), machine.appliedTerm))
            while machine.nextItem() {
                executed.append(machine.current.number)
                machine.scriptSlice = scriptSlice
                machine.execute(reply: reply)
                goOn { machine.resumeScript(payload: view) }
            }
            machine.end()
        }
        return executed
    }

    private func goOn(_ slice: () -> Void) {
        while machine.isSuspended {
            suspensions += 1
            machine.scriptSlice = scriptSlice
            slice()
        }
    }

    /// The bytes of a segment.
    func segment(
        _ items: [(database: Int, words: [[UInt8]])], first: UInt64, owner: UInt32 = 1, incarnation: UInt64 = 1
    ) -> [UInt8] {
        let body = ByteBuffer()
        for (database, words) in items {
            withArguments(words) {
                CommandBatch.appendItem(database: database, connection: 7, arguments: $0, to: body)
            }
        }
        let segment = ByteBuffer()
        CommandBatch.appendBatchHeader(
            owner: NodeID(owner), incarnation: Incarnation(incarnation), first: first, count: items.count, byteCount: body.count,
            to: segment)
        segment.append(body.view)
        return segment.view.array
    }

    /// The payload of an entry at `now`.
    func payload(_ segments: [[UInt8]]) -> [UInt8] {
        let payload = ByteBuffer()
        CommandBatch.beginPayload(time: now, seed: UInt64(entriesBefore + log.count) &* 0x9E37_79B9, to: payload)
        for segment in segments { payload.append(segment) }
        return payload.view.array
    }

    func checkInvariants() {
        for keyspace in machine.execution.keyspaces { keyspace.checkInvariants() }
    }
}

/// Calls `body` with the byte strings as `Arguments`.
func withArguments(_ words: [[UInt8]], _ body: (Arguments) -> Void) {
    let arguments = Arguments()
    arguments.replace(with: words)
    body(arguments)
}

/// Runs each row's command and checks its reply, written with `|` for CRLF.
func expect(_ machine: TestMachine, _ rows: [(String, String)], sourceLocation: SourceLocation = #_sourceLocation) {
    for (command, reply) in rows {
        let got = machine.run(command).split(separator: "\r\n", omittingEmptySubsequences: false).dropLast().joined(
            separator: "|")
        #expect(got == reply, "\(command)", sourceLocation: sourceLocation)
    }
    machine.checkInvariants()
}
