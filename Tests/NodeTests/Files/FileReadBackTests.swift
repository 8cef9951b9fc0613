import Base
import Consensus
import DistributedSnapshot
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// A node relies on a file only after it has read it back from disk.
@Suite struct FileReadBackTests {
    private func cluster(_ nodes: UInt32, _ configure: @escaping (inout NodeOptions) -> Void = { _ in }) throws -> MiniCluster {
        try MiniCluster(nodes) { options in
            options.log.segmentBytes = 1 << 16
            options.stateFiles.tailBytes = 0
            options.stateFiles.fetchChunkBytes = 4096
            options.stateFiles.chunkBytes = 8192
            options.stateFiles.retryDelay = .milliseconds(50)
            configure(&options)
        }
    }

    private func write(_ count: Int, _ machine: MiniCluster.Machine, _ cluster: MiniCluster) {
        let client = cluster.connect(machine)
        for number in 1...count {
            cluster.send("SET key\(number % 90) \(String(repeating: "v", count: 300))\(number)\r\n", client, machine)
            cluster.settle()
            if number % 40 == 0 { cluster.run(milliseconds: 1) }
        }
        cluster.run(milliseconds: 20)
    }

    private func call(_ command: String, _ machine: MiniCluster.Machine, _ cluster: MiniCluster) -> String {
        let client = cluster.connect(machine)
        cluster.send(command + "\r\n", client, machine)
        cluster.run(milliseconds: 80)
        return cluster.take(client, machine)
    }

    /// Flips a bit in the next file that is published with this name prefix.
    private func corruptNextFile(_ prefix: String, on machine: MiniCluster.Machine, _ cluster: MiniCluster) {
        cluster.published = { other, name in
            guard other === machine, name.text.hasPrefix(prefix) else { return }
            machine.disk.files[name]?[5_000] ^= 1
            cluster.published = { _, _ in }
        }
    }

