import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Scripting
@testable import TestSupport

/// In-progress client operations are stored as system keys and survive a reload. Corrupt ones are detected before use.
@Suite struct SystemKeyTests {
    private static let words = [
        "blpop q 0", "brpop q r 1", "rpush q a b c", "lpush r x", "xreadgroup group g c block 0 streams x >", "xadd x * f v",
        "del x",
        "set w 1", "flushall", "swapdb 0 1", "publish c more", "spublish s more", "subscribe c d", "unsubscribe", "psubscribe c*",
        "kv.subscribe c from 0", "kv.once id incr n", "kv.once id2 blpop q 1", "kv.once id3 hello", "watch w v", "unwatch",
        "exec",
        "eval return{1,{2}} 0", "evalsha 5f 0", "script flush", "function list", "function flush", "fcall f 0", "pubsub channels",
        "kv.set-parameter pubsub-history-messages 1", "kv.set-parameter pubsub-history-messages 0", "client unblock 3",
        "zadd z 1 a", "bzpopmin z 0",
    ]

    /// A state with system keys of every kind that it can have.
    ///
    /// - Parameter shard: its number among three shards; nil for an unsharded cluster.
    private static func clients(shard: UInt64?) throws -> LogDriver {
        let clients = LogDriver(version: shard == nil ? .third : .first)
        if let shard {
            clients.tell(.shardCreated, shard, 3, 77, 0)
            for other: UInt64 in 0..<3 where other != shard { report(shard: other, index: 5, clients) }
            for number in 0..<3 { changeSetting("acl setuser u\(number)", clients) }
        }
        let name: (UInt64) -> [[UInt8]] = { client in
            [withUnsafeBytes(of: client.littleEndian) { [UInt8]($0) }, Array((client == 10 ? "other" : "name").utf8)]
        }
        clients.run("blpop q r 0", client: 1)
        clients.run("kv.once waits brpop q 5", client: 2)
        clients.run("xgroup create x g 0 mkstream", client: 3)
        clients.run("xreadgroup group g c block 0 streams x >", client: 3)
        clients.run("blpop mine 0", client: 101)
        clients.run("rpush mine a b", client: 4)
        clients.run("rpush left 1 2", client: 4)
        clients.run("blmove left right left right 0", client: 5)
        clients.run("zadd set 1 a", client: 5)
        clients.run("bzpopmax set 0", client: 6)
        clients.run("watch w v", client: 7)
        clients.run("watch w", client: 8)
        clients.run("set w 2", client: 8)
        for (node, client) in [(UInt64(1), UInt64(9)), (1, 10), (2, 102)] {
            clients.tell(.subscriberNamed, node: node, words: name(client))
            clients.run("subscribe c d", client: client)
        }
        clients.run("psubscribe c*", client: 11)
        clients.run("ssubscribe s", client: 12)
        for number in 0..<5 { clients.run("publish c \(number)", client: 4) }
        clients.run("spublish s 1", client: 4)
        clients.tell(.clientDisconnected, node: 1, 9, 30)
        clients.tell(.clientDisconnected, node: 1, 10, 30)
        clients.tell(.contactLost, 2, 1, 30)
        clients.run("kv.once id incr n", client: 4)
        clients.version = .three
        clients.run("kv.once id3 hgetall none", client: 4)
        clients.run("eval return{1,{2}} 0", client: 4)
        clients.run("script load return(1)", client: 4)
        clients.run("kv.set-parameter volatile-channels fast* sentinel-master-names orders", client: 4)
        clients.run("acl setuser app on nopass ~a* +@read (+set %W~b*)", client: 4)
        clients.tell(.clusterVersion, 4)
        clients.run("kv.once id4 incr n", client: 4)
        clients.reportAbsent(2, through: 1)
        if let shard { clients.tell(.messagesAcknowledged, shard == 0 ? 1 : 0, 2) }
        return clients
    }

    private static func report(shard: UInt64, index: UInt64, _ clients: LogDriver) {
        let members: Wire = Wire().byte(UInt8(shard)).u64(100 + shard, index).u32(UInt32(shard) * 10_000 + 1).text("host:7000")
        clients.tell(.shardMembers, words: [members.bytes])
    }

    /// Only the id of shard 0's messages may change a setting in every shard.
    private static func changeSetting(_ command: String, _ clients: LogDriver) {
        clients.tell(.changeSetting, node: UInt64(ShardID.first.sender.rawValue), words: LogDriver.words(command))
    }

