import Base
import Consensus
import DistributedSnapshot
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import Storage
@testable import StorageTestSupport
@testable import TestSupport

/// Retention of the log, of files that are being read, and of interrupted fetches. Each case covers a mutant that no other test
/// detected.
@Suite struct StateFileRetentionTests {
    /// State files are written on SAVE, and after every `logBytes` of log.
    private func cluster(
        _ nodes: UInt32, tail: Int = 0, logBytes: Int = 1 << 30, _ configure: @escaping (inout NodeOptions) -> Void = { _ in }
    ) throws -> MiniCluster {
        try MiniCluster(nodes) { options in
            options.log.segmentBytes = 1 << 16
            options.stateFiles.logBytesMin = logBytes
            options.stateFiles.tailBytes = tail
            options.stateFiles.fetchChunkBytes = 4096
            options.stateFiles.chunkBytes = 8192
            options.stateFiles.retryDelay = .milliseconds(500)
            configure(&options)
        }
    }

    private func write(_ count: Int, _ machine: MiniCluster.Machine, _ cluster: MiniCluster) {
        let client = cluster.connect(machine)
        for number in 1...count {
            cluster.send("SET key\(number % 200) \(String(repeating: "v", count: 300))\(number)\r\n", client, machine)
            cluster.settle()
            if number % 40 == 0 { cluster.run(milliseconds: 1) }
        }
        // Lets a due state file finish. Writing is throttled until clients have been idle for a while.
        cluster.run(milliseconds: 80)
    }

    private func save(_ machine: MiniCluster.Machine, _ cluster: MiniCluster) throws {
        let client = cluster.connect(machine)
        cluster.send("SAVE\r\n", client, machine)
        cluster.run(milliseconds: 60)
        try #require(cluster.take(client, machine) == "+OK\r\n")
    }

    private func isRead(_ action: DiskOperation.Action) -> Bool { if case .read = action { true } else { false } }

    /// Whether the action reads one of these files. Other files are read back for verification when they are written.
    private func isRead(_ action: DiskOperation.Action, of names: [FileName]) -> Bool {
        if case .read(let name, _, _) = action { names.contains(name) } else { false }
    }

    // MARK: the log

