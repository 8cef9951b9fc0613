import Base
import Database
import RESP

@testable import Simulator

/// Copies of the states of three shards, whose messages are delivered one at a time and at exact log times.
/// Shard 0 has the keys `b`, `f` and `j`, shard 1 has `c` and `g`, and shard 2 has `a`, `d` and `e`.
///
///     0 GET b          a command of connection 1 in shard 0, or of connection 2 after `0:2`
///     0! DEL b a       a transaction with the home 0, which is a MULTI block if it has commas
///     0>2              shard 2 applies the next message of shard 0
///     0+5              shard 0 applies an empty entry 5 ms later
///     0=5              the data of shard 0 may grow by 5 bytes
///     0@               shard 0 continues from a state file
///     0#               its open transactions, locks and parked commands
///     *                the replies from delivering all messages
///     ?                the counters that have grown since the last `?`
///
/// A step gives its replies, then its messages, such as `lock>2`. The reply of a transaction follows the selected database.
class ReplayedShardsDrill: ShardDrill {
    typealias Bytes = [UInt8]

    private static let kinds: [String] = [
        "", "lock", "tryLock", "commit", "release", "locked", "busy", "lostWatch", "refused", "done", "noReplies", "moved",
    ]
    private static let counters: [String] = ["commits", "aborts", "bounces", "conflicts", "waits", "usec", "timeouts", "oom"]