    @Test func aStateFileThatFailsVerificationReplacesNothing() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        write(100, machine, cluster)
        expectEqual(call("SAVE", machine, cluster), "+OK\r\n")
        write(100, machine, cluster)
        expectEqual(call("SAVE", machine, cluster), "+OK\r\n")
        let node = try #require(machine.node)
        let (files, base) = (machine.stateFiles, node.raft.baseIndex)
        try #require(files.count == 2 && base > .zero)
        #expect(!call("KV.STATUS", machine, cluster).contains("warning"))
        for number in 1...3 {
            write(50, machine, cluster)
            corruptNextFile("state-", on: machine, cluster)
            let reply = call("SAVE", machine, cluster)
            #expect(reply.contains("could not be written") && reply.contains("checksum"), "\(number): \(reply)")
            #expect(machine.stateFiles == files && node.raft.baseIndex == base, "the older files and their log are kept")
            expectEqual(node.components.replication.store.files.map(\.name), files)
        }
        #expect(machine.lines.contains { $0.contains("failed verification") })
        let info = call("INFO persistence", machine, cluster)
        #expect(
            info.contains("rdb_last_bgsave_status:err\r\n") && info.contains("storage_warning:writing the last state file failed")
        )
        #expect(call("KV.STATUS", machine, cluster).contains("writing the last state file failed"))
        // The node is still running, and can restart from its files.
        expectEqual(call("SET key1 new", machine, cluster), "+OK\r\n")
        expectEqual(call("SAVE", machine, cluster), "+OK\r\n")
        #expect(call("INFO persistence", machine, cluster).contains("storage_warning:\r\n"))
        #expect(machine.stateFiles.count == 2 && machine.stateFiles[0] == files[1] && node.raft.baseIndex > base)
        cluster.crash(0)
        try cluster.start(machine)
        cluster.run(milliseconds: 600)
        expectEqual(call("GET key1", machine, cluster), "$3\r\nnew\r\n")
    }

    /// Crashes a single node after three state files in a row were corrupted on disk.
    func crashAfterCorruptStateFiles() throws -> MiniCluster {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        for _ in 0..<3 {
            write(100, machine, cluster)
            corruptNextFile("state-", on: machine, cluster)
            _ = call("SAVE", machine, cluster)
        }
        cluster.crash(0)
        return cluster
    }

    /// The mutant `trustUnread` shows that the node loses its state here without the read-back.
    @Test func corruptStateFilesInARowLoseNothing() throws {
        let cluster = try crashAfterCorruptStateFiles()
        let machine = cluster.machines[0]
        try cluster.start(machine)
        cluster.run(milliseconds: 600)
        expectEqual(call("DBSIZE", machine, cluster), ":90\r\n")
    }

    @Test func aFileWithWrongContentsOrReadErrorsFailsVerification() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        write(100, machine, cluster)
        expectEqual(call("SAVE", machine, cluster), "+OK\r\n")
        let files = machine.stateFiles
        write(10, machine, cluster)
        // Substitute an older file, whose checksums are all valid.
        cluster.published = { machine, name in machine.disk.files[name] = machine.disk.files[files[0]] }
        #expect(call("SAVE", machine, cluster).hasPrefix("-ERR"))
        expectEqual(machine.stateFiles, files)
        cluster.published = { _, _ in }
        cluster.refusesReads = { $0.text.hasPrefix("state-") }
        #expect(call("SAVE", machine, cluster).contains("Input/output error"))
        #expect(machine.stateFiles == files && machine.exit == nil)
        cluster.refusesReads = { _ in false }
        expectEqual(call("SAVE", machine, cluster), "+OK\r\n")
    }

    /// A fetched file is loaded from the receiver's disk. The receiver keeps its old files until the load succeeds.
    @Test func aFetchedFileIsAlsoReadBack() throws {
        let cluster = try cluster(3) { $0.stateFiles.logBytesMin = 1 << 16 }
        let leader = cluster.elect()
        try #require(leader >= 0)
        let (machine, away) = (cluster.machines[leader], cluster.machines[(leader + 1) % 3])
        write(400, machine, cluster)
        cluster.crash((leader + 1) % 3)
        write(900, machine, cluster)
        let before = away.stateFiles
        var rotten = 0
        cluster.published = { other, name in
            guard other === away, name.text.hasPrefix("state-"), rotten < 2 else { return }
            rotten += 1
            away.disk.files[name]?[5_000] ^= 1
        }
        try cluster.start(away)
        cluster.run(milliseconds: 30)
        #expect(before.allSatisfy { away.disk.files[$0] != nil }, "old files are kept until a valid replacement exists")
        cluster.run(milliseconds: 1_500)
        #expect(rotten == 2 && away.node?.stateFilesInstalled == 1)
        expectEqual(away.node?.machine.digest(), machine.node?.machine.digest())
    }

    /// The backoff after failed local state files can last minutes. It must not delay fetching the leader's file.
    @Test func saveBackoffDoesNotDelayFetchingTheLeadersFile() throws {
        let cluster = try cluster(3) { $0.stateFiles.logBytesMin = 1 << 16 }
        let leader = cluster.elect()
        try #require(leader >= 0)
        let (machine, away) = (cluster.machines[leader], cluster.machines[(leader + 1) % 3])
        write(400, machine, cluster)
        cluster.crash((leader + 1) % 3)
        write(900, machine, cluster)
        try cluster.start(away)
        away.node?.components.replication.store.pause(for: .milliseconds(600_000))
        cluster.run(milliseconds: 1_500)
        expectEqual(away.node?.stateFilesInstalled, 1)
    }

    @Test func aPartThatFailsVerificationIsReportedMissing() throws {
        let cluster = try cluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        let (machine, other) = (cluster.machines[leader], cluster.machines[(leader + 1) % 3])
        write(100, machine, cluster)
        corruptNextFile("part-", on: other, cluster)
        _ = call("KV.SNAPSHOT TAKE CAUSAL TIMEOUT 200", machine, cluster)
        cluster.run(milliseconds: 300)
        let manifest = try #require(machine.node?.components.replication.archive.items.last?.manifest)
        #expect(manifest.outcome == .partial && manifest.missing.map(\.node) == [other.id])
        expectEqual(manifest.missing.map(\.reason), [.recordFailed])
        #expect(!other.disk.files.keys.contains { $0.text.hasPrefix("part-") })
        // A manifest is verified too.
        corruptNextFile("cut-", on: machine, cluster)
        _ = call("KV.SNAPSHOT TAKE CAUSAL TIMEOUT 200", machine, cluster)
        cluster.run(milliseconds: 300)
        let item = try #require(machine.node?.components.replication.archive.items.last)
        #expect(item.manifest?.outcome == .complete && item.manifestBytes == nil && item.partBytes != nil)
        #expect(machine.lines.contains { $0.contains("the manifest failed verification") })
    }

    @Test func debugReloadVerifiesTheCurrentStateFile() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        write(50, machine, cluster)
        #expect(call("DEBUG RELOAD NOSAVE", machine, cluster) == "+OK\r\n" && machine.stateFiles.isEmpty)
        #expect(call("DEBUG RELOAD", machine, cluster) == "+OK\r\n" && machine.stateFiles.count == 1)
        let node = try #require(machine.node)
        expectEqual(node.components.replication.store.newest?.index, node.machine.appliedIndex)
        // The state is unchanged, so the same file is read again, now with a flipped bit.
        let name = machine.stateFiles[0]
        machine.disk.files[name]?[5_000] ^= 1
        #expect(call("DEBUG RELOAD", machine, cluster).hasPrefix("-ERR Error trying to load the state file"))
        write(1, machine, cluster)
        corruptNextFile("state-", on: machine, cluster)
        #expect(call("DEBUG RELOAD", machine, cluster).hasPrefix("-ERR Error trying to save the state"))
        #expect(call("DEBUG RELOAD NOW", machine, cluster).hasPrefix("-ERR DEBUG RELOAD only supports"))
        expectEqual(call("DEBUG RELOAD NOFLUSH MERGE", machine, cluster), "+OK\r\n")
    }
}
