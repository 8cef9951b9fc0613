import Base
import Consensus
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// KV.CONSISTENCY, lease reads and local reads in a cluster of three, where the key `k` is `old`.
@Suite struct ReadConsistencyTests {
    private struct Connection {
        let cluster: MiniCluster
        let machine: MiniCluster.Machine
        let id: ConnectionID

        /// What the client has received after that time.
        @discardableResult func ask(_ commands: String..., milliseconds: Int = 0) -> String {
            cluster.send(commands.map { $0 + "\r\n" }.joined(), id, machine)
            cluster.settle()
            cluster.run(milliseconds: milliseconds)
            return cluster.take(id, machine)
        }
    }

    private let old: String = "$3\r\nold\r\n"
    private let new: String = "$3\r\nnew\r\n"
    private let cluster: MiniCluster
    private let leader: Int
    private let follower: Int

    init() throws {
        cluster = try MiniCluster(3)
        leader = cluster.elect()
        follower = (leader + 1) % 3
        cluster.run(milliseconds: 300)
        try #require(cluster.ask("SET k old", cluster.machines[leader], milliseconds: 60) == "+OK\r\n")
    }

    /// A connection that has read once, so that its node has a lease or a refresh if its mode uses one.
    private func connect(_ index: Int, mode: String = "DEFAULT") -> Connection {
        let machine: MiniCluster.Machine = cluster.machines[index]
        let connection = Connection(cluster: cluster, machine: machine, id: cluster.connect(machine))
        expectEqual(connection.ask("KV.CONSISTENCY \(mode)", "GET k", milliseconds: 5), "+OK\r\n" + old)
        return connection
    }

    private func configure(_ settings: String) {
        expectEqual(cluster.ask("CONFIG SET \(settings)", cluster.machines[leader], milliseconds: 110), "+OK\r\n")
    }

    private func info(_ name: String, _ index: Int) -> Substring? {
        let lines: [Substring] = cluster.ask("INFO coracle", cluster.machines[index], milliseconds: 1).split(separator: "\r\n")
        return lines.first { $0.hasPrefix(name + ":") }?.dropFirst(name.count + 1)
    }

    private func description(_ mode: String, _ staleness: Int, _ source: String) -> String {
        "*6\r\n$4\r\nmode\r\n$\(mode.count)\r\n\(mode)\r\n$16\r\nmax-staleness-ms\r\n:\(staleness)\r\n"
            + "$6\r\nsource\r\n$\(source.count)\r\n\(source)\r\n"
    }

    // MARK: settings

    @Test func aConnectionOverridesTheClusterUntilReset() {
        let client: Connection = connect(follower)
        expectEqual(client.ask("READONLY", "KV.CONSISTENCY"), "+OK\r\n" + description("linearizable", 1000, "cluster"))
        configure("read-consistency lease read-max-staleness-ms 70")
        expectEqual(client.ask("KV.CONSISTENCY"), description("lease", 70, "cluster"))
        expectEqual(client.ask("kv.consistency local 5", "KV.CONSISTENCY"), "+OK\r\n" + description("local", 5, "connection"))
        expectEqual(client.ask("KV.CONSISTENCY LOCAL", "KV.CONSISTENCY"), "+OK\r\n" + description("local", 70, "connection"))
        expectEqual(client.ask("RESET", "KV.CONSISTENCY", milliseconds: 5), "+RESET\r\n" + description("lease", 70, "cluster"))
        expectEqual(info("read_consistency", follower), "lease")
    }

    @Test func invalidSettingsChangeNothing() {
        let client: Connection = connect(leader, mode: "LEASE")
        for words in ["stale", "LEASE 5", "DEFAULT 5", "LOCAL 5 5"] {
            let expected = "-ERR syntax error: use DEFAULT, LINEARIZABLE, LEASE or LOCAL [max-staleness-ms]\r\n"
            expectEqual(client.ask("KV.CONSISTENCY \(words)"), expected)
        }
        for bound in ["0", "3600001", "x"] {
            expectEqual(
                client.ask("KV.CONSISTENCY LOCAL \(bound)"), "-ERR max-staleness-ms must be an integer from 1 to 3600000\r\n")
        }
        expectEqual(client.ask("KV.CONSISTENCY"), description("lease", 1000, "connection"))
        #expect(client.ask("CONFIG SET read-lease-ms 201").hasPrefix("-ERR CONFIG SET failed"))
        expectEqual(Nanoseconds.milliseconds(UInt64(ReadParameters.leaseMillisecondsRange.upperBound)), Lease.promiseMax)
    }

