import Base
import Commands
import Consensus
import Database
import RESP
import Storage
import Testing

@testable import DistributedSnapshot
@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Complete replies and rare refusals of the commands that a node answers itself.
@Suite struct LocalReplyTests {
    private func expect(_ bench: Bench, _ command: String, _ reply: String, sourceLocation: SourceLocation = #_sourceLocation) {
        expectLines([bench.ask(command)], reply, sourceLocation: sourceLocation)
    }

    private func name(_ node: Int) -> String { "000000000000000100000000000000020000000\(node)" }

    @Test func topologyRepliesHaveEveryField() throws {
        let bench = try Bench { ($0.server.clientAddress, $0.server.clientPort) = ("10.0.0.2", 6379) }
        let node: String =
            "id \(name(2)) ip 10.0.0.2 endpoint 10.0.0.2 port :6379 role master replication-offset :0 health online"
        expect(bench, "CLUSTER SHARDS", "[[slots [:0 :16383] nodes [[\(node)]]]]")
        expect(bench, "CLUSTER INFO", "…cluster_current_epoch:0\r\ncluster_my_epoch:0\r\n…")
        let link: PeerLink = bench.link(to: 1)
        bench.peer(1).clientAddress = ClientAddress(text: "10.0.0.1:6381")
        bench.transport.accepted(PeerLinkID(9), address: "")
        bench.transport.links[9]?.peer = NodeID(3)
        let buffer: String = "send-buffer-allocated :\(link.output.capacity) send-buffer-used :0"
        expect(bench, "CLUSTER LINKS", "[[direction from node \(name(1)) create-time :1700000000000 events rw \(buffer)]]")
        expect(bench, "ROLE", "[master :0 [[10.0.0.1 6381 0]]]")
        expect(bench, "SENTINEL SENTINELS mymaster", "[[name \(name(1)) ip 10.0.0.1 port 6381 runid \(name(1)) flags sentinel]]")
        expect(bench, "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", "[10.0.0.2 6379]")
        bench.clients[1]?.listener = .sentinel
        expect(bench, "HELLO", "[server redis version 7.4.0 proto :2 id :1 mode standalone modules []]")
    }

    @Test func aNodeThatTheClientCannotReachIsNotItsMaster() throws {
        let bench = try Bench {
            $0.members.append(NodeOptions.Member(id: NodeID(4), address: ""))
            ($0.server.clientAddress, $0.server.clientPort) = ("127.0.0.1", 6379)
        }
        bench.link(to: 1)
        expect(bench, "SENTINEL MASTER mymaster", "[name mymaster ip '' port 0 … num-slaves 0 num-other-sentinels 0 quorum 3 …]")
        expect(bench, "SENTINEL REPLICAS mymaster", "[]")
        expect(bench, "SENTINEL CKQUORUM mymaster", "-NOQUORUM 2 usable…")
        expect(bench, "CLUSTER REPLICAS \(name(2))", "-ERR The specified node is not a master")
        expect(bench, "INFO sentinel", "…address=,slaves=0,sentinels=1…")
    }

