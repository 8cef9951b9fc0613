import Base
import Consensus
import Database
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// A follower needs entries that the leader has compacted, and a disk or its clients complicate the transfer.
@Suite struct LaggingFollowerTests {
    private let cluster: MiniCluster
    private let leader: Int
    private var lagging: Int { (leader + 1) % 3 }
    private var third: Int { (leader + 2) % 3 }
    private var source: MiniCluster.Machine { cluster.machines[leader] }
    private var follower: MiniCluster.Machine { cluster.machines[lagging] }

    init() throws {
        cluster = try MiniCluster(3) {
            $0.stateFiles.tailBytes = 0
            $0.stateFiles.chunkBytes = 4096
            $0.stateFiles.fetchChunkBytes = 4096
            $0.stateFiles.retryDelay = .milliseconds(200)
        }
        leader = cluster.elect()
        cluster.run(milliseconds: 100)
    }

    /// Leaves the leader with two state files, and without the log before them.
    private func compact() {
        for _ in 0..<2 { expectLines([cluster.ask("INCR saves\r\nSAVE", source, milliseconds: 70)], ":…+OK\r\n") }
    }

    private func run(
        until machine: MiniCluster.Machine, logs pattern: String, sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        func hasLogged() -> Bool { machine.lines.contains { $0.fits(pattern) } }
        for _ in 0..<400 where !hasLogged() { cluster.run(milliseconds: 50) }
        try #require(hasLogged(), "\(machine.lines.suffix(20))", sourceLocation: sourceLocation)
    }

    @Test func anInstallationClosesOnlyTheClientsWhoseCommandsTheFileContains() throws {
        let clients: [ConnectionID] = (0..<3).map { _ in cluster.connect(follower) }
        cluster.send("INCR n\r\n", clients[0], follower)
        cluster.settle()
        // The second command reaches the leader, but the follower doesn't learn of its commit. The third one is lost on the way.
        cluster.isDiskRunning = false
        cluster.send("INCR n\r\n", clients[1], follower)
        cluster.settle()
        cluster.silent = [lagging]
        cluster.isDiskRunning = true
        cluster.send("INCR n\r\n", clients[2], follower)
        compact()
        cluster.silent = []
        cluster.disconnect(lagging, leader)
        try run(until: follower, logs: "installed the state file …")
        expectEqual(clients.map { cluster.take($0, follower) }, [":1\r\n", "", ":3\r\n"])
        expectEqual(follower.closed, [clients[1].rawValue])
    }

    @Test func aFetchIsNoFasterThanTheFollowersDisk() throws {
        cluster.crash(lagging)
        _ = cluster.ask("SETRANGE k 200000 v", source)
        compact()
        source.reads = []
        cluster.holds = { _, action in if case .extend = action { true } else { false } }
        try cluster.start(follower)
        try run(until: follower, logs: "fetching a state file …")
        #expect((1...16).contains(source.reads.count), "of about 50 chunks")
        cluster.holds = { _, _ in false }
        try run(until: follower, logs: "installed the state file …")
        expectEqual(Set(source.reads.map(\.offset)).count, source.reads.count, "each chunk is read once")
    }

    /// A new file needs a new entry, and that entry needs the follower.
    @Test func readErrorsInBothOfTheLeadersFilesOnlyDelayAFollowerThatTheQuorumNeeds() throws {
        cluster.crash(lagging)
        compact()
        cluster.crash(third)
        cluster.refusesReads = { $0.text.hasPrefix("state-") }
        let older: FileName = try #require(source.stateFiles.first)
        try cluster.start(follower)
        try run(until: source, logs: "\(older) can't be read: …")
        cluster.refusesReads = { _ in false }
        try run(until: follower, logs: "installed the state file …")
        expectEqual(cluster.ask("INCR saves", follower, milliseconds: 1500), ":3\r\n")
    }

    /// The follower has freed its keys for a file that it then can't load, and the only other running node has diverged.
    @Test func aQuorumWithoutAUsableStateRecoversFromAFollowersOwnFiles() throws {
        let diverged: MiniCluster.Machine = cluster.machines[third]
        cluster.crash(lagging)
        compact()
        cluster.published = { [source] machine, name in if machine !== source { machine.disk.files[name]?[5000] ^= 1 } }
        diverged.node?.components.files.installer.markDiverged("a test")
        try cluster.start(follower)
        try run(until: follower, logs: "can't use the state file …")
        cluster.crash(leader)
        cluster.published = { _, _ in }
        try run(until: follower, logs: "rebuilt this node's state …")
        try run(until: diverged, logs: "this node has resynced and serves clients again")
        for machine in [follower, diverged] { expectEqual(cluster.ask("GET saves", machine), "$1\r\n2\r\n") }
    }
}