    @Test func theParametersSurviveInAStateFile() throws {
        configure("read-consistency local read-lease-ms 7 read-max-staleness-ms 9")
        expectEqual(cluster.ask("SAVE", cluster.machines[follower], milliseconds: 200), "+OK\r\n")
        cluster.crash(follower)
        try cluster.start(cluster.machines[follower])
        let restored: ReadParameters = try #require(cluster.machines[follower].node).machine.readParameters
        #expect(restored.consistency == .local && restored.leaseMilliseconds == 7 && restored.stalenessMilliseconds == 9)
    }

    // MARK: lease reads

    @Test func aLeaderAnswersAloneUntilItsLeaseExpires() {
        let client: Connection = connect(leader, mode: "LEASE")
        cluster.silent = [leader]
        expectEqual(client.ask("GET k", "MULTI", "GET k", "EXEC"), old + "+OK\r\n+QUEUED\r\n*1\r\n" + old)
        #expect(info("lease_held", leader) == "1" && info("lease_read_batches", leader) == "1")
        cluster.run(milliseconds: 80)
        expectEqual(client.ask("GET k"), "")
        #expect(info("lease_held", leader) == "0" && info("lease_read_fallbacks", leader) == "2")
    }

    @Test func aLinearizableReadDoesNotShareALease() {
        configure("read-consistency lease")
        let (strict, relaxed) = (connect(leader, mode: "LINEARIZABLE"), connect(leader))
        cluster.silent = [leader]
        expectEqual(relaxed.ask("GET k"), old)
        cluster.send("GET k\r\n", strict.id, strict.machine)
        #expect(relaxed.ask("GET k") == "" && cluster.take(strict.id, strict.machine) == "")
    }

    @Test func aFollowerGetsItsIndexFromTheLease() {
        expectEqual(connect(follower, mode: "LEASE").ask("GET k"), old)
        expectEqual(info("lease_read_batches", leader), "1")
    }

    @Test func aLeaderThatIsPausedWithinATurnDoesNotUseItsLease() {
        let client: Connection = connect(leader, mode: "LEASE")
        (cluster.silent, cluster.paused) = ([leader], [leader])
        cluster.send("GET k\r\n", client.id, client.machine)
        cluster.run(milliseconds: 80)
        cluster.paused = []
        cluster.settle()
        expectEqual(cluster.take(client.id, client.machine), "")
    }

    @Test func leasesCanBeTurnedOff() {
        configure("read-lease-ms 0")
        let client: Connection = connect(leader, mode: "LEASE")
        cluster.silent = [leader]
        expectEqual(client.ask("GET k"), "")
    }

    @Test(arguments: ["LINEARIZABLE", "LOCAL", "LEASE"]) func onlyLeaseReadsDelayAFailover(mode: String) {
        _ = connect(leader, mode: mode)
        cluster.crash(leader)
        cluster.run(milliseconds: 60)
        expectEqual(cluster.leader == nil, mode == "LEASE")
        cluster.run(milliseconds: 70)
        #expect(cluster.leader != nil)
    }

    @Test func aRestartedVoterDoesNotHelpToReplaceALeaseHolder() throws {
        let other: Int = (leader + 2) % 3
        cluster.crash(follower)
        try cluster.start(cluster.machines[follower])
        cluster.run(milliseconds: 110)
        try #require(cluster.machines[follower].node?.raft.leader == cluster.machines[leader].id)
        cluster.crash(leader)
        cluster.run(milliseconds: 85)
        #expect(cluster.leader == nil && cluster.machines[other].node?.raft.role == .preCandidate)
        #expect(cluster.elect() >= 0)
    }

    // MARK: local reads

    @Test func aLocalReadIsStaleOnlyWithinItsBound() {
        let client: Connection = connect(follower, mode: "LOCAL 200")
        cluster.silent = [follower]
        expectEqual(cluster.ask("SET k new", cluster.machines[leader], milliseconds: 190), "+OK\r\n")
        expectEqual(client.ask("GET k", milliseconds: 10), old)
        expectEqual(client.ask("GET k"), "")
        #expect(info("local_read_batches", follower) == "1" && info("local_read_fallbacks", follower) == "2")
        cluster.silent = []
        cluster.disconnect(follower, leader)
        cluster.run(milliseconds: 1000)
        expectEqual(cluster.take(client.id, client.machine), new)
    }

