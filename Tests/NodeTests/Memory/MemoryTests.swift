import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// `maxmemory`, eviction and per-node memory limits, tested on whole clusters.
@Suite struct MemoryTests {
    private let cluster: MiniCluster
    private let leader: MiniCluster.Machine
    private let follower: MiniCluster.Machine
    private static let overMaxmemory = "-OOM command not allowed when used memory > 'maxmemory'.\r\n"

    init() throws {
        cluster = try MiniCluster(3)
        let index = cluster.elect()
        cluster.run(milliseconds: 300)
        (leader, follower) = (cluster.machines[index], cluster.machines[(index + 1) % 3])
    }

    private func ask(_ command: String, on machine: MiniCluster.Machine? = nil) -> String {
        cluster.ask(command, machine ?? follower, milliseconds: 8)
    }

    private func state(_ machine: MiniCluster.Machine? = nil) throws -> StateMachine {
        try #require((machine ?? leader).node).machine
    }

    /// Sets the free memory of each node in MiB, the leader first, and waits until the nodes have exchanged their reports.
    private func limit(_ mebibytes: Int...) {
        let machines = [leader] + cluster.machines.filter { $0 !== leader }
        for _ in 0..<2 {
            for (place, machine) in machines.enumerated() {
                var sample = MemorySample()
                sample.privateFreeBytes = mebibytes[place % mebibytes.count] << 20
                machine.node?.handle(.memory(sample), now: cluster.now, into: &machine.effects)
            }
            cluster.run(milliseconds: 260)
        }
    }

    /// Writes values of 2,000 bytes.
    private func fill(_ prefix: String, _ count: Int, ttl: Int? = nil) {
        let options = ttl.map { ", 'EX', \($0) + i" } ?? ""
        expectEqual(
            ask("EVAL \"for i = 1, \(count) do redis.call('SET', '\(prefix)' .. i, string.rep('x', 2000)\(options)) end\" 0"),
            "$-1\r\n")
    }

    private func countPresent(_ prefix: String, _ range: ClosedRange<Int>, on machine: MiniCluster.Machine? = nil) -> Int {
        Int(ask("EXISTS " + range.map { "\(prefix)\($0)" }.joined(separator: " "), on: machine).dropFirst().dropLast()) ?? -1
    }

    private func expectEqualReplicas(sourceLocation: SourceLocation = #_sourceLocation) {
        cluster.run(milliseconds: 120)
        let digests = cluster.machines.compactMap { $0.node?.machine.digest() }
        #expect(digests.allSatisfy { $0 == digests[0] }, sourceLocation: sourceLocation)
    }

    /// These commands are not refused for lack of memory, but each call stores a new name.
    @Test(arguments: [
        "redis.call('SET', 'k', 1) redis.call('RENAME', 'k', name .. i)", "redis.call('XAUTOCLAIM', 's', 'g', name .. i, 0, 0)",
        "redis.call('SADD', 'set', 1) redis.call('SMOVE', 'set', name .. i, 1)",
    ])
    func aScriptCannotFillMemoryWithNames(body: String) throws {
        limit(8)
        expectEqual(ask("XGROUP CREATE s g 0 MKSTREAM"), "+OK\r\n")
        let script = "local name = string.rep('x', 100000) for i = 1, 100 do \(body) end"
        #expect(cluster.ask("EVAL \"\(script)\" 0", follower, milliseconds: 200).hasPrefix("-OOM"))
        #expect(try state().usedMemory < 8 << 20)
        expectEqualReplicas()
    }

    /// Connects 20 clients that send `first`, runs a script that sends each 500 kB, and returns what they receive.
    private func fanOut(_ first: String, _ call: String) -> [(reply: String, isClosed: Bool)] {
        limit(8)
        let clients = (0..<20).map { _ in cluster.connect(follower) }
        for client in clients { cluster.send(first + "\r\n", client, follower) }
        cluster.run(milliseconds: 20)
        for client in clients { _ = cluster.take(client, follower) }
        let script = "redis.call(\(call), string.rep('x', 500000))"
        expectEqual(cluster.ask("EVAL \"\(script)\" 0", leader, milliseconds: 50), "$-1\r\n")
        return clients.map { (cluster.take($0, follower), follower.closed.contains($0.rawValue)) }
    }

    @Test func subscribersAreClosedWhenTheirCopiesDoNotFit() {
        let results = fanOut("SUBSCRIBE channel", "'PUBLISH', 'channel'")
        #expect(results.allSatisfy { $0.isClosed != ($0.reply.utf8.count > 500_000) })
        #expect((1...8).contains(results.count { !$0.isClosed }))
    }

