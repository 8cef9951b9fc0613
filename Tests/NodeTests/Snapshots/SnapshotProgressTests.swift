import Base
import Consensus
import Database
import DistributedSnapshot
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// The single steps of writing and serving snapshots.
@Suite struct SnapshotProgressTests {
    @Test func traceAndPendingWorkFollowAPartAndItsManifest() throws {
        let console: Console = try Console()
        let (cluster, node) = (console.cluster, console.node.components)
        console.node.channelEvents = []
        let id: SnapshotID = try node.snapshots.coordinator.begin(try #require(node.snapshots.coordinator.requestForAllNodes))
        expectEqual([node.snapshots.parts.wantsDiskMeasurement, node.snapshots.parts.canAdvance], [true, true])
        for file: FileName in [SnapshotFile.part(id).name, SnapshotFile.manifest(id).name] {
            cluster.holds = { _, action in if case .publish(file) = action { true } else { false } }
            cluster.run(milliseconds: 20)
            expectEqual([node.snapshots.parts.isWriting(id), node.snapshots.parts.isWriting(SnapshotID(1))], [true, false])
            expectEqual(
                [
                    node.snapshots.parts.wantsDiskMeasurement, node.snapshots.parts.canAdvance,
                    node.snapshots.coordinator.leak == nil,
                ], [false, false, false])
            let operation: UInt64 = try #require(console.machine.operations.first).number
            expectEqual(
                [
                    node.snapshots.coordinator.diskCompleted(.max), node.snapshots.coordinator.diskRefused(.max, "x"),
                    console.node.context.isTurnWanted,
                ],
                [false, false, false])
            console.machine.operations = []
            console.machine.disk.files[file] = console.machine.disk.files.removeValue(forKey: file.temporary)
            expectEqual([node.snapshots.coordinator.diskCompleted(operation), console.node.context.isTurnWanted], [true, true])
        }
        cluster.settle()
        expectEqual(node.snapshots.coordinator.leak, nil)
        expectEqual(node.replication.archive.space.writtenBytes > 0, true)
        expectLines(
            console.node.channelEvents?.map { "\($0)" } ?? [], "recorded…", "partCreated…", "partStored…", "concluded…", "ended…")

        // A file that is being read is removed afterwards, and counts as free until then.
        let (name, bytes): (FileName, Int) = (SnapshotFile.part(id).name, node.replication.archive.partBytes)
        let reader: ConnectionID = cluster.connect(console.machine)
        node.snapshots.downloads.read(name, offset: 0, count: 1, fileBytes: bytes, for: try #require(node.clients.table[reader]))
        node.replication.archive.remove(id)
        cluster.settle()
        expectEqual([console.machine.disk.files[name]?.count, node.replication.archive.noteMeasurement()], [bytes, bytes])
        cluster.disconnect(reader, console.machine)
        let read: UInt64 = console.node.context.effects.disk.popLast()?.number ?? 0
        expectEqual(
            [node.snapshots.downloads.diskRead(read, .empty), node.snapshots.downloads.diskRead(read, .empty)], [true, false])
        cluster.settle()
        expectEqual([console.machine.disk.files[name]?.count, node.replication.archive.noteMeasurement()], [nil, 0])
    }

    @Test func partWaitsForItsWritesAndReleasesItsViewWhenAborted() throws {
        let console: Console = try Console { $0.stateFiles.operationsMax = 2 }
        let node: NodeComponents = console.node.components
        var jobs: [SnapshotPartJob] = []
        for _ in 0...StateMachine.viewsMax {
            let id: SnapshotID = try node.snapshots.coordinator.begin(try #require(node.snapshots.coordinator.requestForAllNodes))
            jobs.append(try #require(node.replication.archive.jobs.first))
            for operations: [UInt64] in [[1], [1, 2]] {
                jobs.last?.operationsInFlight = operations
                expectEqual(node.snapshots.parts.canAdvance, operations.count == 1)
            }
            console.node.context.isTurnWanted = false
            expectEqual(
                [node.snapshots.coordinator.abort(id), node.snapshots.parts.isIdle, console.node.context.isTurnWanted],
                [true, true, true])
            console.wait(1)
        }
    }

    @Test func lateFilesCountTowardsTheLimitAndADamagedManifestDoesNot() {
        let (archive, now) = (SnapshotArchive(), Now(instant: Instant(nanoseconds: 0), wall: WallTime(microseconds: 0)))
        let ids: [SnapshotID] = (1...200).map { SnapshotID($0) }
        let (parts, damaged): ([FileName], FileName) = (
            ids.map { SnapshotFile.part($0).name }, SnapshotFile.manifest(ids[9]).name
        )
        archive.recover(parts.prefix(9) + [damaged], size: { _ in 1 }, manifest: { _ in nil }, now: now)
        expectEqual(archive.takeDiscarded(), [parts[0]])
        for id in ids[10...11] { archive.end(id, .complete, now: now) }
        archive.stored(part: ids[10], bytes: 1)
        expectEqual(archive.takeDiscarded(), [parts[1]])
        archive.stored(manifest: ids[11], bytes: 1)
        expectEqual(archive.takeDiscarded(), [parts[2]])
        for index in [9, 11, 9, 11] { archive.end(ids[index], .aborted, now: now) }
        expectEqual(archive.takeDiscarded(), [damaged, SnapshotFile.manifest(ids[11]).name])
        archive.noteRemovalRequested(through: 1)
        expectEqual(archive.noteMeasurement(), 3)
        for id in ids[12...128] { archive.record(id, now: now) }
        expectEqual(archive.items.count, 128)
    }

    @Test func localStateWithLongListsRoundTripsAndFillsItsSlicesExactly() throws {
        let bench: Bench = try Bench()
        bench.lead()
        let original: LocalState = LocalState(bench.context, bench.replica, bench.proposer.queue)
        var states: [LocalState] = Array(repeating: original, count: 4)
        states[0].termRuns = Array(repeating: original.termRuns[0], count: 200)
        states[1].progress = Array(repeating: original.progress[0], count: 200)
        states[2].sessions = Array(repeating: .init(nodeIncarnation: original.nodeIncarnation, lastApplied: 1), count: 200)
        (states[3].vote, states[3].leader) = (nil, nil)
        for _ in 0..<4 {
            states[3].lastIndex = states[3].lastIndex.next
            states[3].tail.append(Entry(term: original.term, index: states[3].lastIndex, kind: .command, payload: []))
        }
        for state in states { expectEqual(encodedBytes(state.encode).withView { LocalState(decoding: $0) == state }, true) }
        states[3].tail[3] = Entry(
            term: original.term, index: states[3].lastIndex, kind: .command, payload: wireIntegers(1, 2, 3, 4, 5))
        var encoder: LocalState.Encoder = LocalState.Encoder(states[3])
        let buffer: ByteBuffer = ByteBuffer()
        let sizes: [Int] = (0..<5).map { _ in
            let start: Int = buffer.count
            _ = encoder.encode(into: buffer, budgetBytes: 26)
            return buffer.count - start
        }
        expectEqual(sizes[1...], [26, 39, 26, 1])
    }

    @Test func logReplyHasAtMost4096EntriesAndNamesNoLeaderAsZero() throws {
        let bench: Bench = try Bench()
        bench.follow()
        let term: Term = bench.replica.raft.term
        let entries: [Entry] = (1...4098).map { Entry(term: term, index: LogIndex($0), kind: .command, payload: []) }
        bench.receive(
            .append(.init(previousIndex: .zero, previousTerm: .zero, entries: entries, commitIndex: LogIndex(4097), readRound: 0))
        )
        bench.loseLeader()
        let connection: ClientConnection = bench.connect()
        for (first, count): (StaticString, Int) in [("0", 0), ("1", 4096), ("4097", 1), ("4098", 0)] {
            bench.components.snapshots.logExporter.serve(from: ByteView(first), to: connection)
            expectEqual(connection.output.view.text.prefix(50).split(separator: "\r\n")[4...5], [":0", "$\(count * 13)"])
            connection.output.removeAll()
        }
    }

    @Test func rdbDownloadAsksForTurnsUntil512KiBAreUnsentAndThenForOneReport() throws {
        let bench: Bench = try Bench()
        bench.joinCluster()
        try bench.execute("SETRANGE k 900000 x")
        let (downloads, connection) = (bench.components.commands.rdbDownloads, bench.connect())
        connection.rdbRequest = [.endMark, .fileOnly]
        bench.takeTurnRequest()
        expectEqual(
            [downloads.begin(connection, inTransaction: false), bench.takeTurnRequest(), downloads.leak != nil],
            [true, true, true])
        let filler: String = String(repeating: String(repeating: "x", count: 1024), count: 512)
        for round in 1...3 {
            connection.output.removeAll()
            connection.output.append(text: filler)
            for _ in 0..<2 {
                downloads.afterProposing()
                bench.clients.requestOutputReports()
                expectEqual([bench.context.effects.awaitOutput.count, bench.takeTurnRequest() ? 1 : 0], [round, 0])
            }
            connection.output.consume(1)
            bench.pass(milliseconds: 59_999)
            downloads.afterProposing()
            #expect(bench.takeTurnRequest())
            expectEqual(downloads.activeDeadline, bench.context.now.instant + .milliseconds(60_000))
        }
        expectEqual(connection.output.count >> 10, 575)
        bench.pass(milliseconds: 60_000)
        downloads.afterProposing()
        expectEqual(
            [connection.output.isEmpty, connection.isIdle, connection.isClosing, downloads.leak == nil], [true, true, true, true])
    }
}
