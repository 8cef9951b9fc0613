import Base
import Consensus
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Part of the log becomes unreadable while the node runs. Its effects are still in memory, so the node writes a state file.
@Suite struct LogDamageTests {
    private func cluster(_ nodes: UInt32) throws -> MiniCluster {
        try MiniCluster(nodes) { options in
            options.log.segmentBytes = 1 << 16
            options.stateFiles.fetchChunkBytes = 4096
            options.stateFiles.chunkBytes = 8192
            // Makes the leader read older entries from disk for its followers.
            options.raft.cacheBytesMax = 1 << 12
        }
    }

    private func write(_ range: ClosedRange<Int>, _ machine: MiniCluster.Machine, _ cluster: MiniCluster) {
        let client = cluster.connect(machine)
        for number in range {
            cluster.send("SET key\(number) value-\(number)-\(String(repeating: "v", count: 300))\r\n", client, machine)
            cluster.settle()
        }
        cluster.run(milliseconds: 20)
    }

    private func call(_ command: String, _ machine: MiniCluster.Machine, _ cluster: MiniCluster) -> String {
        let client = cluster.connect(machine)
        cluster.send(command + "\r\n", client, machine)
        cluster.run(milliseconds: 30)
        return cluster.take(client, machine)
    }

    /// Corrupts one byte of the value with this number in the log.
    ///
    /// - Returns: the segment that contains the value.
    @discardableResult
    private func damage(_ number: Int, _ machine: MiniCluster.Machine) throws -> FileName {
        let value = Array("value-\(number)-".utf8)
        for name in machine.disk.files.keys.filter({ $0.text.hasPrefix("log-") }).sorted(by: { $0.text < $1.text }) {
            guard let bytes = machine.disk.files[name],
                let place = bytes.indices.dropLast(value.count).first(where: { bytes[$0...].starts(with: value) })
            else { continue }
            machine.disk.files[name]?[place + value.count + 5] ^= 1
            return name
        }
        throw StorageError.system(file: "log", operation: "find", reason: "value \(number) is not there")
    }

