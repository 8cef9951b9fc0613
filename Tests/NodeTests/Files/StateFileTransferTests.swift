import Base
import Consensus
import Database
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Each side of a state file transfer, with the test as the other side (docs/internals/state-files.md).
@Suite struct StateFileTransferTests {
    private let bench: Bench
    private let link: PeerLink
    private let store: StateFileStore

    init() throws {
        bench = try Bench { $0.stateFiles.fetchChunkBytes = 4096 }
        (link, store) = (bench.link(to: 1), bench.components.replication.store)
    }

    // MARK: sending

    private let file = StateFile(name: FileName("a"), fileID: 7, index: LogIndex(9), term: Term(1), byteCount: 8192)

    private func request(file: UInt64 = 7, index: UInt64 = 9, offset: Int = 0, count: Int = 4096) {
        encodedBytes { StateFileRequest(fileID: file, index: LogIndex(index), offset: offset, count: count).encode(into: $0) }
            .withView {
                bench.components.files.sender.receiveRequest($0, from: NodeID(1), on: link)
            }
    }

    private var sentChunks: [[UInt8]] { bench.takeFrames(on: link).map(\.payload) }
    private var gone: [UInt8] { wireIntegers(0, 0, 0) }

    @Test func chunksAreSentInTheOrderOfTheirRequests() {
        store.replaceAll(with: file)
        request(file: 0)
        request(offset: 4096, count: 8192)
        let reads: [DiskOperation] = bench.context.effects.disk
        expectEqual(
            reads.map { if case .read(_, let offset, let count) = $0.action { [offset, count] } else { [] } },
            [
                [0, 4096], [4096, 4096],
            ])
        #expect([2].withView { bench.components.files.sender.diskRead(reads[1].number, $0) } && sentChunks == [])
        #expect([1].withView { bench.components.files.sender.diskRead(reads[0].number, $0) } && bench.takeTurnRequest())
        expectEqual(sentChunks, [wireIntegers(7, 8192, 0) + [1], wireIntegers(7, 8192, 4096) + [2]])
    }

