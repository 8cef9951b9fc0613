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

/// How the log, state files and snapshot parts share a disk, and what follows a log write.
@Suite struct LogSpaceTests {
    private let mebibyte: UInt64 = 1 << 20

    private func addPart(_ id: UInt64, bytes: Int, to bench: Bench) {
        bench.components.replication.archive.end(SnapshotID(id), .complete, now: bench.context.now)
        bench.components.replication.archive.stored(part: SnapshotID(id), bytes: bytes)
    }

    /// Completes the log's operations through `LogWriter`.
    private func flush(_ bench: Bench) {
        for _ in 0..<4 {
            bench.components.logWriter.finishTurn()
            for operation in exchange(&bench.context.effects.disk, with: []) {
                expectEqual(bench.components.logWriter.diskCompleted(operation.number), true)
            }
        }
    }

    @Test func aReportStartsEmptyAndSurvivesTheWire() {
        var report = DiskSpaceReport()
        expectEqual(encodedBytes(report.encode), [0] + wireIntegers(0, 0, 0))
        (report.level, report.free, report.needed, report.fileSystem) = (.exhausted, 3, 4, 5)
        encodedBytes(report.encode).withView {
            var reader = ByteReader($0)
            expectEqual(DiskSpaceReport(&reader), report)
        }
    }

    @Test func aFileSystemHasOnlyTheReservesOfItsOwnNodes() throws {
        let bench = try Bench()
        let space = DiskSpace(
            bench.context, bench.disk, bench.transport, bench.replica, bench.components.replication.store, SnapshotArchive())
        expectEqual(space.reserve(on: space.own), 0)
        (bench.peer(1).diskSpace.fileSystem, bench.peer(1).diskSpace.needed) = (8, 5)
        space.measured(free: 1 << 30, fileSystem: 7)
        expectEqual(space.reserve(on: space.own), mebibyte + UInt64(4 * bench.replica.machine.usedMemory))
        expectEqual(space.reserve(on: bench.peer(1).diskSpace), 5)
        expectEqual(space.deadline, .never)
    }

    @Test func partsLeaveSpaceForASegmentAndForEveryWriterOnTheDisk() throws {
        let bench = try Bench { $0.log.segmentBytes = 65_536 }
        let (space, archive): (DiskSpace, SnapshotArchive) = (
            bench.components.replication.space, bench.components.replication.archive
        )
        addPart(1, bytes: 3072, to: bench)
        expectEqual(space.dropSnapshotPartsForReserve(), true)
        for node: UInt32 in [1, 3] { bench.peer(node).diskSpace.fileSystem = 7 }
        space.measured(free: 1 << 30, fileSystem: 7)
        expectEqual(space.deniedToSnapshots - 65_536, space.own.needed * 5 / 4)
        space.measured(free: space.deniedToSnapshots + 300, fileSystem: 7)
        for (written, fits, drops): (Int, Bool, Bool) in [
            (100, true, false), (1, true, true), (1023, true, false), (1, false, false),
        ] {
            bench.context.channelEvents = []
            archive.noteWritten(bytes: written)
            expectEqual([space.dropSnapshotPartsForReserve(), bench.takeTurnRequest()], [fits, drops])
            expectEqual(bench.context.channelEvents?.count, drops ? 1 : 0)
        }
    }

    @Test(arguments: [false, true]) func aRefusedSegmentIsRetriedWithoutAlarmIfAPartWasDropped(hasPart: Bool) throws {
        let bench = try Bench { $0.log.segmentBytes = 4 << 20 }
        let space: DiskSpace = bench.components.replication.space
        space.measured(free: 3 * mebibyte, fileSystem: 7)
        if hasPart { addPart(1, bytes: 4 << 20, to: bench) }
        bench.disk.log.append(incarnation: bench.context.incarnation)
        bench.components.logWriter.finishTurn()
        for operation in bench.context.effects.disk.prefix(1) {
            expectEqual(space.segmentRefused(operation.number, "full"), true)
        }
        expectEqual(space.own.level == .sufficient, hasPart)
        expectEqual(space.deadline, bench.context.now.instant + .milliseconds(1000))
    }

    @Test func aNodeWithSpaceKeepsCheckingWhileItsPeersAreFull() throws {
        let bench = try Bench()
        let space: DiskSpace = bench.components.replication.space
        for node: UInt32 in [1, 3] {
            bench.link(to: node)
            bench.peer(node).diskSpace.level = .low
        }
        space.evaluate()
        expectEqual(space.deadline, bench.context.now.instant)
        bench.peer(1).diskSpace.level = .sufficient
        expectEqual(space.runDueCheck(), false)
        expectEqual(space.refused, .nothing)
        expectEqual(space.deadline, bench.context.now.instant + .milliseconds(1000))
    }