    @Test func blockedReadersAreRefusedWhenTheirCopiesDoNotFit() {
        let results = fanOut("XREAD BLOCK 0 STREAMS s $", "'XADD', 's', '*', 'f'")
        #expect(results.allSatisfy { $0.reply.hasPrefix("-OOM") != ($0.reply.utf8.count > 500_000) })
        #expect((1...8).contains(results.count { $0.reply.utf8.count > 500_000 }))
    }

    @Test func largeRequestsOfSeveralClientsShareOneLimit() {
        limit(32)
        let clients = (0..<10).map { _ in cluster.connect(follower) }
        let front = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$9000000\r\n" + String(repeating: "x", count: 3 << 20)
        for client in clients { cluster.send(front, client, follower) }
        cluster.run(milliseconds: 20)
        #expect((6...9).contains(clients.count { cluster.take($0, follower).hasPrefix("-OOM") }))
    }

    @Test func maxmemoryRefusesGrowthUntilDataIsDeleted() throws {
        fill("k", 50)
        expectEqual(ask("CONFIG SET maxmemory \(try state().keyBytes - 20_000)"), "+OK\r\n")
        expectEqual(ask("SET new 1"), Self.overMaxmemory)
        expectEqual(ask("KV.ONCE id INCR counter"), Self.overMaxmemory)
        #expect(ask("KV.ONCE script EVAL \"return redis.call('INCR', 'other')\" 0").hasPrefix("-OOM"))
        expectEqual(ask("SORT list STORE sorted"), Self.overMaxmemory)
        #expect(ask("SORT list") == "*0\r\n" && ask("STRLEN k1") == ":2000\r\n")
        #expect(ask("MULTI\r\nSET new 1\r\nEXEC").hasSuffix("-EXECABORT Transaction discarded because of previous errors.\r\n"))
        #expect(ask("KV.STATUS").contains("the data has reached maxmemory"))
        expectEqual(ask("DEL " + (1...20).map { "k\($0)" }.joined(separator: " ")), ":20\r\n")
        expectEqual(ask("KV.ONCE id INCR counter"), ":1\r\n", "an OOM error is not cached")
        expectEqual(ask("KV.ONCE script EVAL \"return redis.call('INCR', 'other')\" 0"), ":1\r\n")
        expectEqualReplicas()
    }

    @Test func execIsRefusedAsAWhole() {
        let client = cluster.connect(follower)
        cluster.send("SET kept 1\r\nMULTI\r\nDEL kept\r\nSET new 1\r\n", client, follower)
        expectEqual(ask("CONFIG SET maxmemory 1"), "+OK\r\n")
        cluster.send("EXEC\r\n", client, follower)
        cluster.run(milliseconds: 8)
        #expect(cluster.take(client, follower).hasSuffix("because of: " + Self.overMaxmemory.dropFirst()))
        expectEqual(ask("EXISTS kept new"), ":1\r\n")
    }

    @Test func scriptFlagsDecideAsInRedis() {
        expectEqual(ask("SET k 1\r\nCONFIG SET maxmemory 1"), "+OK\r\n+OK\r\n")
        for (source, reply) in [
            ("return redis.call('GET', 'k')", "$1"), ("return redis.call('SET', 'k', 2)", "-OOM"), ("#!lua\\nreturn 1", "-OOM"),
            ("#!lua flags=no-writes\\nreturn 1", ":1"), ("#!lua flags=allow-oom\\nreturn redis.call('SET', 'k', 3)", "+OK"),
            ("redis.call('DEL', 'none') return redis.call('SET', 'k', 4)", "+OK"),
        ] {
            #expect(ask("EVAL \"\(source)\" 0").hasPrefix(reply), "\(source)")
        }
    }

