import Base
import Commands
import Compression
import Consensus
import DistributedSnapshot
import RESP
import Storage
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Node
@testable import NodeTestSupport
@testable import Restoring
@testable import StorageTestSupport
@testable import TestSupport

/// Snapshot directories that store one database for each shard.
@Suite struct StoredSnapshotTests {
    /// Takes a snapshot some turns after a write, so that the nodes record at different indexes.
    private func cut(_ cluster: MiniCluster, after turns: Int) throws -> [SnapshotPartFile] {
        let machine = cluster.machines[0]
        cluster.send("MSET a \(turns) b \(turns)\r\n", cluster.connect(machine), machine)
        for _ in 0..<turns { cluster.settle(rounds: 1) }
        cluster.send("KV.SNAPSHOT TAKE TIMEOUT 1000\r\n", cluster.connect(machine), machine)
        cluster.run(milliseconds: 150)
        let id = machine.node?.components.replication.archive.items.last?.manifest?.id
        return try cluster.parts(of: #require(id))
    }

    private func store(
        _ parts: [SnapshotPartFile], of cluster: MiniCluster, skipsDatabases: Bool = false,
        editing edit: (Entry) -> Entry = { $0 }
    ) throws
        -> SnapshotFiles
    {
        let disk = MemoryDisk()
        for (part, machine) in zip(parts, cluster.machines) {
            let base = parts.map(\.header).filter { $0.nodeID.shard == machine.id.shard }.min { $0.index < $1.index }!
            let bytes = machine.disk.files[SnapshotFile.part(part.part.id).name]!
            let raft = machine.node!.raft
            let derivation =
                base.index == part.header.index
                ? Derivation(base: base.nodeID)
                : Derivation(of: part.header, from: base) {
                    $0 > raft.commitIndex ? [] : raft.entries(from: $0, through: $0)?.map(edit)
                }
            let encoded = try #require(machine.node?.components.replication.archive[part.part.id]?.outline)
            let outline = try #require(encoded.withView { PartOutline(decoding: $0, partBytes: bytes.count) })
            var reducer = PartReducer(
                file: "part", part.header, try #require(derivation), outline: skipsDatabases ? outline.state : nil,
                commands: .standard)
            let skipped = skipsDatabases ? outline.database : 0..<0
            try bytes.withView {
                try reducer.append($0.slice(0, skipped.lowerBound))
                if skipsDatabases { try reducer.skipDatabase(byteCount: skipped.count) }
                try reducer.append($0.dropFirst(skipped.upperBound))
            }
            disk.files[StoredPart.fileName(of: machine.id)] = try reducer.finish().flatMap(\.buffer.view.array)
            if base.nodeID == machine.id {
                disk.files[StoredPart.stateFileName(of: machine.id)] = bytes.withView(Compressor.compress)
            }
        }
        return SnapshotFiles(DecompressingSource(disk), path: "backup", clusterID: cluster.clusterID, commands: .standard)
    }

    @Test(arguments: [false, true]) func everyNodesDatabaseAndOutlineFollowFromOneState(skipsDatabases: Bool) throws {
        let cluster = try MiniCluster.serving(shards: 2, nodes: 3)
        _ = cluster.call("RPUSH list x 1", "HSET hash f v", "SET later x EX 1000", "ZADD scores 1 m", "SETRANGE long 70000 x")
        var (derived, shares) = (0, 0)
        for turns in 0..<12 {
            let parts = try cut(cluster, after: turns)
            let files = try store(parts, of: cluster, skipsDatabases: skipsDatabases)
            for whole in parts {
                let part = try files.part(StoredPart.fileName(of: whole.header.nodeID))
                let outline = try files.outline(of: part)
                expectEqual(part.state, whole.state)
                expectEqual(part.part, whole.part)
                expectEqual(outline.keyCount, whole.machine.storedKeyCount)
                expectEqual(outline.contentDigest, whole.machine.contentDigest())
                expectEqual(String(describing: outline.shard), String(describing: ShardOutline(whole.machine)))
                try expectEqual(files.wholePart(part.name).machine.digest(), whole.machine.digest())
                derived += part.derivation?.entries.count ?? 0
                shares += outline.shard?.transactions.shares.count ?? 0
            }
        }
        expectEqual([derived > 0, shares > 0], [true, true])
    }

    @Test func aDerivedDatabaseWithAnotherDigestIsReported() throws {
        let cluster = try MiniCluster(3)
        _ = cluster.elect()
        _ = cluster.call("SET a 0")
        var mismatches = 0
        for turns in 0..<8 {
            let parts = try cut(cluster, after: turns)
            let files = try store(parts, of: cluster) { entry($0.index.rawValue, term: $0.term) }
            for whole in parts {
                let loaded = try files.load(files.part(StoredPart.fileName(of: whole.header.nodeID)))
                expectEqual(loaded.mismatch == nil, loaded.machine.digest() == whole.machine.digest())
                if loaded.mismatch != nil { mismatches += 1 }
            }
        }
        expectEqual(mismatches > 0, true)
    }

    // MARK: when a database can't be derived

    private func entry(_ index: UInt64, term: Term = Term(1), internalCommand words: [[UInt8]] = []) -> Entry {
        let payload = ByteBuffer.bytes { payload in
            CommandBatch.beginPayload(time: WallTime(microseconds: 1), seed: 1, to: payload)
            if words.isEmpty { return }
            let arguments = Arguments()
            arguments.replace(with: words)
            let item = ByteBuffer.bytes {
                CommandBatch.appendItem(.internalCommand, database: 0, connection: 0, arguments: arguments, to: $0)
            }
            CommandBatch.appendBatchHeader(
                owner: NodeID(1), incarnation: Incarnation(1), first: 1, count: 1, byteCount: item.count, to: payload)
            payload.append(item)
        }
        return Entry(term: term, index: LogIndex(index), kind: .command, payload: payload)
    }

    /// The indexes that lead from entry 4 to entry 6, from a log that serves one entry at a time.
    private func derived(from log: [Entry]) -> [UInt64]? {
        let headers = [UInt64(4), 6].map {
            StateFileHeader(
                clusterID: ClusterID(high: 1, low: 1), nodeID: NodeID(1), group: .first, fileID: 1, index: LogIndex($0),
                term: Term(1),
                time: WallTime(microseconds: 1), configuration: Configuration(voters: [NodeID(1)]))
        }
        return Derivation(of: headers[1], from: headers[0]) { index in log.filter { $0.index == index } }?.entries.map(
            \.index.rawValue)
    }

    @Test func compactedForeignOrTooLargeEntriesGiveNoDerivation() {
        expectEqual(derived(from: [entry(5), entry(6), entry(7)]), [5, 6])
        expectEqual(derived(from: [entry(6), entry(7)]), nil)
        expectEqual(derived(from: [entry(5), entry(6, term: Term(2))]), nil)
        let large = [[InternalCommand.cacheScript.rawValue], [UInt8](repeating: 0, count: 9 << 20)]
        expectEqual(derived(from: [entry(5, internalCommand: large), entry(6)]), [5, 6])
        expectEqual(derived(from: [entry(5, internalCommand: large), entry(6, internalCommand: large)]), nil)
    }

    @Test(arguments: [4, 5, 6] as [UInt64]) func aKilledScriptInBetweenGivesNoDerivation(killed: UInt64) {
        let numbers = [killed, 1].map { number in ByteBuffer.bytes { $0.append(integer: number) } }
        let kill = entry(9, internalCommand: [[InternalCommand.killScript.rawValue]] + numbers)
        expectEqual(derived(from: [entry(5), entry(6), entry(7), entry(8), kill]), killed == 4 ? [5, 6] : nil)
    }

    @Test func anUnappliedChangeOfTheShardCountIsRecognized() {
        let requests: [ShardRequest] = [.drop(SlotMap(shardCount: 2)), .abort(id: 1, reason: "test")]
        let found = requests.map { entry(1, internalCommand: $0.words).payload.withView(CommandBatch.mayChangeShardCount) }
        expectEqual(found, [true, false])
    }
}
