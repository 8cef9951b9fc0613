import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Key notices on the node of shard 0, as a leader and as a guest. Shard 0 has the key `b`, shard 1 has `c`, and shard 2 has `a`.
@Suite struct KeyInterestTests {
    /// With their lengths, these names take exactly 4 MiB.
    private let fullFrame: [String] = Array(repeating: "{a}" + String(repeating: "k", count: 16_377), count: 256)
    private let cluster: MiniCluster
    private let node: Node
    private var sharding: ShardComponents { node.components.sharding }
    private var leader: GuestInterests { sharding.guestInterests }
    private var guest: RemoteInterests { sharding.remoteInterests }
    private var tracker: KeyTracker { node.components.clients.tracker }

    init() throws {
        cluster = try .serving(shards: 3) {
            ($0.limits.trackedPrefixesMax, $0.limits.trackedKeyBytesMax, $0.limits.feedBytesMax) = (2, 4, 5_000)
        }
        node = try #require(cluster.machines[0].node)
    }

    private func remote(_ shard: Int = 2) -> RemoteNode { sharding.links[ShardID(shard)].nodes[0] }

    private func notice(_ names: String..., flags: UInt8 = 0, version: UInt64 = 0, id: UInt64 = 1) -> [UInt8] {
        encodedBytes { buffer in
            KeyNotice(attachID: id, flags: .init(rawValue: flags), prefixVersion: version).encode(into: buffer)
            for name in names { buffer.appendWithLength { buffer.append(text: name) } }
        }
    }

    @discardableResult private func register(_ bytes: [UInt8], from shard: Int = 2) -> Bool {
        bytes.withView { leader.receive($0, from: remote(shard)) }
    }

    @discardableResult private func report(_ bytes: [UInt8], from shard: Int = 2, on link: Int? = nil) -> Bool {
        bytes.withView { guest.receive($0, from: ShardID(shard), on: remote(link ?? shard).link!) }
    }

    private func sent(to shard: Int = 2) -> [[UInt8]] {
        var (payloads, size): ([[UInt8]], Int) = ([], 0)
        while let output = remote(shard).link?.output,
            let frame = try? PeerFrame.decode(output.view, payloadLimit: 8 << 20, consumed: &size)
        {
            payloads.append(frame.payload.array)
            output.consume(size)
        }
        return payloads
    }

    private func change(_ keys: [String]) -> [[UInt8]] {
        for key in keys { Array(key.utf8).withView { leader.noteChange(of: $0) } }
        leader.afterProposing()
        return sent()
    }

    private func follow(_ keys: [String] = [], after nanoseconds: UInt64 = 0) -> [[UInt8]] {
        node.context.now.instant = node.context.now.instant + Nanoseconds(nanoseconds)
        for key in keys { Array(key.utf8).withView(guest.awaitChange) }
        guest.afterProposing()
        return sent()
    }

    private func cache(prefix: String) -> ClientConnection {
        let connection: ClientConnection = node.components.clients.table[cluster.connect(cluster.machines[0])]!
        connection.version = .three
        tracker.start(connection, options: .broadcasts, redirection: 0, prefixes: [Array(prefix.utf8)])
        return connection
    }

    private func flushes(_ connections: ClientConnection...) -> [Int] {
        connections.map { $0.output.view.text.count { $0 == ">" } }
    }

    @Test func aClientWithGroupsAsksNoOtherShard() {
        let connection: ClientConnection = node.components.clients.table[cluster.connect(cluster.machines[0])]!
        connection.version = .three
        _ = follow()
        tracker.start(connection, options: [.broadcasts, .groups], redirection: 0, prefixes: [])
        #expect(follow().isEmpty)
        tracker.start(connection, options: .broadcasts, redirection: 0, prefixes: [])
        #expect(follow().count == 1)
    }

