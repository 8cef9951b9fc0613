import Database
import Node
import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// What a node remembers for `kvctl shard check`.
@Suite struct WorkloadTests {
    private let console: Console

    init() throws { console = try Console() }

    /// The kind, command, keys and prefixes of each group that the commands add.
    private func groups(after commands: String...) -> [String] {
        console.expect("KV.SHARD WORKLOAD RESET => +OK")
        for command in commands { console.ask(command) }
        return console.node.machine.internals.local.workload.all.map { entry in
            let group: KeyGroup = entry.group
            let names: [String] = (group.keys + group.prefixes.map { $0 + [0x2A] }).map { String(decoding: $0, as: UTF8.self) }
            return ([group.kind.rawValue, group.command] + names + (group.publishes ? ["publishes"] : [])).joined(separator: " ")
        }
    }

    @Test func commandsAreRememberedByHowTheyUseTheirKeys() {
        expectEqual(groups(after: "SET a 1", "GET a", "DEL a", "MGET {t}a {t}a", "OBJECT ENCODING a"), [])
        expectEqual(groups(after: "MGET page:1 page:2 page:3"), ["reads mget page:1 page:2"])
        expectEqual(groups(after: "MSET a 1 b 2"), ["writes mset a b"])
        expectEqual(groups(after: "RPOPLPUSH from to", "SMOVE s t m"), ["elements rpoplpush from to", "elements smove s t"])
        expectEqual(groups(after: "RENAME a c", "SUNION s t"), ["values rename a c", "values sunion s t"])
        expectEqual(groups(after: "SORT ids BY weight:* GET #"), ["pattern sort ids weight:*"])
        expectEqual(groups(after: "RPUSH q x", "KV.ONCE id BLPOP q r 0"), ["once blpop q r"])
    }

    @Test func transactionsOfIndependentKeysDifferFromOthers() {
        expectEqual(groups(after: "MULTI", "SET page:1 x", "SET page:2 x", "EXEC"), ["writes multi page:1 page:2"])
        expectEqual(groups(after: "MULTI", "ZADD index 1 x", "HSET jobs x y", "EXEC"), ["transaction multi index jobs"])
        expectEqual(groups(after: "MULTI", "SET result:1 x", "PUBLISH result:1 x", "EXEC"), ["writes multi result:1 publishes"])
        expectEqual(groups(after: "MULTI", "INCR n", "EXPIRE n 9", "EXEC"), [])
        expectEqual(groups(after: "MULTI", #"EVAL "return 1" 0"#, "EXEC"), ["wrapped-keyless multi"])
    }

    @Test func scriptsAreRememberedByWhatTheyDoNotDeclare() {
        expectEqual(groups(after: #"EVAL "return redis.call('INCR', KEYS[1])" 1 n"#), [])
        expectEqual(groups(after: #"EVAL "return redis.call('DEL', KEYS[1], KEYS[2])" 2 a b"#), ["script eval a b"])
        expectEqual(groups(after: #"EVAL "return redis.call('GET', KEYS[1] .. ':x')" 1 a"#), ["undeclared get a a:x"])
        expectEqual(groups(after: #"EVAL "return redis.call('TTL', '{b}x')" 2 a b"#).last, "undeclared ttl b {b}x")
        expectEqual(
            groups(after: #"EVAL "redis.call('GET', 'a') redis.call('DEL', 'b')" 0"#), ["keyless get a", "keyless del a b"])
        expectEqual(groups(after: #"EVAL "return redis.call('KEYS', 'a:?*')" 1 a"#), ["pattern keys a a:*"])
        expectEqual(groups(after: #"EVAL "return redis.call('SCAN', 0)" 0"#), ["pattern scan *"])
        expectEqual(groups(after: #"EVAL "return redis.call('DBSIZE')" 0"#), ["keyspace dbsize"])
    }

    @Test func stemsLeaveOutWhatVariesBetweenTheCallsOfAScript() {
        let (queue, profile) = (#"EVAL "return 1" 2 "#, #"EVAL "return 2" 2 "#)
        _ = groups(
            after: queue + "shop:jobs:mail:id shop:jobs:mail:7", profile + "shop:user:ada:a shop:user:ada:b",
            profile + "shop:user:bob:a shop:user:bob:b")
        let stems = console.node.machine.internals.local.workload.all.flatMap(\.group.stems.patterns)
        expectEqual(stems.map { String(decoding: $0, as: UTF8.self) }.sorted(), ["shop:jobs:mail:*", "shop:user:*"])
    }

    @Test func aFloodOfNamesDoesNotDisplaceAFailingScript() {
        console.ask(#"EVAL "return redis.call('GET', 'other')" 1 a"#)
        for number in 0..<Workload.groupsMax + 100 {
            let name: String = String(String(number).utf8.map { Character(UnicodeScalar($0 + 55)) })
            console.ask("MGET \(name)\(name)\(name)\(name) z")
            if number % 16 == 0 { console.wait(1100) }
        }
        let all: [Workload.Entry] = console.node.machine.internals.local.workload.all
        #expect(all.count > Workload.groupsMax / 2 && all.count <= Workload.groupsMax)
        expectEqual(all.first?.group.kind, .undeclared)
    }

    @Test func readsThatFollowAnUnansweredWriteAreCounted() {
        console.expect(
            """
            SET a 1 => +OK
            GET a\r\nGET a => 1 1
            KV.SHARD WORKLOAD => [… mixed-reads :0 …]
            SET a 2\r\nGET a\r\nGET a => +OK 2 2
            KV.SHARD WORKLOAD => [… mixed-reads :2 …]
            """)
    }

    @Test func theNodeReportsItsWorkloadAndPrefixes() {
        console.expect(
            """
            MSET lock 1 queue:{lock} 2 queue:7 3 => +OK
            KV.SHARD WORKLOAD => [node :1 … transactions :0 scripts :0 dropped :0 log-readers :0 exports :0 \
            groups [[writes mset :1 :0 :0 [] [lock queue:{lock} queue:7] [] [lock queue:*]]]]
            KV.SHARD WORKLOAD OTHER => -ERR syntax error
            KV.SHARD PREFIXES 0 => [:0 [[lock :1 :… :… :1 ''] [queue:* :2 :… :… :1 queue:{lock}]]]
            KV.SHARD PREFIXES x => -ERR invalid cursor
            """)
    }
}