    @Test func aFileThatCannotBeServedIsReportedAsGone() throws {
        store.replaceAll(with: file)
        request(file: 8)
        request(file: 0, index: 10)
        request(offset: 8192)
        expectEqual(sentChunks, [gone, gone, gone])
        #expect(!store.isWanted)
        request()
        let read: UInt64 = try #require(bench.context.effects.disk.last).number
        #expect(
            !bench.components.files.sender.diskRefused(read + 1, "")
                && bench.components.files.sender.diskRefused(read, "an I/O error"))
        expectEqual(sentChunks, [gone])
        expectEqual(store.unusable, [file.name])
        #expect(store.isWanted)
        expectLines(bench.takeLog(), "error: a can't be read: an I/O error")
        store.replaceAll(with: file)
        bench.components.files.installer.markDiverged("a test")
        request()
        expectEqual(sentChunks, [gone])
    }

    /// A replacement needs a new entry, and the quorum for that entry may need the file.
    @Test func theOnlyFileIsOfferedAgainAfterAReadErrorButNotAfterADamageReport() throws {
        bench.follow()
        try bench.execute("INCR n")
        let (index, term): (LogIndex, Term) = (bench.replica.machine.appliedIndex, bench.replica.machine.appliedTerm)
        let only = StateFile(
            name: StateFileFormat.fileName(group: .first, index: index), fileID: 7, index: index, term: term, byteCount: 8192)
        bench.replica.installed(only, configuration: nil)
        store.replaceAll(with: only)
        try #require(bench.replica.raft.log.baseIndex == index)
        let sender: StateFileSender = bench.components.files.sender
        let delay: UInt64 = bench.context.options.stateFiles.retryDelay.rawValue / 1_000_000
        let proposed: UInt64 = bench.proposer.lastNumber
        for _ in 0..<2 {
            request(file: 0, index: index.rawValue)
            let read: UInt64 = try #require(sender.chunks.last).operation
            #expect(sender.diskRefused(read, "an I/O error") && store.wouldReplaceOnlyFile)
            request(file: 0, index: index.rawValue)
            #expect(sender.chunks.isEmpty)
            bench.pass(milliseconds: delay)
        }
        expectEqual(bench.proposer.lastNumber, proposed + 1)
        request(file: 0, index: index.rawValue)
        #expect(sender.chunks.count == 1 && store.files == [only] && store.unusable.isEmpty)
        request(count: 0)
        bench.pass(milliseconds: delay)
        request(file: 0, index: index.rawValue)
        #expect(sender.chunks.count == 1 && store.files.isEmpty)
    }

    @Test func aDamageReportAppliesOnlyToItsFile() {
        store.replaceAll(with: file)
        request(file: 8, count: 0)
        expectEqual(store.files, [file])
        request(count: 0)
        #expect(store.files == [] && sentChunks == [])
        expectLines(bench.takeLog(), "error: node 1 says that a is damaged")
    }

    @Test func theSeventeenthOutstandingRequestClosesTheLink() {
        store.replaceAll(with: file)
        for _ in 0..<16 { request() }
        #expect(!bench.hasClosed(link))
        request()
        #expect(bench.hasClosed(link) && bench.components.files.sender.chunks.count == 16)
    }

    @Test func theLeaderWritesAFileOnRequestOnceItHasAppliedTheIndex() {
        bench.lead()
        request(file: 0, index: 2)
        #expect(!store.isWanted && bench.takeTurnRequest())
        request(file: 5, index: 1)
        #expect(!store.isWanted)
        request(file: 0, index: 1)
        #expect(store.isWanted)
        expectEqual(sentChunks, [gone, gone, gone])
    }

    // MARK: fetching

    /// A state file of node 1 that takes more than six chunks. The bench follows node 1 in a later term.
    private func leadersFile() throws -> (bytes: [UInt8], index: LogIndex) {
        let console = try Console()
        console.expect("SET k \(String(repeating: "a", count: 30_000)) => +OK\nSAVE => +OK")
        bench.receive(.heartbeat(.init(commitIndex: .zero, readRound: 0)), term: console.node.raft.term)
        let file: StateFile = try #require(console.node.components.replication.store.newest)
        return (try #require(console.machine.disk.files[file.name]), file.index)
    }

    private func fetch(from node: UInt32 = 1, index: LogIndex) {
        bench.components.files.fetcher.fetch(RaftEffects.Install(from: NodeID(node), index: index, term: Term(1)))
    }

    /// The chunks that the node requests in its next turn, by number. -1 is a damage report.
    private func requested(on link: PeerLink? = nil) -> [Int] {
        bench.components.files.fetcher.afterProposing()
        return bench.takeFrames(on: link ?? self.link).compactMap { $0.payload.withView { StateFileRequest($0) } }.map {
            $0.count == 0 ? -1 : $0.offset / 4096
        }
    }

    private func send(_ number: Int, of bytes: [UInt8], file: UInt64 = 7) {
        let chunk: [UInt8] =
            wireIntegers(file, UInt64(bytes.count), UInt64(number * 4096)) + bytes.dropFirst(number * 4096).prefix(4096)
        chunk.withView { bench.components.files.fetcher.receiveChunk($0, from: NodeID(1), on: link) }
    }

    @Test func fourChunksAreRequestedAheadAndStaleOnesAreIgnored() throws {
        let (bytes, index) = try leadersFile()
        fetch(index: index)
        expectLines(bench.takeLog(), "info: fetching a state file from node 1: its log starts after entry \(index)")
        #expect(bench.takeTurnRequest())
        expectEqual(requested(), [0])
        expectEqual(requested(), [])
        send(0, of: bytes)
        #expect(bench.takeTurnRequest())
        expectEqual(requested(), [1, 2, 3, 4])
        send(0, of: bytes)
        send(2, of: bytes)
        send(1, of: bytes, file: 8)
        expectEqual(requested(), [])
        for number in 1...5 { send(number, of: bytes) }
        expectEqual(requested(), Array(5...(bytes.count - 1) / 4096))
    }

    @Test func aFetchContinuesUnderANewLeaderWhileItsSourceIsReachable() {
        fetch(index: LogIndex(5))
        fetch(from: 3, index: LogIndex(5))
        expectEqual(store.fetching?.from, NodeID(1))
        fetch(from: 3, index: LogIndex(6))
        expectEqual(store.fetching?.from, NodeID(3))
        fetch(from: 3, index: LogIndex(4))
        expectEqual(store.fetching?.index, LogIndex(6))
        fetch(index: LogIndex(4))
        expectEqual(store.fetching?.from, NodeID(1))
    }

    @Test func anUnusableFileIsReportedAndNotFetchedAgainForTenSeconds() throws {
        let (bytes, index) = try leadersFile()
        fetch(index: index)
        _ = (requested(), bench.takeLog())
        send(0, of: [], file: 0)
        expectLines(bench.takeLog(), "info: can't use the state file of node 1: node 1 no longer has it")
        fetch(index: index.next)
        _ = (requested(), bench.takeLog())
        send(0, of: bytes)
        expectEqual(requested(), [-1])
        expectLines(bench.takeLog(), "error: can't use the state file of node 1: … ends with entry \(index) of term …")
        let fetches: [Bool] = [9999, 1].map { (milliseconds: UInt64) in
            bench.pass(milliseconds: milliseconds)
            fetch(index: index)
            return store.fetching != nil
        }
        expectEqual(fetches, [false, true])
    }

    @Test func aChunkBeyondTheEndOfItsFileClosesTheLink() {
        for count in [2, 3] {
            (wireIntegers(7, 10, 8) + Array(repeating: 0, count: count)).withView {
                bench.components.files.fetcher.receiveChunk($0, from: NodeID(1), on: link)
            }
            expectEqual(bench.hasClosed(link), count == 3)
        }
    }

    @Test func aDivergedNodeAsksTheLeaderEvery250Milliseconds() {
        bench.follow()
        bench.components.files.installer.markDiverged("a test")
        #expect(bench.disk.log.isDiverged && bench.takeTurnRequest())
        bench.takeLog()
        let requests: [[Int]] = [0, 249, 1].map { (milliseconds: UInt64) in
            bench.pass(milliseconds: milliseconds)
            defer { send(0, of: [], file: 0) }
            return requested() + requested()
        }
        expectEqual(requests, [[0], [], [0]])
        expectLines(bench.takeLog(), "debug: can't use the state file …", "debug: can't use the state file …")
    }

    @Test func aResyncingNodeTakesEntriesOnlyUntilEightMebibytesWait() {
        bench.follow()
        bench.components.files.installer.markDiverged("a test")
        let taken: [Bool] = [8 << 20 - 1000, 1000].map { count in
            bench.commit(Array(repeating: 0, count: count))
            let append = Message.Append(previousIndex: .zero, previousTerm: .zero, entries: [], commitIndex: .zero, readRound: 0)
            var message = Message(from: NodeID(1), to: NodeID(2), term: Term(1), body: .append(append))
            bench.components.files.installer.limitBacklog(&message)
            return if case .append = message.body { true } else { false }
        }
        expectEqual(taken, [true, false])
    }
}