    var shards: [EntryReplay] = []
    /// The node of all clients.
    var node: (id: UInt32, incarnation: UInt64) = (7, 1)
    /// The shards in which connection 1 watches keys, and the KV.ONCE id, for the following MULTI blocks.
    var multi: (watched: Bytes, id: String) = ([], "")
    /// The slot map of the following transactions. The shards begin at the slots 0, 5,462 and 10,923.
    var map: Bytes = [3, 3, 0, 0, 0, 0, 0x56, 0x15, 1, 0, 0xAB, 0x2A, 2, 0]
    /// The arguments of the undelivered messages, by sender and receiver.
    var mail: [[[[Bytes]]]] = Array(repeating: [[], [], []], count: 3)
    private var counts: [UInt64] = counters.map { _ in 0 }
    private var replies: [String] = []
    private var lastConnection: Int = 99

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        super.configure(&options, &random)
        options.shardCount = 3
    }

    override func begin() throws(Violation) {
        try super.begin()
        for node in machines.compactMap(\.node) { shards.append(try EntryReplay(node.machine).reloaded()) }
        for shard in shards { shard.milliseconds = 1 << 42 }
    }

    /// Every transaction has ended, and has left no system key behind.
    override func finish() throws(Violation) {
        try play(["*": "", "0#": "idle", "1#": "idle", "2#": "idle"])
        for code: UInt8 in 23...26 {
            try require((0..<3).flatMap { stored(code, in: $0) }.count, is: 0, "the system keys of kind \(code)")
        }
    }

    func stored(_ code: UInt8, in shard: Int) -> [(name: Bytes, value: Bytes)] {
        var found: [(name: Bytes, value: Bytes)] = []
        guard let kind = SystemKeyKind(rawValue: code) else { return [] }
        shards[shard].state.execution.forEachSystemKey(kind) { name, value, _ in found.append((name.array, value.array)) }
        return found.sorted { $0.name.lexicographicallyPrecedes($1.name) }
    }

    func play(_ steps: KeyValuePairs<String, String>, line: Int = #line) throws(Violation) {
        for (number, (step, pattern)) in steps.enumerated() {
            try require(try run(step), matches: pattern, "the result of '\(step.prefix(80))', step \(number) from line \(line),")
        }
    }

    private func run(_ step: String) throws(Violation) -> String {
        if step == "?" {
            defer { counts = counts.map { _ in 0 } }
            return zip(Self.counters, counts).filter { $1 > 0 }.map { "\($0)=\($1)" }.joined(separator: " ")
        }
        if step == "*" {
            replies = []
            while let pair = (0..<9).first(where: { !mail[$0 / 3][$0 % 3].isEmpty }) { _ = try run("\(pair / 3)>\(pair % 3)") }
            return replies.joined(separator: " ")
        }
        let head: Substring = step.prefix { $0 != " " }
        let (shard, number): (Int, Int) = (Int(head.prefix(1)) ?? 0, Int(head.dropFirst(2)) ?? 1)
        let (replay, text): (EntryReplay, String) = (shards[shard], String(step.dropFirst(head.count + 1)))
        switch head.dropFirst().first {
        case "!":
            lastConnection += 1
            return apply(request(text), in: shard, connection: lastConnection)
        case ">":
            return mail[shard][number].isEmpty
                ? "no message" : deliver(mail[shard][number].removeFirst(), from: shard, to: number)
        case "+":
            replay.milliseconds += number
            return apply(batches: [], in: shard)
        case "=":
            let ceiling: UInt64 = UInt64(truncatingIfNeeded: replay.state.execution.budget.charged + number)
            let grant: [UInt64] = [replay.state.appliedTerm.rawValue, 0, 0, 1 << 60, ceiling, 1 << 60, UInt64(shard), 0, 0]
            return apply([[128]] + grant.map { Stored.fixed($0) }, in: shard)
        case "@":
            shards[shard] = try replay.reloaded()
            shards[shard].milliseconds = replay.milliseconds
            return ""
        case "#":
            guard let all = replay.state.shard?.transactions else { return "" }
            return all.isIdle && all.lockCount == 0 ? "idle" : "\(all.openCount) \(all.lockCount) \(all.parkedCount)"
        default: return apply(words(text), in: shard, code: text.utf8.contains(0x2C) ? 0x40 : 0, connection: number)
        }
    }

    private func words(_ text: String) -> [Bytes] {
        if !text.utf8.contains(0x2C) { return EntryReplay.words(text) }
        let commands: [[Bytes]] = text.split(separator: "," as Character).map { EntryReplay.words(String($0.drop { $0 == " " })) }
        let flags: UInt8 = (multi.watched.isEmpty ? 0 : 1) | (multi.id.isEmpty ? 0 : 2)
        let table: Bytes = Stored.join([flags, UInt8(commands.count)], commands.map { UInt8($0.count) }, Array(multi.id.utf8))
        return commands.flatMap { $0 } + [table]
    }

    func request(_ text: String) -> [Bytes] {
        let (kind, watched): (UInt8, Bytes) = text.utf8.contains(0x2C) ? (4, multi.watched) : (0, [])
        return [[198], Stored.join([kind], Stored.fixed(1), [UInt8(watched.count)], watched, map)] + words(text)
    }

    /// Applies one item of `node`, by default an internal command.
    func apply(_ words: [Bytes], in shard: Int, code: UInt8 = 0x50, connection: Int = 0) -> String {
        let last: (incarnation: Incarnation, number: UInt64)? = shards[shard].state.lastApplied(of: NodeID(node.id))
        let first: UInt64 = last?.incarnation.rawValue == node.incarnation ? (last?.number ?? 0) + 1 : 1
        let item: Bytes = EntryReplay.item(words, code: code, connection: Stored.number(connection))
        return apply(batches: EntryReplay.batch([item], node: node.id, incarnation: node.incarnation, first: first), in: shard)
    }

    func deliver(_ words: [Bytes], from sender: Int, to shard: Int) -> String {
        let (id, own): (NodeID, (UInt32, UInt64)) = (ShardID(sender).sender, node)
        node = (id.rawValue, shards[shard].state.lastApplied(of: id)?.incarnation.rawValue ?? 1)
        defer { node = own }
        return apply(words, in: shard)
    }

    private func apply(batches: Bytes, in shard: Int) -> String {
        let execution: Execution = shards[shard].state.execution
        func sent() -> [UInt64] { (0..<3).map { shards[shard].state.shard?.outboxes[ShardID($0)].last ?? 0 } }
        func counted() -> [UInt64] {
            [
                execution.statistics.transactionsCommitted, execution.statistics.transactionsAborted,
                execution.statistics.commandsBounced, execution.statistics.lockConflicts, execution.statistics.lockWaits,
                execution.statistics.lockWaitMicroseconds, execution.statistics.lockTimeouts, execution.statistics.memoryRefusals,
            ]
        }
        let (before, arguments): ((sent: [UInt64], counts: [UInt64]), Arguments) = ((sent(), counted()), Arguments())
        var output: [String] = [shards[shard].apply(batches)].filter { !$0.isEmpty }
        replies += output
        for (position, count) in counted().enumerated() { counts[position] += count &- before.counts[position] }
        for (target, last) in sent().enumerated() where last > before.sent[target] {
            for number in before.sent[target] + 1...last {
                var reader: ByteReader = ByteReader(execution.message(number, to: ShardID(target)))
                _ = CommandBatch.item(&reader, end: reader.view.count, arguments: arguments)
                mail[shard][target].append((0..<arguments.count).map { arguments[$0].array })
                output.append("\(Self.kinds[Int(arguments[1][0])])>\(target)")
            }
        }
        return output.joined(separator: " ")
    }
}
