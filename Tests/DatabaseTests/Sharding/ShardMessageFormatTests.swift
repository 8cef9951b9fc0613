import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The bytes that a shard sends and stores for transactions and moves. The key `b` belongs to shard 0, and `a` to shard 2.
@Suite struct ShardMessageFormatTests {
    private let cluster: ThreeShards = ThreeShards()
    private let map: Wire = Wire().byte(3, 3, 0, 0, 0, 0, 0x56, 0x15, 1, 0, 0xAB, 0x2A, 2, 0)
    private var time: UInt64 { UInt64(cluster[0].now.microseconds) }
    /// Node 1, its incarnation and its connection 1.
    private let client: Wire = Wire().u32(0x0100_0000).bigEndian(1).bigEndian(1)

    /// The request for `DEL b a`, of the client's connection 1.
    private var request: [[UInt8]] { [[198], Wire().byte(0).u64(1).byte(0).raw(map).bytes] + LogDriver.words("DEL b a") }
    private var share: Wire { client.u32(0).u64(0).byte(0, 1).words("DEL a") }

    @discardableResult private func submit(_ words: [[UInt8]], to shard: Int = 0) -> String {
        cluster[shard].send(.internalCommand, words, from: NodeID(1), connection: 1)
    }

    private func lastMessage(from sender: Int, to receiver: Int) -> [[UInt8]] {
        let (shard, arguments) = (cluster[sender], Arguments())
        var reader = ByteReader(shard.execution.message(shard.state.outboxes[ShardID(receiver)].last, to: ShardID(receiver)))
        _ = CommandBatch.item(&reader, end: reader.view.count, arguments: arguments)
        return (0..<arguments.count).map { arguments[$0].array }
    }

    /// Delivers the last message with another payload.
    private func deliver(from sender: Int, to receiver: Int, payload: Wire) -> String {
        let words: [[UInt8]] = lastMessage(from: sender, to: receiver).dropLast() + [payload.bytes]
        return cluster[receiver].send(.internalCommand, words, from: ShardID(sender).sender, connection: 0)
    }

    private func stored(_ kind: UInt8, _ name: Wire, in shard: Int) -> [UInt8]? {
        SystemKeyKind(rawValue: kind).flatMap { kind in
            name.bytes.withView { cluster[shard].execution.systemValue(kind, $0)?.array }
        }
    }

    @Test func codesOfMessagesAndSystemKeys() {
        let steps: [TransactionMessage.Kind] = [
            .lock, .tryLock, .commit, .release, .locked, .busy, .lostWatch, .refused, .done, .doneWithoutReplies, .moved, .part,
            .refusedForNow,
        ]
        let messages: [ShardMessage.Kind] = [
            .begin, .keys, .seal, .take, .abort, .ready, .failed, .slots, .requeue, .left, .added, .removed, .setting, .joined,
            .edits,
        ]
        let keys: [SystemKeyKind] = [
            .shard, .outbox, .parkedCommand, .share, .transaction, .skippedKey, .slotMove, .changedKey, .bouncedClient,
        ]
        let commands: [InternalCommand] = [
            .shardCreated, .shardMembers, .messagesAcknowledged, .feedReceived, .changeSetting, .publishRelayed,
            .transactionRequested, .transactionMessage, .shardRequest, .shardMessage, .moveStep, .clientResumed,
        ]
        expectEqual(steps.map(\.rawValue), Array(1...13))
        expectEqual(messages.map(\.rawValue), Array(1...15))
        expectEqual(keys.map(\.rawValue), Array(21...29))
        expectEqual(commands.map(\.rawValue), Array(192...203))
    }

    @Test func messagesOfATransaction() {
        let id: [UInt8] = Wire().u64(cluster[0].execution.changes + 1).bytes
        submit(request)
        let messages: [(from: Int, to: Int, kind: UInt8, payload: Wire)] = [
            (0, 2, 1, share), (2, 0, 5, Wire().byte(0)), (0, 2, 3, Wire()), (2, 0, 9, Wire().text(":0\r\n")),
        ]
        for (from, to, kind, payload) in messages {
            expectEqual(lastMessage(from: from, to: to), [[199], [kind], id, payload.bytes])
            cluster.deliver(from: from, to: to)
        }
        expectEqual(cluster.takeReplies(), [":0|:0"])
    }

    @Test func voteCarriesValuesAndCommitCarriesChanges() {
        cluster.run("set a 5 pxat \(1 << 43)")
        cluster.start("eval redis.call('del','a') 2 b a")
        cluster.deliver(from: 0, to: 2)
        expectEqual(lastMessage(from: 2, to: 0)[3], Wire().byte(0, 0).text("a").byte(0xA8).u64(1 << 43, 5).bytes)
        cluster.deliver(from: 2, to: 0)
        // The shard's data shrinks by the 20 bytes of its vote's key.
        expectEqual(lastMessage(from: 0, to: 2)[3], Wire().u64(0 &- 20).byte(0).text("a").byte(0).bytes)
    }