    @Test(arguments: EvictionPolicy.allCases.dropFirst()) func everyPolicyEvictsDownToTheLimit(policy: EvictionPolicy) throws {
        fill("plain", 30)
        fill("ttl", 100, ttl: 1000)
        let limit = try state().keyBytes - 100_000
        expectEqual(ask("CONFIG SET maxmemory \(limit) maxmemory-policy \(policy.name)"), "+OK\r\n")
        expectEqual(ask("SET new 1"), "+OK\r\n")
        expectEqualReplicas()
        #expect((limit - 10_000...limit).contains(try state().keyBytes))
        try expectEqual(state(follower).internals.local.statistics.evictedKeys, UInt64(131 - state().keyCount(0)))
        expectEqual(countPresent("plain", 1...30) == 30, policy.isVolatile)
        if policy == .volatileTTL { expectEqual(countPresent("ttl", 81...100), 20) }
        expectEqual(ask("CONFIG SET maxmemory 1"), "+OK\r\n")
        cluster.run(milliseconds: 50)
        try expectEqual(state().keyCount(0), policy.isVolatile ? 31 : 0)
        expectEqual(ask("SET new 2"), Self.overMaxmemory)
    }

    private func publish(megabytes: Int) {
        for round in 0..<megabytes { _ = ask("EVAL \"redis.call('PUBLISH', \(round), string.rep('m', 1000000))\" 0") }
    }

    @Test(arguments: ["noeviction", "allkeys-lru"]) func onlyKeysCountTowardsMaxmemory(policy: String) throws {
        fill("k", 50)
        expectEqual(ask("CONFIG SET maxmemory 500000 maxmemory-policy \(policy)"), "+OK\r\n")
        publish(megabytes: 2)
        #expect(ask("SET new 1") == "+OK\r\n" && countPresent("k", 1...50) == 50)
        #expect(ask("MEMORY DOCTOR").contains("retained pub/sub messages: 19"))
        #expect(ask("INFO memory").contains("mem_pubsub_history_bytes:2000"))
    }

    @Test(arguments: [false, true]) func otherStateTakesMemoryFromKeysOnlyOnATinyNode(isTiny: Bool) throws {
        expectEqual(ask("SETRANGE k 5000000 x\r\nCONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru"), ":5000001\r\n+OK\r\n")
        var report: MemoryReport = MemoryReport()
        (report.limitBytes, report.dataLimitBytes) = (isTiny ? 20_000_000 : 80_000_000, 8_000_000)
        publish(megabytes: 2)
        let machine: StateMachine = try state()
        let budget: MemoryBudget? = MemoryGovernor().budget(
            for: machine, data: machine.dataBytes, limitingNode: (NodeID(1), report))
        expectEqual(budget?.nodeRemaining, (8_000_000 - (isTiny ? machine.dataBytes : machine.keyBytes)) / 2)
    }

    @Test(arguments: ["allkeys-lru", "allkeys-lfu"]) func noTouchCoversWritesScriptsAndTransactions(policy: String) {
        expectEqual(ask("CONFIG SET maxmemory-policy \(policy) lfu-log-factor 0 lfu-decay-time 0\r\nSET k v"), "+OK\r\n+OK\r\n")
        cluster.run(milliseconds: 2_100)
        let commands: [String] = [
            "CLIENT NO-TOUCH ON", "APPEND k w", "GET k", "SET k a-much-longer-value-than-before", "EXPIRE k 99",
            "EVAL \"return redis.call('GET', 'k')\" 0", "MULTI", "APPEND k w", "GET k", "EXEC", "SET new 1",
        ]
        #expect(!cluster.ask(commands.joined(separator: "\r\n"), follower, milliseconds: 50).contains("-ERR"))
        let isLFU: Bool = policy == "allkeys-lfu"
        let query: String = isLFU ? "OBJECT FREQ" : "OBJECT IDLETIME"
        for machine in cluster.machines {
            #expect((isLFU ? [":5\r\n"] : [":2\r\n", ":3\r\n"]).contains(ask("\(query) k", on: machine)))
            #expect((isLFU ? [":5\r\n"] : [":0\r\n", ":1\r\n"]).contains(ask("\(query) new", on: machine)))
        }
        expectEqualReplicas()
    }

    @Test func oneKeyWithATTLDoesNotLetAPipelineExceedTheLimit() throws {
        expectEqual(ask("SET t 1 EX 999\r\nCONFIG SET maxmemory 300000 maxmemory-policy volatile-lru"), "+OK\r\n+OK\r\n")
        #expect(ask((0..<100).map { "SETRANGE k\($0) 20000 x" }.joined(separator: "\r\n")).contains("-OOM"))
        #expect(try state().dataBytes < 330_000)
    }

