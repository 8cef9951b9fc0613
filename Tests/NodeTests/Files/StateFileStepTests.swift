import Base
import Consensus
import Database
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Saving, fetching and replaying a state file step by step. A step that leaves work must ask for the next turn.
@Suite struct StateFileStepTests {
    let bench: Bench
    let link: PeerLink
    let store: StateFileStore
    let saver: StateFileSaver
    let fetcher: StateFileFetcher
    let installer: StateInstaller
    let disk = MemoryDisk()

    init() throws {
        bench = try Bench { $0.stateFiles.idleTurnBytes = 16 }
        (link, store, saver) = (bench.link(to: 1), bench.components.replication.store, bench.components.files.saver)
        (fetcher, installer) = (bench.components.files.fetcher, bench.components.files.installer)
        bench.follow()
    }

    private func wakes(_ body: () -> Void) -> Bool {
        bench.takeTurnRequest()
        body()
        return bench.takeTurnRequest()
    }

    private func runDisk() {
        for operation in exchange(&bench.context.effects.disk, with: []) {
            switch operation.action {
            case .read(let name, let offset, let count):
                _ = disk.files[name]?.withView { bench.disk.diskRead(operation.number, $0.slice(offset, count)) }
            case .extend(let name, _, let block):
                disk.files[name, default: []] += block.buffer.view.array
                fallthrough
            default: expectEqual(fetcher.diskCompleted(operation.number) || saver.diskCompleted(operation.number), true)
            }
        }
    }

    private func fetch() {
        fetcher.fetch(.init(from: NodeID(1), index: LogIndex(2), term: Term(1)))
        fetcher.afterProposing()
    }

    /// Receives node 1's file through entry 2. Its content is invalid unless the state has two entries.
    private func receiveFile(entries: UInt64 = 2) {
        let (machine, state) = (StateMachine(seed: 1, table: .standard, version: .first), ByteBuffer())
        for index in 1...entries { machine.applyEmpty(index: LogIndex(index), term: Term(1)) }
        expectEqual(machine.openView()?.encode(into: state, budgetBytes: 1 << 30), true)
        var header = store.header(
            index: LogIndex(2), term: Term(1), time: machine.time, configuration: bench.replica.raft.configuration)
        header.nodeID = NodeID(1)
        var writer = StateFileWriter(name: FileName("a"), header: header, chunkBytes: StateFileFormat.chunkBytes)
        writer.append(state.view, to: .database)
        writer.finish()
        var chunk: [UInt8] = wireIntegers(7, UInt64(writer.byteCount), 0)
        for case .extend(_, _, let block) in writer.takeOperations() { chunk += block.buffer.view.array }
        fetch()
        chunk.withView { fetcher.receiveChunk($0, from: NodeID(1), on: link) }
        _ = (bench.takeFrames(on: link), bench.takeLog())
    }

    /// Runs turns only as long as the node asks for them.
    private func run(_ turn: () -> Void) {
        for _ in 0..<2000
        where !wakes({
            turn()
            runDisk()
        }) { return }
    }

    private func failSave() throws {
        try bench.execute("INCR n")
        store.requestFile()
        saver.afterProposing()
        store.writing?.operationsInFlight = [99]
        expectEqual([98, 99].map { saver.diskRefused($0, "full") }, [false, true])
        store.removeDiscarded { _ in false }
        bench.context.effects.disk = []
    }

    @Test func anInstallationNeedsNoTimerAndEndsOwnSaves() throws {
        try failSave()
        store.endPause()
        saver.afterProposing()
        receiveFile()
        fetcher.afterProposing()
        store.requestFile()
        store.removeDiscarded { _ in false }
        bench.context.effects.disk.removeLast()
        saver.afterProposing()
        expectEqual(store.writing == nil, true)
        expectEqual(saver.leak, "work on state files")
        bench.pass(milliseconds: 3000)
        run(fetcher.afterProposing)
        expectLines(bench.takeLog(), "notice: installed the state file of node 1 through entry 2: 12 KiB, 3000 ms")
        expectEqual([saver.failure, saver.leak, installer.leak], [nil, nil, nil])
        expectEqual(store.isWanted, false)
        expectEqual(bench.replica.generation, 1)
        expectEqual(bench.disk.appendedAt, bench.context.now.instant)
    }

    @Test func invalidContentIsReportedToItsOwnerAndToRaft() {
        receiveFile(entries: 1)
        run(fetcher.afterProposing)
        expectLines(bench.takeLog(), "error: … its state is at entry 1, but its header says 2")
        expectEqual(bench.takeFrames(on: link).map { $0.payload.withView { StateFileRequest($0) }?.count }, [0])
        expectEqual(store.toDiscard.count, 1)
        for _ in 0..<2 {
            bench.components.raft.drain()
            expectEqual(bench.takeFrames(on: link).map(\.type), [.raft])
            fetch()
        }
        // The next file would get the name of the discarded one.
        bench.pass(milliseconds: 10_000)
        fetch()
        expectEqual(store.fetching?.requested, 0)
        bench.components.files.compactor.afterProposing()
        fetch()
        expectEqual(store.fetching?.requested, 256 << 10)
    }

