import Base
import Consensus
import Database
import Node
import Storage
import Testing

@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// State files on whole nodes: writing them, loading them at start-up, and sending them to a lagging node.
@Suite struct StateFileTests {
    /// Log segments of 64 KiB and a state file per 64 KiB of log, so a few hundred commands exercise every step.
    private func cluster(_ nodes: UInt32) throws -> MiniCluster {
        try MiniCluster(nodes) { options in
            options.log.segmentBytes = 1 << 16
            options.stateFiles.logBytesMin = 1 << 16
            options.stateFiles.tailBytes = 1 << 14
            options.stateFiles.fetchChunkBytes = 4096
            options.stateFiles.chunkBytes = 8192
        }
    }

    private func write(_ range: ClosedRange<Int>, _ client: ConnectionID, _ machine: MiniCluster.Machine, _ cluster: MiniCluster)
    {
        for number in range {
            cluster.send("SET key\(number % 50) \(String(repeating: "v", count: 200))\(number)\r\nINCR n\r\n", client, machine)
            cluster.settle()
            if number % 40 == 0 { cluster.run(milliseconds: 1) }
        }
        cluster.run(milliseconds: 20)
    }

    @Test func theLogStaysBoundedAndTheNodeRestartsAfterCompaction() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        let client = cluster.connect(machine)
        var sizes: [Int] = []
        for round in 0..<6 {
            write(round * 200 + 1...round * 200 + 200, client, machine, cluster)
            sizes.append(machine.disk.files.values.reduce(0) { $0 + $1.count })
        }
        let node = try #require(machine.node)
        #expect(node.stateFilesWritten >= 10)
        #expect(node.raft.baseIndex > .zero)
        expectEqual(machine.stateFiles.count, 2)
        #expect(sizes[5] <= sizes[2] + 1 << 16, "the directory does not grow: \(sizes)")
        let digest = node.machine.digest()
        let lastIndex = node.raft.lastIndex
        cluster.crash(0)
        try cluster.start(machine)
        expectEqual(cluster.elect(), 0)
        let again = try #require(machine.node)
        #expect(again.raft.lastIndex >= lastIndex && again.raft.baseIndex > .zero)
        let reader = cluster.connect(machine)
        cluster.send("GET n\r\n", reader, machine)
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(reader, machine), "$4\r\n1200\r\n")
        #expect(again.machine.appliedIndex > lastIndex || again.machine.digest() == digest)
        cluster.send("DEBUG RELOAD\r\n", reader, machine)
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(reader, machine), "+OK\r\n")
    }

    @Test func startUpFallsBackToTheOlderFileIfTheNewestIsDamaged() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        let client = cluster.connect(machine)
        write(1...600, client, machine, cluster)
        let names = machine.stateFiles
        try #require(names.count == 2)
        let size = try #require(machine.disk.files[names[1]]?.count)
        cluster.crash(0)
        let disk = machine.disk.files
        for position in [9, 3000, size / 2, size - 100] {
            machine.disk.files = disk
            machine.disk.files[names[1]]?[position] ^= 1
            machine.effects = NodeEffects()
            // Byte 9 is the format version. An unknown version is an error, and the file is not skipped.
            if position == 9 {
                #expect(throws: StorageError.self) { try cluster.start(machine) }
                continue
            }
            machine.lines.removeAll()
            try cluster.start(machine)
            try #require(cluster.elect() == 0)
            #expect(machine.lines.contains { $0.contains(names[1].text) && $0.contains("damaged") })
            let reader = cluster.connect(machine)
            cluster.send("GET n\r\n", reader, machine)
            cluster.run(milliseconds: 5)
            expectEqual(cluster.take(reader, machine), "$3\r\n600\r\n")
            cluster.crash(0)
        }
        // With both files damaged, the compacted log can't rebuild the state.
        machine.disk.files = disk
        machine.effects = NodeEffects()
        for name in names { machine.disk.files[name]?[size / 2] ^= 1 }
        do {
            try cluster.start(machine)
            Issue.record("a log without its beginning was accepted")
        } catch let error as StorageError {
            #expect("\(error)".contains("no other state file reaches it") && "\(error)".contains("state-"), "\(error)")
        }
        for name in names { machine.disk.files[name] = nil }
        machine.effects = NodeEffects()
        do {
            try cluster.start(machine)
            Issue.record("a log without its beginning was accepted")
        } catch let error as StorageError {
            #expect("\(error)".contains("is missing: the log starts after it"), "\(error)")
        }
    }

    @Test func aFollowerThatNeedsCompactedEntriesGetsAStateFile() throws {
        let cluster = try cluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        let machine = cluster.machines[leader]
        let away = (leader + 1) % 3
        let client = cluster.connect(machine)
        write(1...20, client, machine, cluster)
        cluster.crash(away)
        write(21...900, client, machine, cluster)
        #expect(try #require(machine.node).raft.baseIndex > LogIndex(100))
        try cluster.start(cluster.machines[away])
        cluster.run(milliseconds: 600)
        let node = try #require(cluster.machines[away].node)
        expectEqual(node.stateFilesInstalled, 1)
        #expect(cluster.machines[away].lines.contains { $0.contains("installed the state file of node") })
        let digests = cluster.machines.compactMap { $0.node?.machine.digest() }
        #expect(digests.count == 3 && digests.allSatisfy { $0 == digests[0] })
        // It is a full member again: it serves clients and can restart from the fetched file.
        let reader = cluster.connect(cluster.machines[away])
        cluster.send("INCR n\r\nGET n\r\n", reader, cluster.machines[away])
        cluster.run(milliseconds: 50)
        expectEqual(cluster.take(reader, cluster.machines[away]), ":901\r\n$3\r\n901\r\n")
        cluster.crash(away)
        try cluster.start(cluster.machines[away])
        cluster.run(milliseconds: 600)
        expectEqual(cluster.machines[away].node?.stateFilesInstalled, 0)
        expectEqual(cluster.machines[away].node?.machine.digest(), machine.node?.machine.digest())
    }

    /// The third node is down and needs entries that the leader has compacted.
    private func clusterWithWholeLogAtOneFollower() throws -> (
        MiniCluster, leader: MiniCluster.Machine, successor: MiniCluster.Machine, behind: MiniCluster.Machine
    ) {
        let cluster = try cluster(3)
        let first = cluster.elect()
        try #require(first >= 0)
        let (next, away) = ((first + 1) % 3, (first + 2) % 3)
        let (leader, successor, behind) = (cluster.machines[first], cluster.machines[next], cluster.machines[away])
        let usual = cluster.configure
        cluster.configure = { options in
            usual(&options)
            if options.id == successor.id { options.stateFiles.logBytesMin = 1 << 30 }
        }
        cluster.crash(next)
        try cluster.start(successor)
        cluster.run(milliseconds: 600)
        cluster.crash(away)
        write(1...900, cluster.connect(leader), leader, cluster)
        return (cluster, leader, successor, behind)
    }

    /// Raft paper, Figure 13, step 6. This needs a second leader that has the whole log but not yet the first leader's commit
    /// index.
    @Test(.long, arguments: [false, true])
    func entriesAfterAStateFileAreKeptWhenItIsInstalled(crashesBeforeTheirWrite: Bool) throws {
        let (cluster, leader, successor, behind) = try clusterWithWholeLogAtOneFollower()
        let (first, next, away) = (Int(leader.id.rawValue) - 1, Int(successor.id.rawValue) - 1, Int(behind.id.rawValue) - 1)
        try #require(cluster.ask("SAVE", leader, milliseconds: 100) == "+OK\r\n")
        let end = try #require(leader.node).raft.commitIndex
        cluster.crash(next)

        var holdsFile = true
        cluster.holds = { machine, action in
            guard machine === behind, let raft = machine.node?.raft else { return false }
            if case .read(let name, _, _) = action { return holdsFile && StateFileFormat.stateFile(name) != nil }
            if case .write = action { return raft.lastIndex >= end }
            return false
        }
        try cluster.start(behind)
        for _ in 0..<3_000 where behind.stateFiles.isEmpty { cluster.run(milliseconds: 1) }
        cluster.crash(first)
        try cluster.start(successor)
        let node = try #require(behind.node)
        for _ in 0..<5_000 where node.raft.lastIndex < end { cluster.run(milliseconds: 1) }
        let last = node.raft.lastIndex
        try #require(last > end && node.raft.commitIndex < end)
        holdsFile = false
        cluster.run(milliseconds: 20)
        #expect(node.stateFilesInstalled == 1 && node.raft.baseIndex == end && node.raft.lastIndex >= last)

        cluster.holds = { _, _ in false }
        if !crashesBeforeTheirWrite { expectEqual(cluster.ask("GET n", behind, milliseconds: 2_000), "$3\r\n900\r\n") }
        cluster.crash(away)
        try cluster.start(behind)
        expectEqual(cluster.ask("INCR n", behind, milliseconds: 3_000), ":901\r\n")
        expectEqual(behind.node?.machine.digest(), successor.node?.machine.digest())
    }

    @Test func aFetchIsCancelledWhenEntriesArriveBeforeItsFirstChunk() throws {
        let (cluster, leader, successor, behind) = try clusterWithWholeLogAtOneFollower()
        cluster.holds = { machine, action in if case .read = action { machine === leader } else { false } }
        try cluster.start(behind)
        cluster.run(milliseconds: 600)
        try #require(behind.lines.contains { $0.contains("fetching a state file") })
        cluster.crash(Int(leader.id.rawValue) - 1)
        cluster.run(milliseconds: 4_000)
        expectEqual(behind.node?.machine.digest(), successor.node?.machine.digest())
        #expect(behind.node?.stateFilesInstalled == 0 && behind.node?.leak == nil)
    }

    @Test func saveAnswersWhenTheStateIsOnDisk() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        let client = cluster.connect(machine)
        cluster.send("SET a 1\r\nLASTSAVE\r\nSAVE\r\n", client, machine)
        cluster.run(milliseconds: 20)
        expectEqual(
            cluster.take(client, machine), "+OK\r\n:1700000000\r\n+OK\r\n",
            "without a state file, LASTSAVE is the node's start time")
        expectEqual(machine.stateFiles.count, 1)
        cluster.send("LASTSAVE\r\nBGSAVE\r\n", client, machine)
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(client, machine), ":1700000000\r\n+Background saving started\r\n")
        cluster.send("SET a 2\r\nBGSAVE\r\nBGSAVE\r\nSAVE\r\nBGSAVE SCHEDULE\r\nBGSAVE NOW\r\n", client, machine)
        cluster.run(milliseconds: 50)
        let replies = cluster.take(client, machine)
        #expect(
            replies.hasPrefix("+OK\r\n+Background saving started\r\n-ERR Background save already in progress\r\n"), "\(replies)")
        #expect(replies.hasSuffix("+Background saving scheduled\r\n-ERR syntax error\r\n"))
        cluster.send("INFO persistence\r\n", client, machine)
        cluster.run(milliseconds: 20)
        let text = cluster.take(client, machine)
        for field in ["rdb_bgsave_in_progress:0", "rdb_last_bgsave_status:ok", "rdb_changes_since_last_save:0"] {
            #expect(text.contains(field + "\r\n"), "\(field) in \(text)")
        }
    }

    /// A failed write is harmless: the log is kept, and a later attempt starts afresh.
    @Test func aFailedSaveIsReportedAndRetried() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        let client = cluster.connect(machine)
        cluster.send("SET a 1\r\n", client, machine)
        cluster.run(milliseconds: 5)
        cluster.refusesGrowingFiles = true
        cluster.send("SAVE\r\nSET a 2\r\n", client, machine)
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(client, machine), "+OK\r\n-ERR the state file could not be written: the disk is full\r\n+OK\r\n")
        #expect(machine.stateFiles.isEmpty)
        cluster.refusesGrowingFiles = false
        // The node retries automatically, and then clears the warning.
        cluster.send("INFO persistence\r\n", client, machine)
        cluster.run(milliseconds: 9_000)
        #expect(cluster.take(client, machine).contains("storage_warning:writing the last state file failed"))
        cluster.run(milliseconds: 1_500)
        cluster.send("INFO persistence\r\n", client, machine)
        cluster.run(milliseconds: 5)
        let info = cluster.take(client, machine)
        #expect(info.contains("storage_warning:\r\n") && info.contains("rdb_last_bgsave_status:ok"))
        cluster.send("SAVE\r\nGET a\r\n", client, machine)
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(client, machine), "+OK\r\n$1\r\n2\r\n")
        expectEqual(machine.stateFiles.count, 1)
    }
}