    @Test func aSnapshotShowsInexactChannelsAndContradictions() throws {
        let bench = try Bench()
        let (archive, id, sender) = (
            bench.components.replication.archive, SnapshotID(5), NodeIncarnation(NodeID(1), Incarnation(4))
        )
        var summary = PartSummary(stateDigest: 0, stateBytes: 9, isStrict: false)
        summary.sources = [IncomingSource(from: NodeID(3), end: .timeLimit), IncomingSource(from: NodeID(1), end: .opening)]
        summary.incoming = [IncomingChannel(from: sender, number: 1, delivered: 0, inFlight: 1, inFlightBytes: 30)]
        for id in [id, SnapshotID(1)] { archive.record(id, now: bench.context.now) }
        archive.partCreated(SnapshotPart(id: id, nodeIncarnation: sender, summary: summary, endedAfter: nil, contents: []))
        expectLines(
            [bench.get("/cluster.json")],
            #"…[{"id":1,"problem":""},{"id":2,"problem":""},{"id":3,"problem":"no marker came"}],…"to":2,"frames":1}]…"#)
        expect(bench, "KV.SNAPSHOT LIST", "[[id 1 …] [id 5 …]]")
        expect(bench, "KV.SNAPSHOT STATUS 1", "[id 1 … in-flight :0 in-flight-bytes :0]")
        expect(bench, "KV.SNAPSHOT REMOVE 1", "-ERR the snapshot is still in progress")
        var manifest = SnapshotManifest(marker: .ended(id), reports: [], allowsPartial: true)
        manifest.parts = [SnapshotManifest.Part(nodeIncarnation: sender, summary: summary)]
        manifest.missing = [SnapshotManifest.Missing(node: NodeID(3), reason: .noAnswer)]
        manifest.channels = [
            SnapshotManifest.Channel(
                from: sender, to: NodeID(2), number: 6, delivered: 7, inFlight: 1, inFlightBytes: 30, isExact: false)
        ]
        manifest.contradictions = ["first", "second"]
        archive.conclude(manifest, now: bench.context.now)
        let flight: String = "in-flight :1 in-flight-bytes :30"
        expect(
            bench, "KV.SNAPSHOT STATUS 5",
            """
            [id 5 … \(flight) parts [[node :1 incarnation :4 strict :0 state-bytes :9 \(flight)]] \
            missing [[node :3 reason \(MissingReason.noAnswer)]] \
            channels [[from :1 to :2 number :6 delivered :7 \(flight) lost unknown exact :0]] contradictions [first second]]
            """)
    }

    @Test func aFetchEndsAtTheEndOfItsFile() throws {
        let bench = try Bench()
        bench.components.replication.archive.record(SnapshotID(1), now: bench.context.now)
        bench.components.replication.archive.stored(part: SnapshotID(1), bytes: 12_288)
        expect(bench, "KV.SNAPSHOT FETCH 1 PART 8192 8192", "")
        let counts: [Int] = bench.context.effects.disk.map { if case .read(_, 8192, let count) = $0.action { count } else { 0 } }
        expectEqual(counts, [4096])
    }

    @Test func nodeIDsAreCheckedAtTheEndsOfTheirRanges() throws {
        for (last, command, reply): (UInt32, String, String) in [
            (9997, "KV.MEMBER ADD a:1", "-NOTLEADER…"),
            (9998, "KV.MEMBER ADD a:1", "-ERR shard 0 has used all its node ids, up to 9998;…"),
            (9999, "KV.SHARD ENABLE", "-ERR … but the cluster has node 9999"), (10_001, "KV.SHARD ENABLE", "-ERR … node 10001"),
            (.max, "KV.TRANSFER-LEADER 4294967295", "-NOTLEADER…"), (.max, "KV.MEMBER REMOVE 4294967295", "-NOTLEADER…"),
            (3, "KV.MEMBER REMOVE 0", "-ERR no such node in this cluster"),
        ] {
            let bench = try Bench {
                $0.members[2].id = NodeID(last)
                if command.contains("ADD") { $0.slots = SlotMap(shardCount: 2) }
            }
            expect(bench, command, reply)
        }
        try Console().expect("KV.MEMBER ADD 'a b:1' => -ERR the address of a member must be …")
    }

    @Test func aLeaderThatCannotBeReplacedIsNotRemoved() throws {
        let bench = try Bench()
        bench.lead()
        for node: UInt32 in [1, 3] { bench.replica.linkChanged(to: NodeID(node), isConnected: false) }
        expect(
            bench, "KV.MEMBER REMOVE 2",
            "-ERR this node is the leader, and no other node is connected and up to date to take over")
    }

    @Test func shardRequestsCarryTheirDefaultsAndAreRefusedWithoutALeader() throws {
        let bench = try Bench()
        bench.joinCluster()
        func expectProposal(_ arguments: String, _ request: ShardRequest) {
            let (client, start): (ClientConnection, Int) = (
                bench.connect(UInt64(bench.clients.count + 2)), bench.proposer.queue.openBuffer.count
            )
            client.login.isAccepted = true
            expectEqual(bench.ask("KV.SHARD \(arguments)", on: client), "")
            let proposed: [UInt8] = Array(bench.proposer.queue.openBuffer.view.array[start...])
            expectEqual(request.words.allSatisfy { proposed.firstRange(of: $0) != nil }, true, "\(arguments)")
        }
        let slots: SlotSet = SlotSet([7..<8])
        expectProposal("MOVE 7 1", .move(slots, to: ShardID(1), rate: 0, pauseLimit: 1000))
        expectProposal("MOVE 7 1 RATE 0 MAXPAUSE 1", .move(slots, to: ShardID(1), rate: 0, pauseLimit: 1))
        expectProposal("MOVE 7 1 RATE \(Int64.max)", .move(slots, to: ShardID(1), rate: 1 << 40, pauseLimit: 1000))
        expectProposal("ABORT", .abort(id: 0, reason: "an operator sent KV.SHARD ABORT"))
        for _ in 0..<8 {
            // The identity is odd, so it is never 0.
            var random: RandomGenerator = bench.context.random
            expectProposal("ENABLE", .enable(identity: random.next() | 1))
        }
        bench.loseLeader()
        bench.pass(milliseconds: 5001)
        expect(bench, "KV.SHARD ABORT", "-CLUSTERDOWN no leader is known…")
    }

    @Test func aScriptGetsLocalRepliesForItsClientsListenerAndProtocol() throws {
        let bench = try Bench { ($0.server.clientAddress, $0.server.clientPort) = ("0.0.0.0", 6379) }
        let client = ClientConnection(
            id: ConnectionID(1), address: "", localAddress: "10.1.1.1:6379", openedAt: .never, parser: RequestParser())
        for (listener, line, expected): (ClientListener, String, String) in [
            (.ordinary, "CLUSTER SLOTS", "[[:0 :16383 [10.1.1.1 :6379 \(name(2)) {}]]]"), (.ordinary, "CLIENT ID", ""),
            (.unix, "CLUSTER SLOTS", "-ERR This instance has cluster support disabled"),
            (.cluster, "INFO server", "…mode:cluster…"),
        ] {
            let ((command, arguments), reply) = (bench.command(line), ByteBuffer())
            client.listener = listener
            bench.components.commands.local.serveScripts(of: bench.replica.machine, for: client)
            expectEqual(bench.components.commands.local.answerScript(command, arguments, .three, into: reply), !expected.isEmpty)
            expectLines([rendered(reply.view.array)], expected)
        }
        expectEqual(bench.context.effects.clientOutput, [])
    }

    @Test func onlyPlainCommandsTakeTheShortPath() throws {
        let bench = try Bench()
        let general: [String] = ["SUBSCRIBE c", "DEBUG DIGEST", "BLPOP k 0", "EVAL s 0", "WATCH k", "PING", "KV.ONCE id DEL k"]
        let commands: [Command] = (["GET k", "SET k v", "MGET a b", "SWAPDB 0 1", "PUBLISH c m"] + general).map {
            bench.command($0).0
        }
        // Database has a type of the same name.
        let traitsType = type(of: bench.context.traits)
        for (traits, routes) in [
            (traitsType.init(.standard), "read write readOfKeys write message"),
            (bench.context.traits, "read write readOfKeys write message"),
            (traitsType.init(.standard, hasClusterPort: true), "read write readOfKeys general message"),
            (traitsType.init(.standard, isSharded: true), "readOfKey writeOfKey general general general"),
        ] {
            let found: [String] = commands.map { "\(traits.route($0))" }
            expectEqual(found.joined(separator: " "), routes + String(repeating: " general", count: general.count))
            expectEqual(commands.filter { traits.mayHoldSecrets($0.index) }.map(\.fullName), ["kv.once"])
        }
    }

    @Test func secretsAreFoundInEveryPosition() throws {
        let bench = try Bench()
        for (line, hidden): (String, [Int]) in [
            ("HELLO AUTH", []), ("HELLO AUTH u p x", [2, 3]), ("KV.SET-PARAMETER requirepass p a b", [2]),
            ("KV.ONCE id KV.ONCE id x", [3, 4]), ("ACL DRYRUN u KV.ONCE id x", []), ("KV.ONCE id KV.SET-PARAMETER a b", []),
        ] {
            let (command, arguments) = bench.command(line)
            expectEqual(bench.context.traits.secretArguments(command.index, arguments), hidden, "\(line)")
        }
    }

    @Test func waitTimeoutsAreCappedAtACentury() throws {
        let bench = try Bench()
        let client: ClientConnection = bench.connect()
        bench.joinCluster()
        expect(bench, "WAIT 3 \(Int64.max)", "")
        for (milliseconds, reply): (UInt64, String) in [(3_153_599_999_999, ""), (1, ":1")] {
            bench.pass(milliseconds: milliseconds)
            bench.components.clients.replicaWaits.beforeProposing()
            expectEqual(bench.takeOutput(of: client), reply)
        }
    }

    @Test func aShardRequestActsOnThisShardAfterAForwardedCommand() throws {
        let client = ShardedClient(try MiniCluster.serving(shards: 2))
        expectLines([client("INCR a", "KV.SHARD REMOVE", "INCR a")], ":1 -ERR shard 0 can't be removed… :2")
    }

    @Test func configGetNamesTheUsersFile() throws {
        let bench = try Bench { try? $0.access.begin(withUsers: [], path: "users", commands: .standard) }
        expect(bench, "CONFIG GET aclfile", "[aclfile users]")
        expect(bench, "CLUSTER INFO", "-ERR … has asked INFO or CONFIG before…")
    }
}