    @Test func aLocalReadSeesTheWritesOfItsConnection() {
        let client: Connection = connect(follower, mode: "LOCAL")
        expectEqual(client.ask("GET k", "SET k new", "GET k", milliseconds: 5), old + "+OK\r\n" + new)
        cluster.silent = [follower]
        expectEqual(client.ask("GET k"), new)
    }

    @Test func localReadsNeedNoLeaderAndDoNotWaitForOtherReads() {
        configure("read-consistency local read-max-staleness-ms 60000")
        let (strict, relaxed) = (connect(follower, mode: "LINEARIZABLE"), connect(follower))
        cluster.silent = [follower]
        #expect(strict.ask("GET k") == "" && relaxed.ask("GET k", milliseconds: 6000) == old)
        #expect(cluster.take(strict.id, strict.machine).hasPrefix("-CLUSTERDOWN"))
        expectEqual(relaxed.ask("GET k", "MULTI", "GET k", "EXEC"), old + "+OK\r\n+QUEUED\r\n*1\r\n" + old)
        #expect(relaxed.ask("KV.CONSISTENCY LOCAL 5000", "GET k").hasPrefix("+OK\r\n-CLUSTERDOWN"))
    }

    @Test func aBoundThatEndsWithinATurnDelaysNoOtherConnection() {
        let (strict, relaxed) = (connect(follower, mode: "LOCAL 50"), connect(follower, mode: "LOCAL 60000"))
        (cluster.silent, cluster.paused) = ([follower], [follower])
        for client in [strict, relaxed] { cluster.send("GET k\r\nSTRLEN k\r\n", client.id, client.machine) }
        cluster.run(milliseconds: 50)
        cluster.paused = []
        #expect(relaxed.ask("GET k") == old + ":3\r\n" + old && cluster.take(strict.id, strict.machine) == "")
        cluster.silent = []
        cluster.disconnect(follower, leader)
        expectEqual(strict.ask("EXISTS k", milliseconds: 500), old + ":3\r\n:1\r\n")
    }

    @Test func aLocalReadDoesNotOvertakeAnEarlierOneThatFellBack() {
        let client: Connection = connect(follower, mode: "LOCAL 1")
        cluster.paused = [leader]
        expectEqual(client.ask("GET k"), "")
        // The state is now within the bound, as it would be after a refresh.
        client.machine.node?.components.clients.table[client.id]?.readMode.stalenessMilliseconds = 1000
        expectEqual(client.ask("STRLEN k"), "")
        cluster.paused = []
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(client.id, client.machine), old + ":3\r\n")
    }

    @Test func theTTLOfALocalReadRunsWithoutTheLeader() {
        let client: Connection = connect(follower, mode: "LOCAL")
        expectEqual(client.ask("PEXPIRE k 5000"), ":1\r\n")
        cluster.silent = [follower]
        cluster.run(milliseconds: 100)
        expectEqual(client.ask("PTTL k"), ":4900\r\n")
    }

    @Test func aNodeIsFreshOnlyOnceItHasAppliedTheRefresh() {
        var freshness = Freshness()
        let (start, bound) = (Instant(nanoseconds: 1_000_000_000), Nanoseconds.milliseconds(50))
        freshness.noteLocalRead(bound: bound, at: start)
        #expect(freshness.deadline <= start)
        freshness.requested(at: start)
        freshness.granted(.init(id: 1, index: LogIndex(7), wall: WallTime(microseconds: 0)), at: start + .milliseconds(40))
        freshness.noteApplied(through: LogIndex(6))
        #expect(!freshness.isWithin(bound, at: start + .milliseconds(40)) && freshness.deadline == .never)
        freshness.noteApplied(through: LogIndex(7))
        #expect(freshness.isWithin(bound, at: start + .milliseconds(49)) && !freshness.isWithin(bound, at: start + bound))
        expectEqual(freshness.deadline, start + Freshness.refreshInterval)
        freshness.requested(at: start + Freshness.idleMax)
        freshness.failed()
        #expect(freshness.deadline == .never && !freshness.isInUse(at: start + Freshness.idleMax))
    }
}