    @Test func filesInProgressCountAsUsedAndLowerTheReserve() throws {
        let console = try Console()
        let parts: NodeComponents = console.node.components
        console.cluster.holds = { _, action in if case .publish = action { true } else { false } }
        console.expect("SETRANGE k 1100000 x => :…\nBGSAVE => +…\nKV.SNAPSHOT TAKE CAUSAL => …1…\nwait 100")
        expectLines([parts.replication.space.usageText], "…, 1 MiB for state files and 1 MiB for snapshot parts")
        for _ in 0..<2 { parts.replication.space.measured(free: 1 << 30, fileSystem: 1) }
        let missing: Int = 3 * console.node.machine.usedMemory - parts.replication.store.writingBytes
        expectEqual(parts.replication.space.own.needed - mebibyte, UInt64(missing + 262_144))
        // The rest of the state file fits, so the log may not take its space.
        parts.replication.space.measured(free: mebibyte, fileSystem: 1)
        expectEqual(parts.replication.disk.log.segmentsAllowed, 0)
    }

    @Test func threeFilesAPartAndTheLogFitInFiveTimesTheDataOnALargeDisk() throws {
        let console = try Console()
        console.expect("DEBUG POPULATE 100 k 20000 => +OK\nBGSAVE => +…")
        console.cluster.run(milliseconds: 500)
        console.report(.diskSpace(free: 1 << 40, fileSystem: 1))
        let store: StateFileStore = console.node.components.replication.store
        let (file, allowance): (StateFile, Int) = (try #require(store.newest), try #require(store.logAllowance))
        let unused: Int = 5 * console.node.components.replication.replica.usedMemory - 4 * file.byteCount - 3 * allowance
        #expect((0..<3).contains(unused))
    }

    @Test func aFollowerRecoversFromAStateFileThatIsAheadOfItsBlockedLog() throws {
        let console = try Console(nodes: 3)
        let (cluster, place): (MiniCluster, Int) = (console.cluster, Int(console.node.id.rawValue % 3))
        let follower: MiniCluster.Machine = cluster.machines[place]
        cluster.run(milliseconds: 300)
        cluster.holds = { machine, action in if case .write = action { machine === follower } else { false } }
        // The leader tells a follower at once that its own command is committed.
        expectEqual(cluster.ask("INCR n", follower, milliseconds: 200), ":1\r\n")
        let parts: ReplicaComponents = try #require(follower.node).components.replication
        parts.store.requestFile()
        for isBlocked in [false, true] {
            parts.disk.noteLog(isBlocked: isBlocked)
            cluster.run(milliseconds: 200)
            expectEqual(parts.store.newestIndex > parts.replica.raft.durableIndex, isBlocked)
        }
        cluster.holds = { _, _ in false }
        // The second start reads the log that the first has restarted.
        for count in 2...3 {
            cluster.crash(place)
            try cluster.start(follower)
            expectEqual(follower.node?.machine.keyCount(0), 1)
            cluster.run(milliseconds: 1000)
            expectEqual(cluster.ask("INCR n", follower, milliseconds: 200), ":\(count)\r\n")
        }
    }

    @Test func aLowLeaderStaysAndAsksForAFileAfterMoreThanTwoSeconds() throws {
        let bench = try Bench()
        let parts: NodeComponents = bench.components
        bench.link(to: 1)
        bench.lead()
        bench.completeLogWrites()
        parts.replication.space.measured(free: 0, fileSystem: 1)
        for (milliseconds, isPaused, asks): (UInt64, Bool, Bool) in [
            (3000, false, true), (2000, false, false), (1000, true, false), (1000, false, true), (2001, false, true),
        ] {
            bench.pass(milliseconds: milliseconds)
            if isPaused { parts.replication.store.pause(for: .milliseconds(1)) }
            parts.replication.store.dropRequest()
            bench.entries.requestEmptyEntry()
            parts.files.reclaimer.finishTurn()
            expectEqual(parts.replication.store.isWanted, asks)
        }
        // The file has unsaved entries, so it needs no empty one.
        bench.entries.propose(isLeading: true)
        expectEqual(bench.context.statistics.entriesProposed, 0)
        expectEqual(bench.replica.raft.role, .leader)
        expectEqual(bench.ask("KV.TRANSFER-LEADER 1").contains("in progress"), false)
    }

    @Test func aNodeExitsWhenMoreThan256MiBWaitForTheLog() throws {
        let bench = try Bench()
        let (space, log): (DiskSpace, WriteAheadLog) = (bench.components.replication.space, bench.disk.log)
        let (large, small): ([UInt8], [UInt8]) = (Array(repeating: 0, count: 1 << 20), Array(repeating: 0, count: 4000))
        var index: LogIndex = .zero
        space.measured(free: 0, fileSystem: 1)
        for (bytes, payload, exits): (Int, [UInt8], Bool) in [
            (254 << 20, large, false), (256 << 20, small, false), (268_435_457, small, true),
        ] {
            while log.pendingBytes < bytes {
                index = index.next
                let entry = Entry(term: Term(1), index: index, kind: .command, payload: payload)
                log.append(
                    RaftEffects.Persist(sequence: index.rawValue, hardState: nil, entries: [entry], commitHint: .zero),
                    group: .first)
            }
            bench.pass(milliseconds: 1000)
            expectEqual(space.runDueCheck(), !exits)
            expectEqual(bench.context.effects.exit, exits ? 74 : nil)
        }
    }

    @Test func aNodeThatNeedsAHigherIncarnationExitsOnceThatIsDurable() throws {
        let bench = try Bench()
        var known: KnownPeerState = bench.peer(1).knownState
        known.incarnation = Incarnation(11)
        let hello = PeerHello(
            clusterID: bench.context.options.clusterID, sender: NodeID(1), receiver: NodeID(2), incarnation: Incarnation(3),
            release: .current, knownState: known, lastIndex: .zero)
        _ = (bench.components.replication.rejoin.checkForDataLoss(hello), bench.takeTurnRequest())
        expectEqual(bench.context.effects.exit, nil)
        flush(bench)
        expectEqual(bench.context.effects.exit, 1)
        expectEqual([bench.context.lifecycle.isActive, bench.takeTurnRequest()], [false, false])
    }

    @Test func aDurableStartRecordAsksForATurn() throws {
        let bench = try Bench()
        bench.context.lifecycle.isIncarnationDurable = false
        bench.disk.log.append(incarnation: bench.context.incarnation)
        flush(bench)
        expectEqual([bench.context.lifecycle.isActive, bench.takeTurnRequest()], [true, true])
    }

    @Test(arguments: [false, true]) func aStrictSnapshotDelaysDurabilityOnlyInAShardedCluster(isSharded: Bool) throws {
        let bench = try Bench { if isSharded { $0.slots = SlotMap(shardCount: 2) } }
        let writer: LogWriter = bench.components.logWriter
        let entry = Entry(term: Term(1), index: LogIndex(1), kind: .command, payload: [0])
        let append: Message.Body = .append(
            .init(previousIndex: .zero, previousTerm: .zero, entries: [entry], commitIndex: .zero, readRound: 0))
        bench.replica.receive(Message(from: NodeID(1), to: NodeID(2), term: Term(1), body: append))
        bench.components.raft.drain()
        bench.components.clients.gate.hold()
        flush(bench)
        writer.prepareTurn()
        expectEqual(bench.replica.raft.durableIndex.rawValue, isSharded ? 0 : 1)
        expectEqual(writer.deadline, .never)
        bench.components.clients.gate.release()
        expectEqual(writer.deadline, isSharded ? bench.context.now.instant : .never)
        writer.prepareTurn()
        expectEqual(bench.replica.raft.durableIndex.rawValue, 1)
        expectEqual(writer.deadline, .never)
    }

    @Test func anotherShardsReserveCountsOnlyOnItsFileSystem() throws {
        let cluster = try MiniCluster.serving(shards: 2)
        let spaces: [DiskSpace] = cluster.machines.compactMap { $0.node?.components.replication.space }
        spaces[1].measured(free: 1 << 30, fileSystem: 7)
        cluster.skip(milliseconds: 1600)
        for (fileSystem, shared): (UInt64, UInt64) in [(8, 0), (7, spaces[1].own.needed)] {
            spaces[0].measured(free: 1 << 30, fileSystem: fileSystem)
            expectEqual(spaces[0].reserve(on: spaces[0].own), spaces[0].own.needed + shared)
        }
        expectEqual(spaces[0].reserve(on: DiskSpaceReport()), 0)
    }

    @Test func theSealOfAnIdleLogLetsARestartApplyEveryEntry() throws {
        let console = try Console()
        console.expect("SET k v => +OK\nwait 1001")
        console.cluster.crash(0)
        try console.cluster.start(console.machine)
        expectEqual(console.node.machine.keyCount(0), 1)
    }
}
