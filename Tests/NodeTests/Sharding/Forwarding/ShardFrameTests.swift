import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Frames that a node of another shard would never send. Machine 0 is the only node of shard 0, and machine 1 that of shard 1.
@Suite struct ShardFrameTests {
    private typealias Frame = (type: PeerFrameType, payload: [UInt8])

    private static func bytes(_ body: (ByteBuffer) -> Void) -> [UInt8] {
        let buffer: ByteBuffer = ByteBuffer()
        body(buffer)
        return withExtendedLifetime(buffer) { buffer.view.array }
    }

    private static func number(_ value: UInt64) -> [UInt8] { bytes { $0.append(integer: value) } }

    private static func item(_ kind: CommandBatch.ItemKind, connection: UInt64 = 1, _ words: [[UInt8]]) -> [UInt8] {
        let arguments: Arguments = Arguments()
        arguments.replace(with: words)
        return bytes { CommandBatch.appendItem(kind, database: 0, connection: connection, arguments: arguments, to: $0) }
    }

    private static func words(_ text: String) -> [[UInt8]] { text.split(separator: " ").map { Array($0.utf8) } }

    private static func record(_ kind: FeedRecord.Kind, _ subject: UInt64, _ detail: UInt64 = 0, _ body: [UInt8] = []) -> [UInt8]
    {
        bytes {
            FeedRecord.begin(kind, subject, detail, in: $0)
            $0.append(body)
            FeedRecord.end(0, in: $0)
        }
    }

    /// Builds frames that machine 1 could send to machine 0 in their current state.
    private struct Sender {
        let cluster: MiniCluster
        var receiver: MiniCluster.Machine { cluster.machines[0] }
        var session: ShardSession { receiver.sharding.endpoints.sessions[0] }
        var remote: RemoteNode? { receiver.sharding.links[NodeID(10_001)] }
        var term: Term { receiver.sharding.directory.role.term }

        func feed(_ records: [UInt8], applied: UInt64 = 0, edit: (inout FeedHeader) -> Void = { _ in }) -> Frame {
            var header: FeedHeader = FeedHeader(
                attachID: session.attachment?.id ?? 0, through: .zero, appliedNumber: applied, appliedMessages: 0)
            edit(&header)
            return (.guestFeed, bytes(header.encode) + records)
        }

        func proposals(_ item: [UInt8], owner: NodeID = NodeID(10_001)) -> Frame {
            let last = receiver.node?.components.replication.replica.machine.lastApplied(of: owner)
            let header: [UInt8] = bytes {
                CommandBatch.appendBatchHeader(
                    owner: owner, incarnation: last?.incarnation ?? Incarnation(1), first: (last?.number ?? 0) + 1, count: 1,
                    byteCount: item.count, to: $0)
            }
            return (.proposals, number(term.rawValue) + header + item)
        }

        var status: Frame { (.shardStatus, bytes((remote?.status ?? ShardStatus()).encode)) }

        /// Returns whether the link is still open afterwards.
        @discardableResult func send(_ frame: Frame) -> Bool {
            guard let link = remote?.link else { return false }
            let encoded: [UInt8] = bytes { output in
                frame.payload.withView { PeerFrame.encode(frame.type, payload: $0, into: output) }
            }
            encoded.withView { receiver.node?.handle(.peerBytes(link.id, $0), now: cluster.now, into: &receiver.effects) }
            return remote?.link === link
        }

        func connect(sending commands: String) -> ConnectionID {
            let client: ConnectionID = cluster.connect(receiver)
            cluster.send(commands + "\r\n", client, receiver)
            return client
        }
    }

    private static let ok: [UInt8] = Array("+OK\r\n".utf8)

    @Test func subscriberGetsNoReplyInPlaceOfOneLostInAGap() throws {
        let sender: Sender = Sender(cluster: try .serving(shards: 2))
        let client = sender.cluster.client(on: 0)
        #expect(client("HELLO 3", "SSUBSCRIBE a").hasSuffix("ssubscribe a :1"))
        sender.cluster.paused = [1]
        expectEqual(client("INCR a", "SET a 5"), "")
        let second: UInt64 = sender.session.writes[1].number
        sender.send(sender.feed(Self.record(.reply, second, 0, Self.ok), applied: second) { $0.followsGap = true })
        expectEqual(client(), "closed")
    }