    /// The reads are served by a follower. Before eviction starts, that follower crashes and leadership moves to the third node.
    @Test(arguments: ["allkeys-lru", "allkeys-lfu"]) func readsOnAnyNodeProtectKeysFromEvictionAfterAFailover(policy: String)
        throws
    {
        expectEqual(ask("CONFIG SET maxmemory-policy \(policy) maxmemory-samples 10"), "+OK\r\n")
        fill("k", 200)
        cluster.run(milliseconds: 2_000)
        _ = ask((1...20).map { "STRLEN k\($0)" }.joined(separator: "\r\n"))
        cluster.run(milliseconds: 300)
        let successor = try #require(cluster.machines.first { $0 !== leader && $0 !== follower })
        expectEqual(cluster.ask("KV.TRANSFER-LEADER \(successor.id)", leader, milliseconds: 100), "+OK\r\n")
        cluster.crash(Int(follower.id.rawValue) - 1)
        expectEqual(ask("CONFIG SET maxmemory \(try state().keyBytes - 200_000)", on: successor), "+OK\r\n")
        cluster.run(milliseconds: 100)
        #expect(countPresent("k", 1...20, on: successor) == 20 && countPresent("k", 21...200, on: successor) < 90)
    }

    @Test func evictionsSendKeyspaceEventsAndInvalidations() {
        expectEqual(ask("CONFIG SET notify-keyspace-events Ee\r\nSET k 1"), "+OK\r\n+OK\r\n")
        let (subscriber, cache) = (cluster.connect(follower), cluster.connect(follower))
        cluster.send("SUBSCRIBE __keyevent@0__:evicted\r\n", subscriber, follower)
        cluster.send("HELLO 3\r\nCLIENT TRACKING ON\r\nGET k\r\n", cache, follower)
        cluster.run(milliseconds: 20)
        expectEqual(ask("CONFIG SET maxmemory 1 maxmemory-policy allkeys-random"), "+OK\r\n")
        cluster.run(milliseconds: 100)
        #expect(cluster.take(subscriber, follower).hasSuffix("evicted\r\n$1\r\nk\r\n"))
        #expect(cluster.take(cache, follower).hasSuffix("invalidate\r\n*1\r\n$1\r\nk\r\n"))
    }

