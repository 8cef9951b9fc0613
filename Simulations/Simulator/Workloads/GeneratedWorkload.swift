import Base
import Commands
import Database
import Node

/// Commands of all families, drawn from the command table. They have no model: the replicas must agree on their effects.
final class GeneratedWorkload: Component {
    /// The number of commands that have requested a state file.
    private(set) var savesAsked = 0
    private static let newerAsUnknown: [String] = CommandTable.standard.commands
        .filter { $0.definition.version > .floor }
        .flatMap { ["\($0.name)".lowercased(), "\($0.name)".uppercased()] }.map { "ERR unknown command '\($0)'" }

    private(set) lazy var rollbacks: RollbackWorkload = RollbackWorkload(world)
    private(set) lazy var boundaries: BoundaryWorkload = BoundaryWorkload(world)

    func sendGenerated(_ client: Client, _ buffer: ByteBuffer) {
        if rollbacks.owns(client) { return rollbacks.sendBatch(client, to: buffer) }
        if boundaries.owns(client) { return boundaries.sendBatch(client, to: buffer) }
        // Reload from a fresh state file, or (NOSAVE) from the newest state file and the log after it.
        if client.random.chance(1, in: 60) {
            savesAsked += 1
            client.send(
                client.random.chance(1, in: 4) ? ["DEBUG", "RELOAD"] : ["DEBUG", "RELOAD", "NOSAVE"], .selfCheck, to: buffer)
        }
        if options.largeValueBytes > 0, client.random.chance(1, in: 3) {
            let value = [UInt8](
                repeating: UInt8(truncatingIfNeeded: client.random.next()),
                count: client.random.index(below: options.largeValueBytes))
            client.send([Array("SET".utf8), Array("ballast:\(client.random.index(below: 3))".utf8), value], .any, to: buffer)
        }
        if options.asksForSaves, client.random.chance(1, in: 30) {
            savesAsked += 1
            client.send([client.random.chance(1, in: 2) ? "SAVE" : "BGSAVE"], .any, to: buffer)
        }
        for words in cacheCommands(client) { client.send(words, .any, to: buffer) }
        if options.staysAtPreviousVersion, let words = client.drawStoppedScript() { client.send(words, .any, to: buffer) }
        let isTransaction = options.wrapsGenerated && client.random.chance(1, in: 4)
        if isTransaction { client.send("MULTI", .queued, to: buffer) }
        let count = 1 + client.random.index(below: options.pipelineMax)
        for _ in 0..<count {
            var words = client.generator.draw()
            // `ParameterWorkload` and `SettingsApplication` must know every value that was set, and the model the size of stream pages.
            if options.changesParameters || options.isSharded
                || options.composedClientCount > 0 && words.contains(Array("stream-node-max-entries".utf8)),
                String(decoding: words[0], as: UTF8.self).lowercased() == "kv.set-parameter"
            {
                words = [Array("DBSIZE".utf8)]
            }
            // These lock every shard until the missing one returns, as `FlushApplication` would.
            let name: String = String(decoding: words[0], as: UTF8.self).lowercased()
            if options.availabilityCheck == .outages && ["flushdb", "swapdb"].contains(name) { words = [Array("DBSIZE".utf8)] }
            // Only a simulated client can wait. Its entries may become idle enough meanwhile.
            if words.contains(Array("CLAIM".utf8)) && name == "xreadgroup" && client.random.chance(1, in: 2) {
                words.insert(contentsOf: [Array("BLOCK".utf8), Array("60".utf8)], at: 4)
            }
            if options.wrapsGenerated, client.random.chance(1, in: 8) {
                words = ["EVAL", "return redis.call(unpack(ARGV))", "0"].map { Array($0.utf8) } + words
            }
            client.send(words, isTransaction ? .any : .generated(words), to: buffer)
        }
        if isTransaction { client.send("EXEC", .generatedTransaction(count), to: buffer) }
    }

    /// Checks only that a generated command is known and gets a valid reply. The replica digests check its effect.
    func checkGeneratedReply(_ reply: Reply, _ words: [[UInt8]]) throws(Violation) {
        note("generated: \(words.map { abbreviated($0) }.joined(separator: " ")) → \(reply)")
        if world.isRefusal(reply) { return }
        // A node may forward a command of a newer version to a shard that has not reached it.
        if reply.isError("ERR unknown command"),
            !world.tolerates(.newerCommandUnknown, if: options.isSharded && Self.newerAsUnknown.contains(where: reply.isError))
        {
            throw Violation(.reply, "a generated command is answered with \(reply)")
        }
        world.statistics.drawn += 1
        if case .error = reply { world.statistics.drawnErrors += 1 }
    }

    /// The commands of a cache workload, occasionally with a new limit and policy.
    private func cacheCommands(_ client: Client) -> [[String]] {
        if options.evictionPolicies.isEmpty { return [] }
        var commands: [[String]] = []
        if client.random.chance(1, in: 12), let data = world.leader()?.node?.machine.keyBytes {
            let limit: Int = client.random.chance(1, in: 4) ? 0 : data / 100 * client.random.choice(of: [90, 100, 103, 120])
            let policy: CachePolicy = client.random.choice(of: options.evictionPolicies)
            commands.append(["CONFIG", "SET", "maxmemory", "\(limit)", "maxmemory-policy", policy.name])
        }
        let value = filler("c", count: client.random.index(below: 300))
        commands.append(["SET", "cache:\(client.random.index(below: 200))", value, "EX", "1000"])
        commands.append(["GET", "cache:\(client.random.index(below: 20))"])
        return commands + (client.random.chance(1, in: 16) ? largeGrowth(client) : [])
    }

    /// Short commands whose results are too large to be admitted without a look at the budget.
    private func largeGrowth(_ client: Client) -> [[String]] {
        let (key, copy): (String, String) = ("{cache}:large", "{cache}:copy")
        let creations: [[String]] = [
            ["SETRANGE", key, "70000", "x"], ["SETBIT", key, "560000", "1"], ["BITFIELD", key, "SET", "u8", "560000", "1"],
        ]
        let copies: [[String]] = [["COPY", key, copy], ["BITOP", "NOT", copy, key], ["APPEND", key, "x"]]
        return [client.random.choice(of: creations), client.random.choice(of: copies), ["DEL", key, copy]]
    }
}