    @Test func malformedFrameClosesTheLinkAndLosesNoCommand() throws {
        let sender: Sender = Sender(cluster: try .serving(shards: 2))
        let reply: () -> [UInt8] = { Self.record(.reply, sender.session.writes.first?.number ?? 0, 0, Self.ok) }
        let frames: [() -> Frame] = [
            { (.shardStatus, Array(sender.status.payload.prefix(56))) },
            { (.guestAttach, Self.number(1) + Self.number(1)) },
            { (.guestFeed, sender.feed([]).payload.dropLast()) },
            { sender.feed([], applied: 1_000) },
            { sender.feed(reply().dropLast()) },
            // The valid record before the malformed one must not be used either.
            { sender.feed(reply() + [9] + reply().dropFirst()) },
            { sender.feed(Self.record(.reply, 0)) },
            { sender.feed(Self.record(.blocked, 1_000)) },
            { sender.feed(Self.record(.message, 2, 0, Self.number(1) + Self.ok)) },
            { sender.feed(Self.record(.selected, 1, 16)) },
            { (.guestReads, Self.number(1) + Self.item(.command, Self.words("get b")).dropLast()) },
            { (.guestReads, Self.number(1) + Self.item(.internalCommand, [[19]])) },
            { (.guestReplies, Self.number(1) + [9, 0, 0, 0] + Self.ok) },
            { sender.proposals(Self.item(.command, Self.words("incr b")).dropLast()) },
            { sender.proposals(Self.item(.command, Self.words("incr b")), owner: NodeID(1)) },
            { sender.proposals(Self.item(.command, Self.words("incr b")), owner: ShardID.first.sender) },
            { (.scriptKill, [2]) },
            { (.settingsQuery, [1]) },
            { (.scriptKillOutcome, [0]) },
            { (.raft, []) },
            { (.hello, []) },
        ]
        for (index, frame) in frames.enumerated() {
            sender.cluster.paused = [1]
            let client: ConnectionID = sender.connect(sending: "INCR a")
            sender.cluster.run(milliseconds: 1)
            try #require(sender.remote?.link != nil)
            #expect(!sender.send(frame()), "frame \(index)")
            sender.cluster.paused = []
            for _ in 0..<300 where !sender.session.isIdle { sender.cluster.skip(milliseconds: 10) }
            expectEqual(sender.cluster.take(client, sender.receiver), ":\(index + 1)\r\n", "frame \(index)")
        }
        expectEqual(sender.cluster.call("GET b"), "$-1")
    }

    @Test(arguments: ["MSET a 1 b 2", "INCR a\r\nINCR a"]) func impossibleBlockingClosesTheClient(commands: String) throws {
        let sender: Sender = Sender(cluster: try .serving(shards: 2))
        sender.cluster.paused = [1]
        let client: ConnectionID = sender.connect(sending: commands)
        sender.cluster.run(milliseconds: 1)
        while let write = sender.session.writes.first {
            try #require(sender.send(sender.feed(Self.record(.blocked, write.number))))
        }
        sender.send(sender.feed(Self.record(.unblocked, client.rawValue, 0, Self.ok)))
        sender.cluster.run(milliseconds: 1)
        #expect(sender.receiver.closed == [client.rawValue] && sender.cluster.take(client, sender.receiver) == "")
        expectEqual(sender.receiver.node?.components.commands.replies.hasBlockedClients, false)
    }

    // MARK: fuzzing