/// When a node writes a state file of its own.
@Suite struct StateFileScheduleTests {
    @Test func theDelayAfterFailedVerificationsDoublesUpToElevenMinutes() throws {
        let console = try Console()
        func delay() -> UInt64 {
            console.expect("SAVE => -ERR the state file could not be written: …")
            return ((console.node.components.replication.store.retryAt - console.cluster.now.instant).rawValue + 500_000_000)
                / 1_000_000_000
        }
        let corrupt: (MiniCluster.Machine, FileName) -> Void = { machine, name in machine.disk.files[name]?[100] ^= 1 }
        console.cluster.published = corrupt
        expectEqual((0..<8).map { _ in delay() }, [10, 20, 40, 80, 160, 320, 640, 640])
        expectEqual(console.takeLog().count { $0.hasPrefix("a state file failed verification: ") }, 8)
        console.cluster.published = { _, _ in }
        console.expect("SAVE => +OK\nINCR n => :1")
        console.cluster.published = corrupt
        expectEqual([delay(), delay()], [10, 20])
        console.cluster.refusesGrowingFiles = true
        expectEqual([delay(), delay()], [10, 10])
        console.expect("DEBUG RELOAD => -ERR Error trying to save the state: the disk is full")
    }

    @Test func nodesWriteAtDifferentLogSizesThatGrowWithTheState() throws {
        let sizes: [[Int]] = try (1...3).map { (id: UInt32) in
            let store: StateFileStore = try Bench(id: id).components.replication.store
            let usual: Int = store.logBytesMax
            store.replaceAll(
                with: StateFile(name: FileName("a"), fileID: 1, index: LogIndex(1), term: Term(1), byteCount: 80 << 20))
            return [usual >> 20, store.logBytesMax >> 20]
        }
        expectEqual(sizes, [[72, 90], [80, 100], [88, 110]])
    }