    @Test func theLogIsCompactedUpToTheOlderOfTwoStateFiles() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        write(300, machine, cluster)
        try save(machine, cluster)
        let node = try #require(machine.node)
        let first = try #require(node.components.replication.store.newest)
        write(10, machine, cluster)
        #expect(
            node.components.replication.store.files.count == 1 && node.raft.baseIndex == .zero,
            "with one state file the whole log is kept")
        try save(machine, cluster)
        #expect(node.components.replication.store.files.count == 2 && node.raft.baseIndex == first.index)
        let second = try #require(node.components.replication.store.newest)
        write(10, machine, cluster)
        try save(machine, cluster)
        #expect(node.components.replication.store.files.count == 2 && node.raft.baseIndex == second.index)
    }

    @Test func aLogTailIsKeptForSlightlyLaggingFollowers() throws {
        let tail = 1 << 15
        let cluster = try cluster(1, tail: tail)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        write(300, machine, cluster)
        for _ in 0..<3 {
            try save(machine, cluster)
            write(1, machine, cluster)
        }
        let node = try #require(machine.node)
        let base = node.raft.baseIndex
        #expect(base > .zero && base < node.components.replication.store.files[0].index)
        let kept = node.components.replication.disk.log.bytes(after: base, of: .first)
        #expect(kept >= tail && kept < 2 * tail, "\(kept) bytes")
    }

    /// A cluster in which a lagging follower has fetched the first chunks of a state file, and the leader's further reads hang.
    private func fetching(
        logBytes: Int = 1 << 30, _ configure: @escaping (inout NodeOptions) -> Void = { _ in }
    ) throws -> (cluster: MiniCluster, leader: MiniCluster.Machine, away: MiniCluster.Machine) {
        let cluster = try cluster(3, logBytes: logBytes, configure)
        let index = cluster.elect()
        try #require(index >= 0)
        let leader = cluster.machines[index]
        let away = (index + 1) % 3
        cluster.crash(away)
        write(300, leader, cluster)
        for _ in 0..<2 {
            try save(leader, cluster)
            write(1, leader, cluster)
        }
        try #require(try #require(leader.node).raft.baseIndex > .zero)
        leader.reads = []
        let names = leader.stateFiles
        cluster.holds = { machine, action in machine === leader && self.isRead(action, of: names) && leader.reads.count >= 3 }
        try cluster.start(cluster.machines[away])
        for _ in 0..<2_000 where cluster.machines[away].node?.components.replication.store.fetching == nil {
            cluster.run(milliseconds: 1)
        }
        cluster.run(milliseconds: 5)
        try #require(cluster.machines[away].node?.components.replication.store.fetching?.isComplete == false)
        return (cluster, leader, cluster.machines[away])
    }

    @Test func theLogAfterAFileBeingFetchedIsKeptUntilATimeout() throws {
        let (cluster, leader, _) = try fetching { $0.stateFiles.fetchRequestsMax = 2 }
        let node = try #require(leader.node)
        let served = try #require(node.components.files.sender.recentlySentIndex)
        try #require(served > .zero)
        for _ in 0..<3 {
            write(1, leader, cluster)
            try save(leader, cluster)
        }
        #expect(
            node.components.files.sender.recentlySentIndex == served && node.components.replication.store.files[0].index > served)
        expectEqual(node.raft.baseIndex, served, "the entries after the file are kept")
        // The fetch has been idle long enough to count as abandoned.
        cluster.run(milliseconds: 600)
        write(1, leader, cluster)
        try save(leader, cluster)
        #expect(node.raft.baseIndex > served)
    }

    @Test func aStalledFetchDoesNotBlockCompactionForever() throws {
        let (cluster, leader, _) = try fetching(logBytes: 1 << 16) {
            $0.stateFiles.fetchRequestsMax = 2
            $0.stateFiles.retryDelay = .milliseconds(1_000_000)
        }
        let node = try #require(leader.node)
        let served = try #require(node.components.files.sender.recentlySentIndex)
        var kept = 0
        for _ in 0..<60 where node.raft.baseIndex <= served {
            kept = node.components.replication.disk.log.bytes(after: served, of: .first)
            write(20, leader, cluster)
        }
        #expect(node.raft.baseIndex > served && node.components.files.sender.recentlySentIndex == served)
        #expect(
            kept > 3 * node.components.replication.store.logBytesMax,
            "\(kept) bytes were kept for the fetch; the usual limit is \(node.components.replication.store.logBytesMax)")
    }

    private func now(_ cluster: MiniCluster) -> Instant { cluster.now.instant }

    // MARK: files that are read

    @Test func aFileIsNotRemovedWhileAChunkIsBeingRead() throws {
        let (cluster, leader, away) = try fetching { $0.stateFiles.fetchRequestsMax = 2 }
        let node = try #require(leader.node)
        let name = try #require(node.components.files.sender.chunks.first).file
        for _ in 0..<3 {
            write(1, leader, cluster)
            try save(leader, cluster)
        }
        #expect(
            !node.components.replication.store.files.contains { $0.name == name }
                && node.components.replication.store.toDiscard == [name])
        #expect(leader.disk.files[name] != nil)
        cluster.holds = { _, _ in false }
        cluster.run(milliseconds: 10)
        #expect(leader.disk.files[name] == nil && node.components.replication.store.toDiscard.isEmpty)
        // The follower learns that the file is gone, and at once fetches a newer one.
        cluster.run(milliseconds: 300)
        #expect(away.lines.contains { $0.contains("no longer has it") })
        #expect(away.lines.count { $0.contains("fetching a state file") } == 2 && away.node?.stateFilesInstalled == 1)
    }

    @Test func aTransferOutlastsNewerFilesIfTheDiskHasRoom() throws {
        let (cluster, leader, away) = try fetching { $0.stateFiles.retryDelay = .milliseconds(5_000) }
        leader.node?.components.replication.space.measured(free: 1 << 40, fileSystem: 1)
        for _ in 0..<3 {
            write(1, leader, cluster)
            try save(leader, cluster)
        }
        cluster.holds = { _, _ in false }
        cluster.run(milliseconds: 300)
        expectEqual([away.lines.count { $0.contains("fetching a state file") }, leader.stateFiles.count], [1, 2])
        expectEqual(away.node?.machine.appliedIndex, leader.node?.machine.appliedIndex)
        expectEqual(leader.node?.components.files.sender.recentlySentIndex, nil)
    }

    @Test func theLogIsKeptWhileTheFollowerLoadsTheFile() throws {
        let (cluster, leader, away) = try fetching()
        let served: LogIndex = try #require(leader.node?.components.files.sender.recentlySentIndex)
        for chunk in 1...5 {
            cluster.holds = { machine, action in
                if case .read(_, let offset, _) = action { machine === away && offset >= chunk * 4096 } else { false }
            }
            cluster.run(milliseconds: 200)
        }
        expectEqual(leader.node?.components.files.sender.recentlySentIndex, served)
        cluster.run(milliseconds: 500)
        expectEqual(leader.node?.components.files.sender.recentlySentIndex, nil, "the follower has stalled")
    }

    @Test func aFileIsNotRemovedWhileDebugReloadReadsIt() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        write(50, machine, cluster)
        try save(machine, cluster)
        let node = try #require(machine.node)
        let first = try #require(node.components.replication.store.newest)
        cluster.holds = { _, action in self.isRead(action, of: [first.name]) }
        let client = cluster.connect(machine)
        cluster.send("DEBUG RELOAD NOSAVE\r\n", client, machine)
        cluster.run(milliseconds: 5)
        for _ in 0..<3 {
            write(1, machine, cluster)
            try save(machine, cluster)
        }
        #expect(node.components.replication.store.toDiscard == [first.name] && machine.disk.files[first.name] != nil)
        expectEqual(node.raft.baseIndex, .zero, "the reload needs the log after its file")
        cluster.holds = { _, _ in false }
        cluster.run(milliseconds: 20)
        #expect(cluster.take(client, machine) == "+OK\r\n" && machine.disk.files[first.name] == nil)
    }

    @Test func anAbortedDebugReloadReleasesItsLogRead() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        write(5, machine, cluster)
        let node = try #require(machine.node)
        cluster.holds = { _, action in self.isRead(action) }
        let client = cluster.connect(machine)
        cluster.send("DEBUG RELOAD NOSAVE\r\n", client, machine)
        cluster.run(milliseconds: 5)
        try #require(node.components.replication.disk.log.reads.count == 1)
        node.components.files.verifier.abort("ERR aborted")
        cluster.holds = { _, _ in false }
        cluster.run(milliseconds: 5)
        #expect(node.components.replication.disk.log.reads.isEmpty)
    }

    @Test func aPartIsNotRemovedWhileAClientFetchesIt() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        let client = cluster.connect(machine)
        cluster.send("KV.SNAPSHOT TAKE\r\n", client, machine)
        cluster.run(milliseconds: 50)
        let id = try #require(machine.node?.components.replication.archive.items.first?.id)
        _ = cluster.take(client, machine)
        let name = SnapshotFile.part(id).name
        cluster.holds = { _, action in self.isRead(action) }
        cluster.send("KV.SNAPSHOT FETCH \(id) PART 0 4096\r\n", client, machine)
        let other = cluster.connect(machine)
        cluster.send("KV.SNAPSHOT REMOVE \(id)\r\n", other, machine)
        cluster.run(milliseconds: 5)
        #expect(cluster.take(other, machine) == "+OK\r\n" && machine.disk.files[name] != nil)
        cluster.holds = { _, _ in false }
        cluster.run(milliseconds: 5)
        #expect(cluster.take(client, machine).contains("$4096\r\nCORACLSF") && machine.disk.files[name] == nil)
    }

    // MARK: fetching

    @Test func aFetchResumesAfterTheLinkBreaks() throws {
        let (cluster, leader, away) = try fetching { $0.stateFiles.fetchRequestsMax = 2 }
        let received = try #require(away.node?.components.replication.store.fetching?.received)
        let file = try #require(leader.node?.components.files.sender.chunks.first).file
        try #require(received > 0 && leader.reads.contains { $0.name == file && $0.offset == 0 })
        let (one, other) = (Int(leader.id.rawValue) - 1, Int(away.id.rawValue) - 1)
        cluster.disconnect(one, other)
        leader.reads = []
        cluster.holds = { _, _ in false }
        cluster.run(milliseconds: 2_000)
        expectEqual(away.node?.stateFilesInstalled, 1)
        expectEqual(
            leader.reads.filter { $0.name == file }.map(\.offset).min(), received, "received chunks are not requested again")
        expectEqual(away.lines.count { $0.contains("fetching a state file") }, 1)
    }

    @Test func aFailedFetchIsRetriedAfterADelay() throws {
        let cluster = try cluster(3) { $0.stateFiles.retryDelay = .milliseconds(1_000) }
        let index = cluster.elect()
        try #require(index >= 0)
        let away = cluster.machines[(index + 1) % 3]
        cluster.crash((index + 1) % 3)
        write(300, cluster.machines[index], cluster)
        for _ in 0..<2 {
            try save(cluster.machines[index], cluster)
            write(1, cluster.machines[index], cluster)
        }
        away.roomForGrowing = 0
        try cluster.start(away)
        cluster.run(milliseconds: 3_900)
        let attempts = away.lines.count { $0.contains("fetching a state file") }
        #expect(attempts >= 3 && attempts <= 4, "expected one attempt per second, got \(attempts) in four seconds")
        #expect(away.lines.contains { $0.contains("can't use the state file") && $0.contains("the disk is full") })
        #expect(away.node?.stateFilesInstalled == 0 && away.exit == nil)
        away.roomForGrowing = .max
        cluster.run(milliseconds: 1_500)
        expectEqual(away.node?.stateFilesInstalled, 1)
    }

    @Test func aFailedWriteIsRetriedAfterADelay() throws {
        let cluster = try cluster(1, logBytes: 1 << 14) { $0.stateFiles.retryDelay = .milliseconds(1_000) }
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        cluster.refusesGrowingFiles = true
        write(200, machine, cluster)
        cluster.run(milliseconds: 3_000)
        let attempts = machine.lines.count { $0.contains("could not be written") }
        #expect(attempts >= 3 && attempts <= 4, "\(attempts) attempts in about three seconds")
        cluster.refusesGrowingFiles = false
        cluster.run(milliseconds: 1_100)
        expectEqual(machine.node?.stateFilesWritten, 1)
    }

    // MARK: a full disk

    @Test func aFullDiskDuringTheManifestFailsOnlyTheManifest() throws {
        let cluster = try cluster(3)
        try #require(cluster.elect() >= 0)
        let machine = cluster.machines[0]
        let client = cluster.connect(machine)
        cluster.refuses = { $0.text.hasPrefix("cut-") }
        cluster.send("KV.SNAPSHOT TAKE\r\n", client, machine)
        cluster.run(milliseconds: 50)
        let item = try #require(machine.node?.components.replication.archive.items.last)
        #expect(item.outcome == .complete && item.partBytes != nil && item.manifestBytes == nil)
        #expect(machine.disk.files[SnapshotFile.part(item.id).name] != nil)
        #expect(!machine.disk.files.keys.contains { $0.text.hasPrefix("cut-") })
        let said = machine.lines.filter { $0.contains("the manifest could not be written") }
        expectEqual(said, ["snapshot \(item.id): the manifest could not be written: the disk is full"])
        #expect(machine.exit == nil && machine.node?.components.snapshots.parts.manifests.isEmpty == true)
        for other in cluster.machines { expectEqual(other.node?.components.replication.archive[item.id]?.outcome, .complete) }
        _ = cluster.take(client, machine)
        cluster.send("KV.SNAPSHOT FETCH \(item.id) MANIFEST 0 4096\r\nKV.SNAPSHOT REMOVE \(item.id)\r\n", client, machine)
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(client, machine), "-ERR this node has no such file of the snapshot\r\n+OK\r\n")
        cluster.refuses = { _ in false }
        cluster.send("KV.SNAPSHOT TAKE\r\n", client, machine)
        cluster.run(milliseconds: 50)
        #expect(machine.node?.components.replication.archive.items.last?.manifestBytes != nil)
    }
}