    @Test func systemKeysOfAnOpenTransaction() {
        let (id, sequence): (UInt64, UInt64) = (cluster[0].execution.changes + 1, cluster[2].execution.changes + 1)
        let tag: UInt64 = hash(ByteView("a"), seed: cluster[2].machine.seed)
        submit(request)
        cluster.deliver(from: 0, to: 2)
        let place: UInt64 = cluster[2].execution.changes + 1
        cluster[2].run("GET a", from: NodeID(1))
        let item: Wire = request.reduce(request.reduce(Wire().byte(0x50, 1, 5)) { $0.number(UInt64($1.count)) }) { $0.raw($1) }
        expectEqual(stored(25, Wire().bigEndian(id).byte(255), in: 0), client.u64(2, 0, 0).raw(item).bytes)
        expectEqual(stored(25, Wire().bigEndian(id).byte(254), in: 0), Wire().u64(time).byte(0, 3, 1).bytes)
        expectEqual(
            stored(24, Wire().byte(0).bigEndian(id), in: 2), Wire().u64(sequence, time).byte(1, 0, 1).u64(tag).raw(share).bytes)
        expectEqual(
            stored(23, Wire().bigEndian(place), in: 2),
            client.u64(1, time).byte(0, 0, 1).u64(tag).byte(0, 1, 2, 3, 1).raw("GETa").bytes)
    }

    @Test func homeRefusesAnUnreadableOrMisdirectedRequest() {
        let header: Wire = Wire(bytes: request[1])
        let headers: [Wire] = header.truncations + [header.byte(0), Wire().byte(4).raw(Array(header.bytes.dropFirst()))]
        let requests: [[[UInt8]]] = headers.map { [[198], $0.bytes] + request[2...] } + [[[198]], [[198], header.bytes]]
        let replies: Set<String> = Set(requests.map { submit($0) })
        expectEqual(replies, ["-ERR the transaction can't be read, nothing of it was executed"])
        expectEqual([cluster[2].send(.internalCommand, request, from: nil, connection: 1)], Array(replies))
        #expect(cluster.isIdle)
    }

    @Test func unreadableShareVoteOrRepliesGiveTheClientAnError() {
        submit(request)
        _ = deliver(from: 0, to: 2, payload: share.dropLast())
        expectEqual(cluster.settle(), ["-ERR shard 2 can't read the transaction"])
        cluster.start("copy b a")
        cluster.deliver(from: 0, to: 2)
        expectEqual(
            deliver(from: 2, to: 0, payload: Wire().byte(0, 16).text("a").byte(0)),
            "-ERR the values from shard 2 can't be read; the command was not executed")
        cluster.settle()
        for replies in [Wire(), Wire().text(":0"), Wire().text(":0\r\n:0\r\n")] {
            submit(request)
            for (from, to) in [(0, 2), (2, 0), (0, 2)] { cluster.deliver(from: from, to: to) }
            expectLines([deliver(from: 2, to: 0, payload: replies)], ":0|-OOM the replies…")
        }
        #expect(cluster.isIdle)
    }

    @Test func messagesAndRecordOfAMove() {
        let (source, slots) = (cluster[0], Wire().byte(1, 0xE4, 0x0C, 0xE5, 0x0C))
        source.run("set b v")
        let id: UInt64 = source.execution.changes + 1
        func message(_ kind: UInt8, _ payload: Wire) -> [[UInt8]] { [[201], [kind], Wire().u64(id).bytes, payload.bytes] }
        submit([[200], [4], Wire().number(2, 7, 10).raw(slots).bytes])
        expectEqual(lastMessage(from: 0, to: 2), message(1, slots.raw(map)))
        source.tell(.moveStep, id, 999, 1)
        expectEqual(lastMessage(from: 0, to: 2), message(2, Wire().byte(0).text("b").byte(0x80).text("v")))
        source.tell(.moveStep, id, 999, 999)
        expectEqual(lastMessage(from: 0, to: 2), message(3, Wire()))
        // The phase, role, peer, database and passes precede the numbers.
        let record: Wire = Wire().byte(4, 1, 2, 17, 0).u64(id, 0, time, 0, 3, 7, 10, 1, 6, 1).raw(slots).text("")
        expectEqual(stored(27, Wire(), in: 0), record.bytes)
        cluster[2].receiveAll(from: source)
        expectEqual(lastMessage(from: 2, to: 0), message(6, Wire().u64(time)))
        cluster.deliver(from: 2, to: 0)
        expectEqual(lastMessage(from: 0, to: 2), message(4, Wire().u64(time, 1)))
    }
}