    /// All sizes are in MiB. The node with id 1 adds an eighth of the configured size.
    @Test(arguments: [
        (file: 32, free: 9_000, configured: 64, log: 264), (file: 8, free: 9_000, configured: 64, log: 136),
        (file: 1, free: 9_000, configured: 64, log: 72), (file: 32, free: 400, configured: 64, log: 72),
        (file: 32, free: 9_000, configured: 8, log: 9),
    ])
    func aSmallStateIsSavedLessOftenOnALargeDisk(_ row: (file: Int, free: Int, configured: Int, log: Int)) throws {
        let bench: Bench = try Bench(id: 1) { $0.stateFiles.logBytesMin = row.configured << 20 }
        let parts: ReplicaComponents = bench.components.replication
        parts.store.replaceAll(
            with: StateFile(name: FileName("a"), fileID: 1, index: LogIndex(1), term: Term(1), byteCount: row.file << 20))
        parts.space.measured(free: UInt64(row.free) << 20, fileSystem: 1)
        expectEqual(parts.store.logBytesMax >> 20, row.log)
    }

    @Test func aFileWaits100MillisecondsForAFreeView() throws {
        let bench = try Bench()
        let (store, saver) = (bench.components.replication.store, bench.components.files.saver)
        bench.joinCluster()
        let views = (0..<StateMachine.viewsMax).compactMap { _ in bench.replica.machine.openView() }
        store.requestFile()
        saver.afterProposing()
        expectEqual(saver.activeDeadline, bench.context.now.instant + .milliseconds(100))
        for view in views { view.cancel() }
        bench.pass(milliseconds: 100)
        saver.afterProposing()
        #expect(store.writing != nil && saver.activeDeadline == .never)
    }

    @Test func aStoppingNodeBeginsAFileOnlyToRepairItsLog() throws {
        let bench = try Bench()
        let (store, saver) = (bench.components.replication.store, bench.components.files.saver)
        bench.joinCluster()
        bench.components.shutdown.begin()
        store.requestFile()
        saver.afterProposing()
        #expect(store.writing == nil)
        bench.takeLog()
        for reason in ["first", "second"] { store.noteLogDamage(reason) }
        expectLines(bench.takeLog(), "error: first. The node continues from its in-memory state …")
        saver.afterProposing()
        #expect(store.writing != nil)
        bench.components.files.installer.markDiverged("a test")
        #expect(store.writing == nil)
    }

    @Test func debugReloadNoticesAStateThatTheLogDoesNotGive() throws {
        let console = try Console()
        console.expect("SET k first => +OK\nSAVE => +OK")
        let other = try Console()
        other.expect("SET k other => +OK\nSAVE => +OK")
        for name in other.machine.stateFiles { console.machine.disk.files[name] = other.machine.disk.files[name] }
        console.takeLog()
        console.expect(
            "DEBUG RELOAD NOSAVE => -ERR Error trying to load the log: the state it gives differs from the one in memory")
        expectLines(console.takeLog(), "self-check: the log through entry … differs from the one in memory")
    }
}
