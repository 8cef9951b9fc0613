import Base
import Consensus
import Database
import DistributedSnapshot
import HTTP
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

@Suite struct SnapshotTranscriptTests {
    @Test func subcommandsCheckTheirArguments() throws {
        let console = try Console()
        console.expect(
            """
            KV.SNAPSHOT TAKE other => -ERR syntax error
            KV.SNAPSHOT TAKE TIMEOUT => -ERR syntax error
            KV.SNAPSHOT TAKE TIMEOUT 0 => -ERR the timeout of a snapshot is 1 to 3600000 milliseconds
            KV.SNAPSHOT TAKE TIMEOUT 3600001 => -ERR the timeout of a snapshot is 1 to 3600000 milliseconds
            KV.SNAPSHOT STATUS 0 => -ERR no such snapshot is known to this node
            KV.SNAPSHOT STATUS -1 => -ERR no such snapshot is known to this node
            KV.SNAPSHOT ABORT x => -ERR no such snapshot is known to this node
            KV.SNAPSHOT ABORT 1 => -ERR no such snapshot is known to this node
            KV.SNAPSHOT REMOVE 1 => -ERR no such snapshot is known to this node
            KV.SNAPSHOT FETCH 1 PART 0 4096 => -ERR no such snapshot is known to this node
            KV.SNAPSHOT LOG -1 => -ERR value is not an integer or out of range
            KV.SNAPSHOT LOG 0 => [:1 … :1 '' 0 :1 …-0]
            KV.SNAPSHOT LIST => []
            """)
        let id: String = console.ask("KV.SNAPSHOT TAKE CAUSAL TIMEOUT 3600000 STRICT")
        console.wait(100)
        expectLines(
            console.takeLog(), "snapshot \(id) started, requested by 10.9.9.9:1",
            "snapshot \(id) is complete and strict: 1 parts, 0 frames in flight")
        let snapshot = SnapshotID(try #require(UInt64(id)))
        let sizes: [Int] = [SnapshotFile.part(snapshot), .manifest(snapshot)].map {
            console.machine.disk.files[$0.name]?.count ?? 0
        }
        let range: String = "-ERR offset and count must be multiples of 4096, the count at most 1048576, … of \(sizes[0]) bytes"
        let summary: String =
            "id \(id) initiator :1 state complete strict :1 recorded-at :\(snapshot.milliseconds) part stored part-bytes :\(sizes[0]) "
            + "manifest-bytes :\(sizes[1]) in-flight :0 in-flight-bytes :0"
        console.expect(
            """
            KV.SNAPSHOT LIST => [[\(summary)]]
            KV.SNAPSHOT STATUS \(id) => [\(summary) parts [[node :1 … strict :1 … in-flight-bytes :0]] missing [] channels [] contradictions []]
            KV.SNAPSHOT ABORT \(id) => -ERR the snapshot has finished
            KV.SNAPSHOT FETCH \(id) other 0 4096 => -ERR syntax error
            KV.SNAPSHOT FETCH \(id) PART -4096 4096 => \(range)
            KV.SNAPSHOT FETCH \(id) PART 1 4096 => \(range)
            KV.SNAPSHOT FETCH \(id) PART 0 0 => \(range)
            KV.SNAPSHOT FETCH \(id) PART 0 4097 => \(range)
            KV.SNAPSHOT FETCH \(id) PART 0 1052672 => \(range)
            KV.SNAPSHOT FETCH \(id) PART \((sizes[0] + 4095) / 4096 * 4096) 4096 => \(range)
            KV.SNAPSHOT FETCH \(id) MANIFEST 0 1048576 => [:\(sizes[1]) …]
            KV.SNAPSHOT FETCH \(id) OUTLINE 0 4096 => [:45 …]
            """)
        console.cluster.refusesReads = { _ in true }
        console.expect(
            """
            KV.SNAPSHOT FETCH \(id) PART 0 4096 => -ERR the file can't be read: …
            INFO all => …last_backup_timestamp_seconds:0…cmdstat_kv.snapshot|fetch:calls=11,…failed_calls=9…
            """)
    }

    @Test func anOpenSnapshotCanBeAbortedButNotRemoved() throws {
        let console = try Console()
        console.cluster.isDiskRunning = false
        let ids: [String] = (0..<2).map { console.ask("KV.SNAPSHOT TAKE CAUSAL" + ($0 == 0 ? "" : " TIMEOUT 1")) }
        console.expect(
            """
            KV.SNAPSHOT STATUS \(ids[0]) => [… state open strict :0 … part recording part-bytes :0 manifest-bytes :0 … in-flight-bytes :0]
            KV.SNAPSHOT REMOVE \(ids[0]) => -ERR the snapshot is still in progress
            KV.SNAPSHOT FETCH \(ids[0]) PART 0 4096 => -ERR this node has no such file of the snapshot
            KV.SNAPSHOT ABORT \(ids[0]) => +OK
            KV.SNAPSHOT STATUS \(ids[0]) => [… state aborted strict :0 … part none …]
            KV.SNAPSHOT REMOVE \(ids[0]) => +OK
            KV.SNAPSHOT LIST => [[id \(ids[1]) …]]
            """)
    }

    @Test func theDefaultTimeoutGrowsWithTheState() throws {
        let console = try Console { $0.stateFiles.busyBytesPerSecond = 100_000 }
        console.cluster.isDiskRunning = false
        // Twice the time to write the state and read it back.
        let limit = UInt64(10_000 + 4 * console.node.machine.usedMemory / 100)
        let id: String = console.ask("KV.SNAPSHOT TAKE CAUSAL")
        // The part is encoded by then, and makes no further progress.
        console.wait(100)
        let isOpen: [Bool] = [limit - 101, 2].map { (milliseconds: UInt64) in
            console.wait(milliseconds)
            return console.ask("KV.SNAPSHOT STATUS \(id)").contains("state open")
        }
        expectEqual(isOpen, [true, false])
    }

    @Test func aPartialSnapshotShowsItsPartsChannelsAndMissingNodes() throws {
        let console = try Console(nodes: 3)
        let (own, cluster) = (Int(console.node.id.rawValue), console.cluster)
        let (other, missing) = (own % 3 + 1, (own + 1) % 3 + 1)
        cluster.run(milliseconds: 20)
        cluster.crash(missing - 1)
        // The paused node answers the heartbeats only when the marker arrives, so its responses are in flight.
        cluster.paused = [other - 1]
        cluster.run(milliseconds: 120)
        let id: String = console.ask("KV.SNAPSHOT TAKE CAUSAL TIMEOUT 100")
        cluster.paused = []

        cluster.run(milliseconds: 150)
        let status: String = console.ask("KV.SNAPSHOT STATUS \(id)")
        func sum(_ field: String) -> Int {
            status.split(separator: " \(field) :").dropFirst().reduce(0) { $0 + (Int($1.prefix { $0.isNumber }) ?? 0) }
        }
        // The summary, this node's part and the channel each count them.
        let (frames, bytes): (Int, Int) = (sum("in-flight") / 3, sum("in-flight-bytes") / 3)
        let inFlight: String = "in-flight :\(frames) in-flight-bytes :\(bytes)"
        #expect(frames > 0 && bytes > frames * PeerFrame.headerBytes && status.ranges(of: inFlight).count == 3, "\(status)")
        console.expect(
            """
            KV.SNAPSHOT STATUS \(id) => [… state partial strict :0 … missing [[node :\(missing) reason …]] channels […] contradictions []]
            KV.SNAPSHOT STATUS \(id) => …[from :\(other) to :\(own) number :… delivered :… \(inFlight) lost :0 exact :1]…
            """)
        #expect(
            console.takeLog().contains {
                $0.fits("snapshot \(id) is partial: 2 parts, \(frames) frames in flight; node \(missing): …")
            })
        let text: String = console.get("/cluster.json")
        #expect(
            text.fits(
                #"…"snapshots":[{"id":"\#(id)",…"state":"partial",…"initiator":\#(own),"nodes":[{"id":1,…{"id":2,…{"id":3,…"#))
        expectEqual(text.ranges(of: #""problem":"""#).count, 2)
        #expect(text.hasSuffix(#""inFlight":[{"from":\#(other),"to":\#(own),"frames":\#(frames)}]}]}"#))
        // Another node knows only its incoming channels.
        let participant: MiniCluster.Machine = cluster.machines[other - 1]
        participant.node?.handle(.httpRequest(.init(1), path: "/cluster.json"), now: cluster.now, into: &participant.effects)
        let partial: String = participant.effects.answers.first?.response.body ?? ""
        #expect(partial.ranges(of: #""problem":"""#).count == 2 && partial.hasSuffix(#""inFlight":[]}]}"#), "\(partial)")
        let whole: String = console.ask("KV.SNAPSHOT TAKE WHOLE CAUSAL TIMEOUT 10")
        cluster.run(milliseconds: 30)
        console.expect("KV.SNAPSHOT STATUS \(whole) => [… state aborted …]")
    }

    @Test func withoutAFreeViewAPartAndADownloadFail() throws {
        let console = try Console()
        let views = (0..<StateMachine.viewsMax).compactMap { _ in console.node.machine.openView() }
        let reason: String = "8 point-in-time views are open, which is the limit"
        let id: String = console.ask("KV.SNAPSHOT TAKE")
        #expect(console.takeLog().contains("snapshot \(id): \(reason)"))
        console.expect(
            """
            REPLCONF capa eof rdb-only 1 => +OK
            SYNC => -ERR can't send an RDB file: \(reason)
            PING => +PONG
            REPLCONF rdb-filter-only functions => +OK
            """)
        console.cluster.send("SYNC\r\n", ConnectionID(1), console.machine)
        console.cluster.settle()
        let file: String = console.cluster.take(ConnectionID(1), console.machine)
        #expect(file.fits("$EOF:\(file.suffix(40))\r\nREDIS…"))
        expectEqual(console.machine.closed, [1])
        expectLines(
            console.takeLog(), "the RDB download of client 10.9.9.9:1 failed: \(reason)", "sent an RDB file to client 10.9.9.9:1")
        for view in views { view.cancel() }
    }

    @Test func syncNeedsBothOptionsOfRedisCLI() throws {
        try Console().expect(
            """
            REPLCONF capa => -ERR REPLCONF is not supported…
            REPLCONF capa eof rdb-only => -ERR REPLCONF is not supported…
            REPLCONF capa eof rdb-only 0 => -ERR REPLCONF is not supported…
            REPLCONF rdb-filter-only keys => -ERR REPLCONF is not supported…
            REPLCONF capa psync2 rdb-only 1 => +OK
            SYNC => -ERR SYNC is not supported…
            REPLCONF capa eof => +OK
            CLIENT TRACKING on => +OK
            SYNC => -ERR SYNC needs a connection without MULTI, subscriptions, MONITOR or CLIENT TRACKING
            2> REPLCONF capa eof => +OK
            2> SYNC => -ERR SYNC is not supported…
            """)
    }

    @Test(arguments: [false, true]) func aDownloadEndsWhenTheNodeStopsOrResyncs(stops: Bool) throws {
        let bench = try Bench()
        #expect(bench.ask("REPLCONF capa eof rdb-only 1") == "+OK" && bench.ask("SYNC") == "" && bench.takeTurnRequest())
        if stops { bench.components.shutdown.begin() } else { bench.components.files.installer.markDiverged("a test") }
        bench.components.commands.rdbDownloads.afterProposing()
        let reason: String = stops ? "shutting down" : "resyncing from the leader"
        expectEqual(bench.takeOutput(of: try #require(bench.clients[1])), "-ERR can't send an RDB file: this node is \(reason)")
    }

    @Test func eightReadsOfTheLogMayBeInProgress() throws {
        let console = try Console { ($0.raft.cacheBytesMax, $0.raft.spareCacheBytesMax) = (1, 1) }
        for _ in 0..<3 { console.ask("INCR n") }
        console.cluster.isDiskRunning = false
        for client in 1...8 { console.expect("\(client)> KV.SNAPSHOT LOG 1 =>") }
        console.expect("9> KV.SNAPSHOT LOG 1 => -ERR 8 reads of the log are in progress, the limit; try again")
        console.cluster.disconnect(ConnectionID(1), console.machine)
        console.cluster.isDiskRunning = true
        console.expect("8> => [:1 …]\n9> KV.SNAPSHOT LOG 1 => [:1 …]")
    }
}

/// Which snapshots and files a node keeps.
@Suite struct SnapshotRetentionTests {
    private let archive = SnapshotArchive()
    private let now = Now(instant: Instant(nanoseconds: 0), wall: WallTime(microseconds: 0))

    private func part(_ id: UInt64) -> FileName { SnapshotFile.part(SnapshotID(id)).name }

    private func add(_ id: UInt64, bytes: Int? = 100, outcome: SnapshotOutcome? = .complete) {
        archive.record(SnapshotID(id), now: now)
        if let bytes { archive.stored(part: SnapshotID(id), bytes: bytes) }
        if let outcome { archive.end(SnapshotID(id), outcome, now: now) }
    }

    @Test func theFilesOfEightFinishedSnapshotsAnd128OutcomesAreKept() {
        add(1, outcome: nil)
        for id: UInt64 in 2...9 { add(id) }
        add(10, outcome: .aborted)
        expectEqual(archive.takeDiscarded(), [part(10)])
        expectEqual(archive.partBytes, 900)
        add(11)
        expectEqual(archive.takeDiscarded(), [part(2)])
        for id: UInt64 in 12...129 { add(id, bytes: nil) }
        expectEqual(archive.items.map(\.id.rawValue), [1] + Array(3...129))
        expectEqual(archive.dropOldestPart()?.id, SnapshotID(3))
        expectEqual(archive.takeDiscarded(), [part(3)])
    }

    @Test func aDroppedPartCountsAsFreeUntilItsRemovalHasCompleted() {
        add(1, bytes: 10)
        add(2, bytes: 200)
        _ = archive.dropOldestPart()
        archive.noteRemovalRequested(through: 7)
        archive.remove(SnapshotID(2))
        for bytes in [1, 2] { archive.noteWritten(bytes: bytes) }
        #expect(archive.space.writtenBytes == 3 && archive.noteMeasurement() == 210 && archive.space.writtenBytes == 0)
        archive.noteRemovalRequested(through: 8)
        let pending: [Int] = [6, 7, 8].map { (operation: UInt64) in
            archive.noteCompleted(operation)
            return archive.noteMeasurement()
        }
        expectEqual(pending, [210, 200, 0])
    }

    @Test func startUpFindsPartsAndDiscardsUnfinishedFiles() {
        let others: [FileName] = ["part-1", "part-0000000000000000", "other-0000000000000001", "part", "log"].map { FileName($0) }
        let manifest: FileName = SnapshotFile.manifest(SnapshotID(5)).name
        let names: [FileName] = [part(0x1F), part(1), part(2).temporary, manifest] + others + others.map(\.temporary)
        archive.recover(names, size: { _ in 100 }, manifest: { _ in nil }, now: now)
        expectEqual(archive.items.map(\.files), [[part(1)], [manifest], [FileName("part-000000000000001f")]])
        expectEqual(archive.takeDiscarded(), [part(2)])
        #expect(archive.items.allSatisfy { $0.hasEnded })
        for id: UInt64 in [5, 1] { archive.noteFetched(part: SnapshotID(id)) }
        expectEqual(archive.newestFetched, SnapshotID(5))
    }

    @Test func theDashboardListsTheTenNewestSnapshots() throws {
        let bench = try Bench()
        bench.components.replication.archive.recover([part(11)], size: { _ in 7 }, manifest: { _ in nil }, now: now)
        for id: UInt64 in 12...20 { bench.components.replication.archive.record(SnapshotID(id), now: now) }
        let text: String = bench.get("/cluster.json")
        #expect(
            text.fits(
                #"…[{"id":"20",…"state":"open","bytes":0,…{"id":"11",…"state":"stored","bytes":7,…"nodes":[],"inFlight":[]}]}"#))
        #expect(bench.ask("KV.SNAPSHOT STATUS 11").fits("[id 11 … state stored strict :0 … part stored part-bytes :7 …]"))
        #expect(bench.ask("KV.SNAPSHOT ABORT 12").fits("-ERR node … started this snapshot: only it can abort it"))
        bench.components.replication.archive.record(SnapshotID(21), now: now)
        #expect(!bench.get("/cluster.json").contains(#""id":"11""#))
    }

    @Test func aManifestFileNamesItsClusterAndMustBeWhole() throws {
        let console = try Console()
        let id = SnapshotID(try #require(UInt64(console.ask("KV.SNAPSHOT TAKE"))))
        console.wait(100)
        let bytes: [UInt8] = try #require(console.machine.disk.files[SnapshotFile.manifest(id).name])
        func read(_ bytes: [UInt8]) -> String {
            bytes.withView { view in
                do throws(StorageError) { return "\(try SnapshotManifestFile.read(view, file: "f").clusterID)" } catch {
                    return "\(error)"
                }
            }
        }
        #expect(read(bytes) == "\(console.cluster.clusterID)" && read(bytes.dropLast()).hasPrefix("f is damaged"))
        expectEqual(read(Array(bytes.prefix(20))), "f is damaged at offset 20: it ends inside its header")
        #expect(read(console.machine.disk.files[SnapshotFile.part(id).name] ?? []).hasSuffix("it holds no manifest"))
    }

    @Test func aLocalStateWithContradictoryIndexesIsRefused() throws {
        let bench = try Bench()
        bench.joinCluster()
        bench.commit()
        let state = LocalState(bench.context, bench.replica, bench.proposer.queue)
        func decodes(_ change: (inout LocalState) -> Void) -> Bool {
            var changed: LocalState = state
            change(&changed)
            return encodedBytes { changed.encode(into: $0) }.withView { LocalState(decoding: $0) } == changed
        }
        #expect(decodes { $0.baseIndex = $0.appliedIndex } && decodes { $0.commitIndex = $0.appliedIndex })
        let contradictions: [(inout LocalState) -> Void] = [
            { $0.baseIndex = $0.appliedIndex.next }, { $0.commitIndex = .zero }, { $0.commitIndex = $0.lastIndex.next },
            { $0.durableIndex = $0.lastIndex.next }, { $0.tail = [] }, { $0.tail += $0.tail },
        ]
        expectEqual(contradictions.map { decodes($0) }, Array(repeating: false, count: 6))
    }
}