    /// Uses the shard's record, directory and outboxes as a node does.
    private static func exercise(_ shard: ShardState, _ clients: LogDriver) {
        changeSetting("acl setuser new", clients)
        for other in shard.record.slots.shards {
            report(shard: UInt64(other.rawValue), index: 6, clients)
            let box: Outboxes.Box = shard.outboxes[other]
            for number in box.acknowledged..<box.last {
                #expect(!clients.machine.execution.message(number + 1, to: other).isEmpty)
            }
            clients.tell(.messagesAcknowledged, UInt64(other.rawValue), box.last)
            expectEqual(shard.outboxes[other].byteCount, 0)
        }
        expectEqual(shard.outboxes.messageCount, 0)
        // A changed byte can give a valid record of a shard that is no member.
        expectEqual(shard.knowsAllShards, shard.record.status != .candidate && shard.record.status != .left)
        let ids: [UInt64] = clients.machine.users.all.map(\.id)
        expectEqual(Set(ids).count, ids.count)
    }

    @Test func everyKindHasItsTable() {
        for kind in SystemKeyKind.allCases { expectEqual(SystemTables.all.count { $0.kind == kind }, 1, "\(kind)") }
    }

    @Test(.long, arguments: [nil, 0, 1] as [UInt64?]) func corruptSystemKeysAreDetectedOrHarmless(shard: UInt64?) throws {
        let clients = try SystemKeyTests.clients(shard: shard)
        let execution = clients.machine.execution
        execution.storeLibrary(
            Array("lib".utf8), ByteView("#!lua name=lib\nredis.register_function('f', function() return 1 end)"))
        execution.setImportState(execution.importState)
        clients.tell(.clusterVersion, 6)
        clients.tell(.replyAllowance, 1 << 20)
        UserResetMark.used.bytes.withView { execution.setSystemKey(.userReset, execution.sequenceKey(1), $0) }
        execution.indexes.placement.change.proposed = PlacementRules(texts: ["a*=t"])
        execution.indexes.placement.commit(execution)
        execution.indexes.placement.save(execution)
        // A shard starts at cluster version 5, so it has no KV.ONCE replies in the older format.
        var absent: [SystemKeyKind] = shard == nil ? [.shard, .outbox] : [.onceReply]
        // Only a backup schedule writes it. `BackupRecordTests` corrupts it.
        absent.append(.backup)
        // These need cluster version 7 or 8. `SystemKeyFormatTests` corrupts them.
        absent += [.searchIndex]
        absent += [.onceIDPage, .onceLoss, .onceLoan, .changeRule, .changeQueue]
        // These exist only while several shards work together. The tests of transactions and moves corrupt them.
        absent += [
            .parkedCommand, .share, .transaction, .skippedKey, .slotMove, .changedKey, .bouncedClient, .largeKey, .arrivingKey,
            .messagePart, .shardRepair, .outgoingValue, .stagedValue,
        ]
        // It exists only until a node has confirmed its replies.
        absent.append(.unconfirmedReplies)
        // It needs cluster version 7. `SubscriberCountTests` corrupts it.
        absent.append(.subscriberCount)
        // It needs cluster version 7. `StrayKeyTests` corrupts it.
        absent.append(.strayKeys)
        // It needs cluster version 7. `StreamClaimTests` corrupts it.
        absent.append(.claimTimer)
        // It needs cluster version 9. `SystemKeyFormatTests` corrupts it.
        absent.append(.clientOrder)
        for kind in SystemKeyKind.allCases {
            var count = 0
            execution.forEachSystemKey(kind) { _, _, _ in count += 1 }
            expectEqual(count == 0, absent.contains(kind), "the state has \(count) system keys of kind \(kind)")
        }
        let bytes = try EncodedState.bytes(of: clients.machine)
        var random = RandomGenerator(seed: 1)
        var loads = 0
        for _ in 0..<4_000 {
            let loader = StateLoader(checksDigest: false)
            let mutated = StateMutation.mutated(bytes, &random)
            guard mutated.withView({ try? loader.load($0) }) != nil, let machine = try? loader.finish() else { continue }
            loads += 1
            let clients = LogDriver(machine)
            machine.configure(clients.settings)
            for _ in 0..<12 {
                let client = UInt64(1 + random.index(below: 12) + (random.chance(1, in: 4) ? 100 : 0))
                // The changed byte may be in the node's incarnation.
                let owner = NodeID(client > 99 ? 2 : 1)
                let reference = ClientReference(
                    owner: owner, incarnation: Incarnation(clients.incarnation(of: owner)), connection: client)
                if clients.machine.isWaiting(reference) {
                    clients.disconnect(client)
                } else {
                    clients.run(SystemKeyTests.words[random.index(below: SystemKeyTests.words.count)], client: client)
                }
                if random.chance(1, in: 8) { clients.advance(milliseconds: 2_000) }
            }
            if let shard = machine.shard { SystemKeyTests.exercise(shard, clients) }
            for keyspace in clients.machine.execution.keyspaces { keyspace.checkInvariants() }
        }
        #expect(loads > 100)
    }
}