    @Test(arguments: [false, true]) func anOvertakenFetchEndsAfterItsPublication(isElected: Bool) {
        receiveFile()
        fetcher.afterProposing()
        bench.transport.close(link)
        fetcher.fetch(.init(from: NodeID(3), index: LogIndex(2), term: Term(1)))
        if isElected { bench.lead() } else { for _ in 0..<2 { bench.commit() } }
        expectEqual([2, 3].map { installer.canInstall(through: LogIndex($0)) }, [!isElected, !isElected])
        bench.takeLog()
        fetcher.afterProposing()
        expectEqual(store.fetching?.from, NodeID(1))
        run(fetcher.afterProposing)
        expectLines(bench.takeLog(), "info: the state file is no longer needed")
    }

    @Test func aResyncFollowsANewLeaderOnceItsSourceIsUnreachable() {
        installer.markDiverged("a test")
        fetcher.afterProposing()
        bench.follow(3)
        bench.pass(milliseconds: 250)
        for source: UInt32 in [1, 3] {
            fetcher.afterProposing()
            expectEqual(store.fetching?.from, NodeID(source))
            bench.transport.close(link)
        }
    }

    @Test func aResyncingLeaderTransfersEvery250MillisecondsAndRebuildsEveryTenSeconds() {
        bench.replica.beginResync()
        expectEqual(installer.beginRebuild(), false)
        for (delay, transfers, rebuilds): (UInt64, Bool, Bool) in [
            (0, true, true), (249, false, false), (1, true, false), (9749, true, false), (1, false, true),
        ] {
            bench.pass(milliseconds: delay)
            bench.follow()
            bench.receive(.timeoutNow)
            bench.receive(.voteResponse(granted: true))
            bench.acknowledgeLog()
            expectEqual(wakes(fetcher.afterProposing), transfers || rebuilds)
            expectEqual(bench.components.files.verifier.isRunning, rebuilds)
            bench.components.files.verifier.abort("")
        }
    }

    @Test func keysAreFreedAfterCommittedEntriesAreAppliedAndViewsAreClosed() throws {
        bench.commit(try bench.batch("MSET" + (0..<5000).map { " \($0) v" }.joined()))
        let view: StateView? = bench.replica.machine.openView()
        expectEqual(installer.freeCurrentState(), false)
        expectEqual(bench.replica.machine.keyCount(0), 5000)
        view?.cancel()
        run { expectEqual(installer.freeCurrentState(), !bench.replica.machine.hasPendingFrees) }
        expectEqual([bench.replica.resync?.isFreed, bench.replica.machine.hasPendingFrees], [true, false])
        expectEqual(bench.replica.machine.keyCount(0), 0)
    }

    @Test(arguments: [false, true]) func aReplayNeedsNoTimerAndAFailedOneKeepsItsFile(isDamaged: Bool) throws {
        let verifier: ReloadVerifier = bench.components.files.verifier
        receiveFile()
        run(fetcher.afterProposing)
        bench.takeLog()
        let file: StateFile = try #require(store.newest)
        if isDamaged { disk.files[file.name]?[100] ^= 1 }
        verifier.begin(through: file.index)
        store.discard(file.name)
        bench.components.files.compactor.afterProposing()
        expectEqual(store.toDiscard, [file.name])
        run(verifier.afterProposing)
        expectEqual(verifier.takeState()?.appliedIndex, isDamaged ? nil : file.index)
        expectEqual(verifier.isRunning, false)
        expectEqual(store.files, [file])
        expectEqual(bench.takeLog().count, isDamaged ? 1 : 0)
        expectEqual(wakes { store.noteDamage(to: file) }, true)
        expectEqual(store.wouldReplaceOnlyFile, true)
        bench.commit()
        expectEqual(installer.beginRebuild(), false)
        verifier.request(for: ConnectionID(1), saves: false)
        expectEqual(verifier.awaitsStateFile, true)
        store.replaceAll(with: file)
        verifier.prepareTurn()
        expectEqual([verifier.isRunning, verifier.awaitsStateFile], [true, false])
        installer.markDiverged("a test")
        expectEqual(verifier.isRunning, false)
    }

    @Test func aFullDiskCostsTheOlderFileOnlyAfterAFailedSave() throws {
        for end in [saver.saveWithoutDelay, saver.afterProposing] {
            store.scheduleFile()
            end()
            expectEqual(store.isWanted, false)
        }
        for count in 1...2 {
            try bench.execute("INCR n")
            store.pause(for: .milliseconds(9000))
            saver.saveWithoutDelay()
            saver.afterProposing()
            saver.saveWithoutDelay()
            expectEqual([store.isWanted, saver.canAdvance], [false, true])
            bench.components.scheduler.afterProposing()
            for _ in 0..<100 where store.writing != nil {
                expectEqual(wakes(saver.afterProposing), store.writing == nil)
                expectEqual(!bench.context.effects.disk.isEmpty, wakes(runDisk))
            }
            saver.dropOlderFileIfSaveFailed()
            expectEqual(store.files.count, count)
            bench.components.scheduler.afterProposing()
            bench.pass(milliseconds: 1000)
        }
        try failSave()
        expectEqual(store.isSaving, false)
        saver.dropOlderFileIfSaveFailed()
        expectEqual(store.files.count, 1)
        expectEqual(store.isSaving, true)
    }

    @Test func logDamageEndsThePauseAndKeepsRetriesScheduled() {
        store.pause(for: .milliseconds(5))
        expectEqual(saver.activeDeadline, .never)
        expectEqual([wakes { store.noteLogDamage("a test") }, store.isPaused], [true, false])
        expectEqual(bench.disk.appendedAt, bench.context.now.instant)
        store.pause(for: .milliseconds(5))
        expectEqual(saver.activeDeadline, store.retryAt)
        expectEqual(saver.leak, "a state that a restart would not recover")
    }
}
