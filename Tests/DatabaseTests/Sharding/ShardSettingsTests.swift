import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct ShardSettingsTests {
    private let first: ShardDriver = ShardDriver(0)
    private let other: ShardDriver = ShardDriver(1)
    private let library: [[UInt8]] =
        [[InternalCommand.changeSetting.rawValue]] + LogDriver.words("function load")
        + [Array("#!lua name=lib\nredis.register_function('f', function() return 7 end)".utf8)]

    @Test func shardsEndWithTheSameSettings() throws {
        // The shards' counts of changes differ, so user ids can't come from those.
        for _ in 0..<5 { other.run("incr c") }
        expectEqual(first.changeSetting("acl setuser one on nopass"), ":1|+OK")
        expectEqual(first.changeSetting("acl setuser two"), ":2|+OK")
        expectEqual(first.changeSetting("acl deluser two"), ":3|:1")
        try first.reload()
        expectEqual(first.changeSetting("acl setuser three"), ":4|+OK")
        #expect(first.changeSetting("acl setuser four bad-rule").hasPrefix(":5|-ERR"))
        expectEqual(first.changeSetting("kv.set-parameter maxmemory-policy allkeys-lru"), ":6|+OK")
        expectEqual(first.send(.internalCommand, library, from: nil, connection: 1), ":7|$3|lib")
        other.receiveAll(from: first)
        for shard in [first, other] {
            expectEqual(shard.machine.users.all.map { "\($0.name.text) \($0.id)" }, ["default 0", "one 1", "three 3"])
            expectEqual(shard.state.record.settingsVersion, 7)
            expectEqual(shard.execution.memory.policy, .allKeysLRU)
            expectEqual(shard.run("fcall f 0"), ":7")
        }
        expectEqual(first.state.record.slots.shards.map { first.state.outboxes[$0].last }, [0, 7, 7])
        expectEqual(other.state.outboxes.messageCount, 0)
    }

    @Test func replacedUsersGetNewIDsInEveryShard() {
        first.changeSetting("acl setuser one")
        let words: [[UInt8]] = [[InternalCommand.changeSetting.rawValue], [InternalCommand.usersLoaded.rawValue]]
        expectEqual(first.send(.internalCommand, words + [Array("user one on\n".utf8)], from: nil, connection: 1), ":2|+OK")
        other.receiveAll(from: first)
        for shard in [first, other] { expectEqual(shard.machine.users.all.map(\.id), [0, 2]) }
    }

    @Test func onlyShardZeroChecksPermissions() {
        first.changeSetting("acl setuser admin on +@all")
        first.changeSetting("acl setuser default -@all")
        #expect(first.changeSetting("acl setuser intruder").hasPrefix(":0|-NOPERM"))
        first.user = 1
        expectEqual(first.changeSetting("acl setuser one"), ":3|+OK")
        // Messages run as `default`, which may no longer run anything.
        other.receiveAll(from: first)
        expectEqual(other.machine.users.all.map(\.name.text), ["admin", "default", "one"])
    }

    @Test func onlyShardZeroChecksMemory() {
        other.execution.budget.maxmemoryCeiling = -1
        #expect(other.run("set c 1").hasPrefix("-OOM"))
        expectEqual(first.send(.internalCommand, library, from: nil, connection: 1), ":1|$3|lib")
        first.changeSetting("script load return(1)")
        other.receiveAll(from: first)
        #expect(other.run("function list").contains("lib"))
        #expect(other.execution.isScriptLoaded(SHA1.hash(ByteView("return(1)"))))
        first.execution.budget.maxmemoryCeiling = -1
        #expect(first.send(.internalCommand, library, from: nil, connection: 1).hasPrefix(":0|-OOM"))
        expectEqual(first.state.outboxes[other.id].last, 2)
    }

    @Test func scriptThatIsLoadedAgainIsNotPassedOn() {
        let reply: String = first.changeSetting("script load return(1)")
        expectEqual(first.changeSetting("script load return(1)"), reply)
        // EVAL caches a script only in this shard.
        first.run("eval return(2) 0")
        #expect(first.changeSetting("script load return(2)").hasPrefix(":2|$40"))
        expectEqual(first.state.outboxes[other.id].last, 2)
    }

    @Test func transactionInShardZeroPassesItsSettingsOnFromVersion6() {
        let block: [[UInt8]] = LogDriver.transaction(
            ["set b 1", "acl setuser one", "script load return(1)"], watches: false, once: "")
        let old: ShardDriver = ShardDriver(0)
        old.send(.transaction, block, from: nil, connection: 1)
        expectEqual(old.state.outboxes.messageCount, 0)
        first.tell(.clusterVersion, UInt64(ClusterVersion.sixth.rawValue))
        #expect(first.send(.transaction, block, from: nil, connection: 1).hasPrefix("*3|+OK|+OK|$40"))
        other.receiveAll(from: first)
        for shard in [first, other] {
            expectEqual(shard.machine.users.all.map(\.name.text), ["default", "one"])
            expectEqual(shard.state.record.settingsVersion, 2)
            #expect(shard.execution.isScriptLoaded(SHA1.hash(ByteView("return(1)"))))
        }
    }

    @Test func shardRefusesToPopulateOtherShardsKeys() {
        first.tell(.clusterVersion, UInt64(ClusterVersion.sixth.rawValue))
        #expect(first.run("debug populate 10").hasPrefix("-ERR this command needs one shard that has all keys"))
        expectEqual(first.machine.keyCount(0), 0)
    }

    @Test func otherCommandsAndOtherSendersChangeNothing() {
        for command in ["set b 1", "flushall", "acl", "script load", "nonsense"] {
            expectEqual(first.changeSetting(command), ":0|-ERR this command is not a setting of the cluster")
        }
        for node in [NodeID(1), NodeID(10_001), ShardID(2).sender] { other.changeSetting("acl setuser one", from: node) }
        for shard in [first, other] {
            #expect(shard.state.record.settingsVersion == 0 && shard.machine.users.count == 1 && shard.machine.keyCount(0) == 0)
        }
    }
}
