import Base
import Commands
import RESP
import Testing

@testable import Database

/// Three shards whose messages are delivered by hand. The keys `b` and `f` belong to shard 0, `c` to shard 1, and `a` to shard 2.
final class ThreeShards {
    let shards: [ShardDriver] = (0..<3).map { ShardDriver($0) }
    /// Whether a shard saves and loads its state after each entry.
    private let reloads: Bool
    /// The map by which commands are routed.
    var slots: SlotMap = SlotMap(shardCount: 3)
    var rules: PlacementRules { shards[0].execution.rules }
    /// What the origin announces.
    var limit: AnnouncedLimit?
    var options: TransactionOptions?
    private var replies: [String] = []
    private var nextConnection: UInt64 = 100

    init(reloads: Bool = false) { self.reloads = reloads }

    /// A new shard starts at cluster version 5.
    static func upgraded(reloads: Bool = false) -> ThreeShards {
        let cluster: ThreeShards = ThreeShards(reloads: reloads)
        for shard in cluster.shards { shard.tell(.clusterVersion, UInt64(ClusterVersion.newest.rawValue)) }
        return cluster
    }

    /// Upgraded, with requests as an origin sends them once it knows that.
    static func withOptions(reloads: Bool = false) -> ThreeShards {
        let cluster: ThreeShards = upgraded(reloads: reloads)
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited)
        return cluster
    }

    /// The same for gathered commands, once the origin knows that all shards have cluster version 7.
    static func withFragments(reloads: Bool = false) -> ThreeShards {
        let cluster: ThreeShards = upgraded(reloads: reloads)
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited, allowsFragments: true)
        return cluster
    }

    subscript(shard: Int) -> ShardDriver { shards[shard] }

    private func owner(of key: [UInt8]) -> ShardDriver { shards[key.withView { slots.owner(of: $0, rules) }.rawValue] }

    /// The replies since the last call. That of a transaction begins with the selected database, such as `:0|`.
    func takeReplies() -> [String] { exchange(&replies, with: []) }

    private func note(_ output: String, of shard: ShardDriver) {
        if !output.isEmpty { replies.append(output) }
        if reloads { #expect(throws: Never.self) { try shard.reload() } }
    }

    /// Sends a command to the shard of its first argument, and returns its reply if it has one at once.
    @discardableResult func run(_ text: String, connection: UInt64 = 1) -> String {
        let shard = owner(of: LogDriver.words(text)[1])
        defer { note("", of: shard) }
        return shard.run(text, connection: connection)
    }

    /// Starts a command across shards.
    func start(_ text: String) { start(.command, LogDriver.words(text), connection: nil, watched: []) }

    func startMulti(_ commands: String..., connection: UInt64? = nil, watched: [Int] = [], once id: String = "") {
        let words: [[UInt8]] = LogDriver.transaction(commands, watches: !watched.isEmpty, once: id)
        start(.transaction, words, connection: connection, watched: watched)
    }

    func startMulti(all commands: [String]) {
        start(.transaction, LogDriver.transaction(commands, watches: false, once: ""), connection: nil, watched: [])
    }

    private func start(_ kind: CommandBatch.ItemKind, _ words: [[UInt8]], connection: UInt64?, watched: [Int]) {
        nextConnection += 1
        var (request, home): ([[UInt8]], ShardID) = ([], .first)
        withArguments(words) {
            request = TransactionRequest.words(
                kind, $0, connection: connection ?? nextConnection, watched: watched.map(ShardID.init), slots,
                shards[0].execution.table, rules, limit: limit, options: options)
        }
        withArguments(request) { arguments in
            let table = shards[0].execution.table
            home =
                (try? TransactionPlan(TransactionRequest(arguments, table)!, database: 0, table, rules))?.home
                ?? .first
        }
        let shard = shards[home.rawValue]
        note(shard.send(.internalCommand, request, from: nil, connection: nextConnection), of: shard)
    }

    /// Delivers the next message. Returns false if there is none.
    @discardableResult func deliver(from: Int, to: Int) -> Bool {
        let next = (shards[to].machine.lastApplied(of: shards[from].id.sender)?.number ?? 0) + 1
        if next > shards[from].state.outboxes[shards[to].id].last { return false }
        note(shards[to].receive(next...next, from: shards[from]), of: shards[to])
        return true
    }

    /// Delivers all messages, and returns the replies.
    @discardableResult func settle() -> [String] {
        while (0..<9).filter({ deliver(from: $0 / 3, to: $0 % 3) }).count > 0 {}
        return takeReplies()
    }

    /// Runs a command across shards to its end.
    @discardableResult func call(_ text: String) -> String {
        start(text)
        return settle().joined(separator: " ")
    }

    /// Applies an entry without commands in each of the shards, at a later time.
    func advance(milliseconds: Int64, in numbers: [Int] = [0, 1, 2]) {
        for shard in numbers.map({ shards[$0] }) {
            shard.now.microseconds += milliseconds * 1000
            note(shard.apply([], of: shard.id.node(1), first: 1), of: shard)
        }
    }

    func set(_ parameter: String, _ value: Int) { for shard in shards { shard.run("kv.set-parameter \(parameter) \(value)") } }

    var isIdle: Bool { shards.allSatisfy { $0.machine.areTransactionsIdle && $0.state.transactions.lockCount == 0 } }
}

extension TransactionRequest {
    /// All arguments of a request.
    package static func words(
        _ kind: CommandBatch.ItemKind, _ arguments: Arguments, connection: UInt64, watched: [ShardID], _ slots: SlotMap,
        _ table: CommandTable, _ rules: PlacementRules, limit: AnnouncedLimit? = nil, options: TransactionOptions? = nil
    ) -> [[UInt8]] {
        leadingWords(
            kind, arguments, connection: connection, watched: watched, slots, table, rules, limit: limit, options: options)
            + (0..<arguments.count).map { arguments[$0].array }
    }
}