    @Test func objectFreqCountsAccesses() {
        expectEqual(ask("CONFIG SET maxmemory-policy allkeys-lfu lfu-log-factor 0\r\nSET k 1"), "+OK\r\n+OK\r\n")
        expectEqual(ask("OBJECT FREQ k"), ":5\r\n")
        _ = ask("GET k\r\nGET k")
        _ = ask("SET k a-longer-value")
        cluster.run(milliseconds: 300)
        expectEqual(ask("OBJECT FREQ k"), ":8\r\n")
        #expect(ask("OBJECT IDLETIME k").hasPrefix("-ERR An LFU maxmemory policy is selected"))
        #expect(
            ask("EVAL \"redis.call('DEL', 'x') return redis.call('OBJECT', 'FREQ', 'k')\" 0").hasPrefix("-ERR"),
            "the frequency differs between nodes")
    }

    @Test func theMemoryLimitOfAQuorumApplies() {
        limit(1_000, 8, 1_000)
        expectEqual(ask("SETRANGE big 4000000 x"), ":4000001\r\n", "one node with little memory doesn't block writes")
        limit(1_000, 4, 4)
        #expect(ask("SET k 1").hasPrefix("-OOM node "))
        #expect(ask("SET k 1").contains("of its 4096 KiB memory limit") && ask("STRLEN big") == ":4000001\r\n")
        expectEqual(cluster.machines.count { $0.lines.contains { $0.contains("memory is low") } }, 2)
        #expect(ask("DEL big") == ":1\r\n" && ask("SET k 1") == "+OK\r\n")
        expectEqualReplicas()
    }

    @Test func noCommandExceedsTheMemoryLimit() throws {
        let setup = """
            local long = string.rep('x', 100000) \
            for i = 1, 20 do redis.call('SADD', 's', long .. i) redis.call('ZADD', 'z', i, long .. i) redis.call('RPUSH', 'l', i) end \
            redis.call('SETRANGE', 'string', 2000000, 'x') redis.call('SET', 'dump', redis.call('DUMP', 'string'))
            """
        expectEqual(cluster.ask("EVAL \"\(setup)\" 0", follower, milliseconds: 100), "$-1\r\n")
        limit(((try state().dataBytes + (2 << 20)) * 5 / 4) >> 20)
        let before = try state().contentDigest()
        for command in [
            "SETBIT new 4294967295 1", "SETRANGE new 500000000 x", "BITFIELD new SET u8 4000000000 1", "BITOP NOT new string",
            "COPY string new", "COPY s new", "COPY z new", "SUNIONSTORE new s", "SINTERSTORE new s", "SDIFFSTORE new s",
            "ZUNIONSTORE new 1 z", "ZINTERSTORE new 1 s", "ZDIFFSTORE new 1 z", "ZRANGESTORE new z 0 -1",
            "SORT s ALPHA STORE new",
            "GEOSEARCHSTORE new z FROMLONLAT -180 -85 BYRADIUS 1000 km",
            "EVAL \"return redis.call('RESTORE', 'new', 0, redis.call('GET', 'dump'))\" 0",
        ] {
            #expect(ask(command).contains("-OOM "), "\(command)")
        }
        #expect(ask("MULTI\r\nINCR n\r\nCOPY s new\r\nEXEC").contains("-\(TransactionItem.abortPrefix)OOM "))
        try expectEqual(state().contentDigest(), before)
        expectEqual(ask("SET small 1"), "+OK\r\n")
        expectEqualReplicas()
    }

    @Test func manySmallResultsInOneTransactionAddUp() throws {
        limit(8)
        let commands = (0..<200).map { "SETBIT k\($0) 520000 1\r\n" }.joined()
        #expect(ask("MULTI\r\n\(commands)EXEC").contains("-\(TransactionItem.abortPrefix)OOM node"))
        expectEqual(ask("DBSIZE"), ":0\r\n")
    }

    @Test func aConsumerGetsFewerEntriesWhenMemoryIsShort() {
        let script = "for i = 1, 30 do redis.call('XADD', 's', i, 'f', string.rep('x', 100000)) end"
        expectEqual(ask("XGROUP CREATE s g 0 MKSTREAM\r\nEVAL \"\(script)\" 0"), "+OK\r\n$-1\r\n")
        limit(5)
        #expect((100_000...1_300_000).contains(ask("XREADGROUP GROUP g c STREAMS s >").utf8.count))
    }

    @Test func pendingEntriesAreReturnedInPagesThatFit() {
        let script = "for i = 1, 30 do redis.call('XADD', 's', i, 'f', string.rep('x', 100000)) end"
        expectEqual(ask("XGROUP CREATE s g 0 MKSTREAM\r\nEVAL \"\(script)\" 0"), "+OK\r\n$-1\r\n")
        #expect(ask("XREADGROUP GROUP g c STREAMS s >").utf8.count > 3_000_000)
        limit(4)
        #expect((100_000...1_300_000).contains(ask("XREADGROUP GROUP g c STREAMS s 0").utf8.count))
        #expect(ask("XREADGROUP GROUP g c STREAMS s 29").contains("30-0"))
        expectEqualReplicas()
    }

    @Test func consumedRepliesDoNotCountAgainstTheLimit() {
        limit(16)
        expectEqual(ask("SETRANGE k 2000000 x"), ":2000001\r\n")
        for _ in 0..<6 { #expect(ask("GET k").hasPrefix("$2000001")) }
    }

    /// The second command is proposed before the leader has applied the first.
    @Test func entriesInFlightShareOneBudget() throws {
        limit(10)
        let clients = (0..<3).map { _ in cluster.connect(leader) }
        cluster.isDiskRunning = false
        for (number, client) in clients.enumerated() {
            cluster.send("SETRANGE k\(number) 3000000 x\r\n", client, leader)
            cluster.run(milliseconds: 2)
        }
        cluster.isDiskRunning = true
        cluster.run(milliseconds: 20)
        expectEqual(clients.map { cluster.take($0, leader).prefix(4) }, [":300", "-OOM", "-OOM"])
    }

    @Test(arguments: [
        "redis.call('RPUSH', 'k', long)", "redis.call('PUBLISH', 'c', long)", "t[#t + 1] = long .. #t",
        "redis.call('APPEND', 'k', long)", "t.n = (t.n or 0) + 1 redis.call('SET', 's', long) redis.call('COPY', 's', t.n)",
        "t.n = (t.n or 0) + 1 if t.n == 1 then redis.call('RPUSH', 'l', long) end redis.call('SORT', 'l', 'ALPHA', 'STORE', t.n)",
    ])
    func aRunawayScriptStops(body: String) throws {
        limit(16)
        let reply = cluster.ask(
            "EVAL \"local long, t = string.rep('x', 50000), {} while true do \(body) end\" 0", follower, milliseconds: 200)
        #expect(reply.hasPrefix("-OOM"))
        #expect(try state().dataBytes < 12 << 20)
        expectEqualReplicas()
    }

    @Test func anOversizedReplyFailsOnlyItsOwnCommand() {
        limit(8)
        expectEqual(ask("SETRANGE k 500000 x\r\nSADD s member"), ":500001\r\n:1\r\n")
        let many = String(repeating: " k", count: 20)
        for command in [
            "MGET" + many, "SRANDMEMBER s -400000", "KV.ONCE id MGET" + many,
            "EVAL \"return redis.call('MGET', unpack(KEYS))\" 20" + many,
            "EVAL_RO \"local v = redis.call('GET', 'k') return {{v, v, v, v, v, v, v, v, v, v}}\" 0",
        ] {
            let reply = ask("PING\r\n\(command)\r\nPING")
            #expect(reply.hasPrefix("+PONG\r\n-OOM the reply is larger") && reply.hasSuffix("\r\n+PONG\r\n"), "\(command)")
        }
        #expect(ask("MULTI\r\nMGET\(many)\r\nEXEC").hasSuffix("read the data in smaller parts\r\n"))
        #expect(
            ask("MULTI\r\nINCR n\r\nMGET\(many)\r\nEXEC").hasSuffix("nothing was executed. Take the data in smaller parts\r\n"))
        #expect(ask("GET k").utf8.count > 500_000)
        expectEqualReplicas()
    }

    @Test func aCommandTooLargeToReplicateIsRefused() {
        limit(8)
        let reply = ask("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$3000000\r\n" + String(repeating: "x", count: 3_000_000))
        #expect(reply.hasPrefix("-OOM the command has 2930 KiB"))
    }

    @Test func limitsSurviveARestartAndAnIdleClusterWritesNothing() throws {
        fill("k", 20)
        expectEqual(ask("CONFIG SET maxmemory \(try state().keyBytes - 10_000) maxmemory-policy volatile-lfu"), "+OK\r\n")
        limit(100)
        let applied = try state().appliedIndex
        limit(100)
        try expectEqual(state().appliedIndex, applied)
        expectEqual(cluster.ask("SAVE", follower, milliseconds: 200), "+OK\r\n")
        cluster.crash(Int(follower.id.rawValue) - 1)
        try cluster.start(follower)
        cluster.run(milliseconds: 600)
        #expect(ask("CONFIG GET maxmemory-policy").contains("volatile-lfu") && ask("SET k 1") == Self.overMaxmemory)
        expectEqualReplicas()
    }
}