    /// A single node has no replica to recover from.
    @Test func aSingleNodeKeepsRunningAndCanRestart() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        write(1...300, machine, cluster)
        try damage(20, machine)
        cluster.holds = { _, action in if case .extend = action { true } else { false } }
        #expect(call("DEBUG RELOAD NOSAVE", machine, cluster).contains("ERR Error trying to load the log"))
        #expect(machine.exit == nil && machine.lines.contains { $0.contains("continues from its in-memory state") })
        #expect(!machine.lines.contains { $0.contains("empty directory") })
        #expect(call("KV.STATUS", machine, cluster).contains("a part of the log can't be read"))
        expectEqual(call("SET new 1", machine, cluster), "+OK\r\n")
        cluster.holds = { _, _ in false }
        cluster.run(milliseconds: 50)
        #expect(!call("KV.STATUS", machine, cluster).contains("warning"))
        cluster.crash(0)
        try cluster.start(machine)
        try #require(cluster.elect() == 0)
        #expect(call("DBSIZE", machine, cluster) == ":301\r\n" && call("GET new", machine, cluster) == "$1\r\n1\r\n")
    }

    /// A node whose log starts after its only state file. That file is corrupt, and its replacement failed verification.
    private func withoutStateFile() throws -> (MiniCluster, MiniCluster.Machine) {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        write(1...300, machine, cluster)
        try damage(20, machine)
        #expect(call("DEBUG RELOAD NOSAVE", machine, cluster).contains("ERR Error trying to load the log"))
        cluster.run(milliseconds: 50)
        try #require(machine.stateFiles.count == 1 && machine.node?.raft.baseIndex ?? .zero > .zero)
        machine.disk.files[machine.stateFiles[0]]?[5_000] ^= 1
        write(301...301, machine, cluster)
        cluster.published = { machine, name in machine.disk.files[name]?[5_000] ^= 1 }
        #expect(call("DEBUG RELOAD NOSAVE", machine, cluster).contains("ERR Error trying to load the state file"))
        cluster.run(milliseconds: 200)
        try #require(machine.lines.contains { $0.contains("a state file failed verification") })
        cluster.published = { _, _ in }
        return (cluster, machine)
    }

    /// Regression: the reload waited for compacted entries, and blocked log compaction until the node restarted.
    @Test func aReloadWaitsForAStateFileThatCoversTheCompactedLog() throws {
        let (cluster, machine) = try withoutStateFile()
        expectEqual(cluster.ask("DEBUG RELOAD NOSAVE", machine, milliseconds: 200), "+OK\r\n")
    }

    /// Regression: the retry came only after 64 MiB of new log. Until then the node could neither restart nor send its state.
    @Test(arguments: [false, true])
    func stateFilesAreRetriedUntilOneCoversTheCompactedLog(isStopped: Bool) throws {
        let (cluster, machine) = try withoutStateFile()
        #expect(call("KV.STATUS", machine, cluster).contains("that the log depends on is damaged"))
        if isStopped { machine.node?.handle(.shutdownRequested, now: cluster.now, into: &machine.effects) }
        cluster.run(milliseconds: 10_200)
        expectEqual(machine.exit, isStopped ? 0 : nil)
        cluster.crash(0)
        try cluster.start(machine)
        try #require(cluster.elect() == 0)
        expectEqual(call("DBSIZE", machine, cluster), ":301\r\n")
    }

    /// Regression: the replacement had the same name, so its failure removed the original.
    @Test func theOnlyStateFileSurvivesTransientReadErrors() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        write(1...300, machine, cluster)
        try damage(20, machine)
        #expect(call("DEBUG RELOAD NOSAVE", machine, cluster).contains("ERR Error trying to load the log"))
        cluster.run(milliseconds: 50)
        cluster.refusesReads = { $0.text.hasPrefix("state-") }
        #expect(call("DEBUG RELOAD NOSAVE", machine, cluster).contains("ERR Error trying to load the state file"))
        cluster.run(milliseconds: 200)
        try #require(machine.lines.contains { $0.contains("a state file failed verification") })
        cluster.refusesReads = { _ in false }
        cluster.crash(0)
        try cluster.start(machine)
        try #require(cluster.elect() == 0)
        expectEqual(call("DBSIZE", machine, cluster), ":300\r\n")
    }

    /// Without the state file, the next start would fail.
    @Test func aGracefulShutdownWaitsForTheStateFile() throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        write(1...300, machine, cluster)
        try damage(20, machine)
        cluster.holds = { _, action in if case .extend = action { true } else { false } }
        _ = call("DEBUG RELOAD NOSAVE", machine, cluster)
        machine.node?.handle(.shutdownRequested, now: cluster.now, into: &machine.effects)
        cluster.run(milliseconds: 3_000)
        #expect(machine.exit == nil)
        cluster.holds = { _, _ in false }
        cluster.run(milliseconds: 50)
        expectEqual(machine.exit, 0)
        cluster.crash(0)
        try cluster.start(machine)
        try #require(cluster.elect() == 0)
        expectEqual(call("DBSIZE", machine, cluster), ":300\r\n")
    }

    @Test(arguments: [false, true]) func aShutdownWaitsForAsLongAsTheStateFileAdvances(stalls: Bool) throws {
        let cluster = try cluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        write(1...300, machine, cluster)
        try damage(20, machine)
        var readsLeft: Int = 0
        cluster.holds = { _, action in
            guard case .read(let name, _, _) = action, name.text.hasPrefix("state-") else { return false }
            readsLeft -= 1
            return readsLeft < 0
        }
        _ = call("DEBUG RELOAD NOSAVE", machine, cluster)
        machine.node?.handle(.shutdownRequested, now: cluster.now, into: &machine.effects)
        for _ in 0..<3 {
            readsLeft = 1
            cluster.skip(milliseconds: 5_000)
        }
        #expect(machine.exit == nil && machine.node?.shutdownAdvancedAt != nil)
        readsLeft = stalls ? 0 : .max
        cluster.skip(milliseconds: 4_000)
        expectEqual(machine.exit, 0)
        expectEqual(machine.lines.contains { $0.hasPrefix("stopping without a state file") }, stalls)
    }

    @Test(arguments: [false, true]) func aFollowerThatNeedsDamagedEntriesGetsAStateFile(isGone: Bool) throws {
        let cluster = try cluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        let machine = cluster.machines[leader]
        let away = cluster.machines[(leader + 1) % 3]
        write(1...10, machine, cluster)
        cluster.crash((leader + 1) % 3)
        write(11...400, machine, cluster)
        let segment = try damage(100, machine)
        if isGone { cluster.refusesReads = { $0 == segment } }
        try cluster.start(away)
        cluster.run(milliseconds: 1_500)
        #expect(machine.exit == nil)
        #expect(machine.lines.contains { $0.contains("has replaced the unreadable part") }, "\(machine.lines.suffix(9))")
        expectEqual(away.node?.stateFilesInstalled, 1)
        expectEqual(away.node?.machine.digest(), machine.node?.machine.digest())
        cluster.refusesReads = { _ in false }
        for place in 0..<3 { cluster.crash(place) }
        for machine in cluster.machines { try cluster.start(machine) }
        let next = cluster.elect()
        try #require(next >= 0)
        expectEqual(call("DBSIZE", cluster.machines[next], cluster), ":400\r\n")
    }
}
