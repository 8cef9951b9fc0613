import Base
import Commands
import Database
import RESP

/// Runs generated commands on a bare state machine, one per entry, and keeps the entries. Tests and the fuzzer use it because
/// they need more commands than a simulated cluster has time for.
package final class DrawnCommands {
    package let machine = StateMachine(seed: 1)
    /// The entries so far.
    package private(set) var log: [[UInt8]] = []
    /// Commands so far.
    private var commands: UInt64 = 0
    private var generator: CommandGenerator
    private var random: RandomGenerator
    private var time = WallTime(microseconds: 1_767_225_600_000_000)
    private let arguments = Arguments()

    package init(seed: UInt64) {
        random = RandomGenerator(seed: seed)
        generator = CommandGenerator(random: RandomGenerator(seed: random.next()))
    }

    /// Runs one more command. Returns the command, its arguments and its raw reply.
    package func next() -> (command: Command, words: [[UInt8]], reply: [UInt8]) {
        let command = generator.drawCommand()
        let words = generator.words(of: command)
        time.microseconds += Int64(random.next(below: random.choice(of: [10, 1_000, 1_000_000])))
        let database = CommandGenerator.databases[0]
        let payload = ByteBuffer()
        CommandBatch.beginPayload(time: time, seed: random.next(), to: payload)
        let item = ByteBuffer()
        arguments.replace(with: words)
        CommandBatch.appendItem(database: database, connection: 1, arguments: arguments, to: item)
        commands += 1
        CommandBatch.appendBatchHeader(
            owner: NodeID(1), incarnation: Incarnation(1), first: commands, count: 1, byteCount: item.count,
            to: payload)
        payload.append(item.view)
        log.append(payload.view.array)
        let output = ByteBuffer()
        let version: RESPVersion = random.chance(1, in: 2) ? .two : .three
        DrawnCommands.apply(payload.view, to: machine, reply: ReplyWriter(output, version: version))
        return (command, words, output.view.array)
    }

    /// Applies the first fragment of a command from another node. The remaining fragments never arrive.
    package func beginInPieces() {
        let (pieces, payload) = (ByteBuffer(), ByteBuffer())
        arguments.replace(with: [Array("SET".utf8), Array("string:0".utf8), [UInt8](repeating: 0, count: 300)])
        var item = CommandBatch.LargeItem(database: 0, connection: 1, arguments: arguments)
        item.appendFragment(arguments, bytesMax: 100, to: pieces)
        CommandBatch.beginPayload(time: time, seed: random.next(), to: payload)
        CommandBatch.appendBatchHeader(
            owner: NodeID(2), incarnation: Incarnation(UInt64(log.count) + 1), first: 1, count: 1, byteCount: pieces.count,
            to: payload)
        payload.append(pieces.view)
        log.append(payload.view.array)
        DrawnCommands.apply(payload.view, to: machine, reply: ReplyWriter(ByteBuffer(), version: .two, discards: true))
    }

    /// A new state machine with the same entries applied.
    package func replay() -> StateMachine {
        let fresh = StateMachine(seed: 1)
        let nowhere = ReplyWriter(ByteBuffer(), version: .two, discards: true)
        for payload in log { payload.withView { DrawnCommands.apply($0, to: fresh, reply: nowhere) } }
        return fresh
    }

    private static func apply(_ payload: ByteView, to machine: StateMachine, reply: ReplyWriter) {
        machine.begin(payload: payload, index: machine.appliedIndex.next, term: Term(1))
        while machine.nextItem() { machine.execute(reply: reply) }
        machine.end()
    }

    /// Describes what is wrong with a reply; nil if it is exactly one valid RESP2 or RESP3 reply.
    package static func problem(_ reply: [UInt8]) -> String? {
        let reader = ReplyReader()
        reply.withView { reader.append($0) }
        switch reader.next() {
        case .reply: return reader.unread == 0 ? nil : "\(reader.unread) bytes follow the reply"
        case .incomplete: return "the reply is incomplete"
        case .malformed(let reason): return reason
        }
    }
}