    @Test func leaderChecksNoticesAndLimitsItsTableAndItsReports() {
        #expect(register(notice("x", id: 2)))
        expectEqual(tracker.observers, [])
        let long: String = String(repeating: "k", count: 16_385)
        let malformed: [[UInt8]] = [notice().dropLast(), notice() + [0], notice("x", flags: 1).dropLast(), notice(long)]
        for bytes in malformed { #expect(!register(bytes)) }
        for isFirstGuest in [false, true] {
            if isFirstGuest { register(notice(flags: 2)) }
            node.components.replication.replica.replaceMachine(with: node.machine)
            register(notice("k"))
            expectEqual(change(["k"]), [isFirstGuest ? notice("k") : notice(flags: 2)])
        }
        register(notice("ww", "xx"))
        expectEqual(change(["x"]), [])
        register(notice("y"))
        expectEqual(change([]), [notice("ww")])
        register(notice("p", "q", flags: 1, version: 3))
        expectEqual(change(["q1", "z"]), [notice("q1", version: 3)])
        register(notice("p", "q", "r", flags: 1))
        expectEqual(change(["y", "z"]), [notice("y", "z")])
        expectEqual(change(fullFrame + ["k"]).map(\.count), [4_194_326])
        expectEqual(change(fullFrame + ["k", "l", "m"]), [notice(flags: 2)])
        for backlog in [5_001, 5_000] {
            remote().link?.output.buffer.append([UInt8](repeating: 0, count: backlog))
            expectEqual(change(["k"]), [])
            expectEqual(leader.activeDeadline, backlog > 5_000 ? node.context.now.instant + .milliseconds(1) : .never)
            remote().link?.output.consume(backlog)
        }
        expectEqual(sent(), [notice("k", "k")])
    }

    @Test func interestsEndWithTheirAttachmentAndLeaveThoseOfOtherGuests() throws {
        for shard in [1, 2] { register(notice("p", flags: 1), from: shard) }
        register(notice("k"), from: 1)
        #expect(register(notice(flags: 2)))
        expectEqual(change(["p", "k"]), [])
        expectEqual(sent(to: 1), [notice("p", "k")])
        register(notice(flags: 2), from: 1)
        expectEqual(tracker.observers, [])
        let link: PeerLink = try #require(remote().link)
        register(notice("p", flags: 1))
        sharding.links.attach(remote(), .init(id: 2, link: link, position: .zero))
        register(notice("k", "l", id: 2))
        expectEqual(change(["p", "k"]), [notice("k", id: 2)])
        expectEqual(tracker.observers, .guests)
        sharding.links.detach(remote())
        expectEqual(change(["l"]), [])
        expectEqual(tracker.observers, [])
        register(notice("k"), from: 1)
        sharding.links.linkEnded(to: remote(1).id)
        leader.afterProposing()
        expectEqual(tracker.observers, [])
    }

    @Test func guestSplitsItsInterestsAndEndsThemOnceAfterThreeSeconds() {
        expectEqual(follow([fullFrame[0] + "1234", fullFrame[0] + "12345"]).map(\.count), [16_405])
        expectEqual(follow(fullFrame + ["a", "a"]).map(\.count), [4_194_326, 22])
        expectEqual(tracker.observers, [])
        for expected in [[notice(flags: 2)], []] {
            expectEqual(follow(["b"], after: 5), [])
            expectEqual(follow(after: 3_000_000_000), [])
            expectEqual(tracker.observers, .waits)
            expectEqual(follow(after: 1), expected)
            expectEqual(tracker.observers, [])
        }
        expectEqual(guest.activeDeadline, .never)
        guest.awaitChange(of: ByteView("a"))
        expectEqual(guest.activeDeadline, node.context.now.instant)
    }

    @Test func guestPassesOnOnlyTheReportsOfItsAttachment() throws {
        var changes: [String?] = []
        guest.didChange = { changes.append($0?.text) }
        expectEqual(follow(["a"]), [notice("a")])
        expectEqual([report(notice("x", id: 2)), report(notice("y"), on: 1), report(notice("z"), from: 1)], [true, true, true])
        expectEqual([report([1]), report(notice() + [0]), report(notice("a", flags: 2))], [false, false, true])
        sharding.endpoints.session(of: ShardID(2))?.detach()
        for (records, expected): (Int, [String?]) in [(1, [nil, "a"]), (0, [nil, "a", nil]), (0, [nil, "a", nil])] {
            node.context.lifecycle.awaitedRecords = records
            guest.finishTurn()
            expectEqual(changes, expected)
            expectEqual(guest.activeDeadline, .never)
        }
        sharding.endpoints.session(of: ShardID(2))?.followLeader(from: nil)
        _ = sent()
        expectEqual(follow(after: 4_000_000_000), [])
        cluster.now = node.context.now
        cluster.settle()
        changes = []
        try cluster.moveSlot(of: "c", from: 1, to: 0)
        expectEqual(changes, [nil])
    }

    @Test func eachCacheIsFlushedWhenTheAttachedLeadersHaveItsOwnPrefixes() {
        let first: ClientConnection = cache(prefix: "p")
        expectEqual(follow(), [notice("p", flags: 1, version: 1)])
        let second: ClientConnection = cache(prefix: "q")
        expectEqual(follow(), [notice("p", "q", flags: 1, version: 2)])
        sharding.links.noteChange()
        expectEqual(follow(), [])
        for (shard, version, expected): (Int, UInt64, [Int]) in [(2, 2, [0, 0]), (1, 1, [1, 0]), (1, 1, [1, 0])] {
            report(notice(version: version), from: shard)
            expectEqual(flushes(first, second), expected)
        }
        sharding.endpoints.session(of: ShardID(1))?.detach()
        guest.finishTurn()
        expectEqual(flushes(first, second), [2, 1])
        expectEqual(guest.activeDeadline, node.context.now.instant)
        guest.afterProposing()
        expectEqual(flushes(first, second), [2, 2])
        sharding.endpoints.session(of: ShardID(1))?.followLeader(from: nil)
        guest.finishTurn()
        for (version, count): (UInt64, Int) in [(0, 3), (1, 4), (2, 4)] {
            report(notice(version: version, id: 2), from: 1)
            expectEqual(flushes(first), [count])
        }
    }
}