    private func frame(_ sender: Sender, _ clients: [ConnectionID], _ random: inout RandomGenerator) -> Frame {
        func pick<Element>(_ list: [Element]) -> Element { list[random.index(below: list.count)] }
        func anyNumber() -> UInt64 { pick([0, 0, 1, 2, 15, 1 << 63, .max]) }
        let reply: [UInt8] = Array(pick(["+OK\r\n", ":1\r\n+OK\r\n", "-ERR\r\n", "*2\r\n$1\r\n0\r\n*0\r\n", "*9\r\n", ""]).utf8)
        let command: [[UInt8]] = Self.words(
            pick(["get b", "incr f", "eval return(1) 0", "pubsub numsub n", "multi", "get", "x"]))
        switch random.index(below: 14) {
        case 6: return (pick([.scriptKill, .scriptKill, .scriptKillOutcome]), pick([[0], [1], [2], [3] + reply]))
        case 0: return sender.status
        case 1:
            return (
                .guestAttach, Self.bytes(GuestAttach(id: anyNumber(), term: sender.term, position: LogIndex(anyNumber())).encode)
            )
        case 2: return (.guestReads, Self.number(anyNumber()) + Self.item(.command, connection: anyNumber(), command))
        case 3:
            return (.guestReplies, Self.number(sender.session.reads.first?.number ?? 0) + [UInt8(reply.count), 0, 0, 0] + reply)
        case 4: return sender.proposals(Self.item(pick([.command, .transaction]), connection: anyNumber(), command))
        case 5:
            let words: [[UInt8]] =
                [[pick([192, 193, 194, 195, 196, 197])]] + (0..<pick([1, 2])).map { _ in Self.number(anyNumber()) }
            let owner: NodeID = pick([NodeID(10_001), ShardID(1).sender])
            return sender.proposals(Self.item(.internalCommand, connection: 0, words), owner: owner)
        default:
            var (records, next): ([UInt8], UInt64) = ([], sender.session.writes.first?.number ?? 1)
            for _ in 0..<pick([1, 2, 3]) {
                let kind: FeedRecord.Kind = pick([
                    .reply, .blocked, .unblocked, .unblocked, .claimed, .message, .subscriptions, .selected,
                ])
                let client: UInt64 = pick(clients).rawValue
                switch kind {
                case .reply, .blocked:
                    records += Self.record(kind, next, anyNumber(), reply)
                    next += 1
                case .message: records += Self.record(kind, 1, 0, Self.number(client) + reply + Self.number(0))
                default: records += Self.record(kind, client, kind == .subscriptions ? anyNumber() : pick([0, 1]), reply)
                }
            }
            return sender.feed(records) { ($0.followsGap, $0.continues) = (random.chance(1, in: 20), random.chance(1, in: 10)) }
        }
    }

    /// A frame that is well-formed can still lie, so only the node's own bookkeeping and its own shard are checked.
    @Test(arguments: 1...3 as ClosedRange<UInt64>) func randomFramesDoNotCrashTheNode(seed: UInt64) throws {
        var random: RandomGenerator = RandomGenerator(seed: seed)
        let commands: [String] = [
            "INCR a\r\nINCR a", "BLPOP {a}q 0", "BLPOP {a}q 0\r\nINCR a", "GET a\r\nGET a", "SSUBSCRIBE a", "FLUSHDB", "DBSIZE",
            "SCAN 0", "KEYS *", "PUBSUB SHARDNUMSUB a", "MULTI\r\nSELECT 1\r\nINCR a\r\nEXEC", "WATCH a", "SCRIPT KILL",
        ]
        for _ in 0..<15 {
            let sender: Sender = Sender(cluster: try .serving(shards: 2))
            let components: NodeComponents = try #require(sender.receiver.node?.components)
            for _ in 0..<8 {
                sender.cluster.paused = [1]
                let clients: [ConnectionID] = (0..<3).map { _ in
                    sender.connect(sending: commands[random.index(below: commands.count)])
                }
                for _ in 0..<10 {
                    sender.cluster.run(milliseconds: 1)
                    var frame: Frame = frame(sender, clients, &random)
                    if random.chance(1, in: 4) {
                        frame.payload[random.index(below: frame.payload.count)] = [0, 1, 2, 0x80, 0xFF][random.index(below: 5)]
                    }
                    if !sender.send(frame) { break }
                }
                for connection in components.clients.table.all where !connection.isClosing {
                    #expect(connection.deliveries.claimed == nil || connection.requests.wait?.isInShard == true)
                    #expect(connection.requests.count >= 0)
                }
                sender.cluster.paused = []
                sender.cluster.run(milliseconds: 2)
                for client in clients { sender.cluster.disconnect(client, sender.receiver) }
                for _ in 0..<30 where sender.remote?.attachment == nil { sender.cluster.skip(milliseconds: 10) }
            }
            // A forged acknowledgement can lose a transaction's message. Its locks then stay until it times out.
            for _ in 0..<600 where !components.replication.replica.machine.areTransactionsIdle {
                sender.cluster.skip(milliseconds: 100)
            }
            expectEqual(sender.cluster.call("SET b 1"), "+OK")
        }
    }
}