@Suite struct MemoryGaugeTests {
    private func available(_ gauge: inout MemoryGauge, resident: Int, data: Int, nodes: Int = 1) -> Int {
        var sample = MemorySample()
        (sample.residentBytes, sample.sharedFreeBytes) = (resident, 1000 - resident)
        gauge.take(sample, data: data, buffers: 0, nodesInPool: nodes)
        return gauge.report.availableBytes(data: data)
    }

    @Test func freedMemoryIsAvailableThoughTheProcessDoesNotShrink() {
        var gauge = MemoryGauge()
        expectEqual(available(&gauge, resident: 800, data: 700), 0)
        expectEqual(available(&gauge, resident: 800, data: 200), 250)
        expectEqual(available(&gauge, resident: 800, data: 300), 200)
        expectEqual(available(&gauge, resident: 350, data: 300), 450)
        #expect(available(&gauge, resident: 1200, data: 0) > 0, "an empty node accepts writes, however large it has grown")
    }

    /// Small values were deleted, and the larger ones that replace them don't fit into their gaps.
    @Test(arguments: [600, 800]) func gapsThatAreNotReusedStopWritesWithinTheLimit(filled: Int) {
        var gauge = MemoryGauge()
        var (resident, data) = (filled, filled)
        _ = available(&gauge, resident: resident, data: data)
        data /= 10
        for _ in 0..<100 {
            _ = available(&gauge, resident: resident, data: data)
            let growth = max(0, gauge.report.growthBytes(data: data))
            (resident, data) = (resident + growth, data + growth)
        }
        #expect(resident > filled && resident <= 900)
        data /= 2
        _ = available(&gauge, resident: resident, data: data)
        #expect(gauge.report.growthBytes(data: data) > 0, "writes resume after a delete")
    }

    @Test func nodesOnOneMachineSplitItsMemory() {
        var gauge = MemoryGauge()
        expectEqual(available(&gauge, resident: 100, data: 100, nodes: 3), 220)
    }
}
