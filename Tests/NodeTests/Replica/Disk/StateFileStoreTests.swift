import Base
import Consensus
import Database
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

@Suite struct StateFileStoreTests {
    private let bench: Bench
    private let store: StateFileStore

    init() throws {
        bench = try Bench()
        store = bench.components.replication.store
        bench.follow()
    }

    private func name(_ index: UInt64) -> FileName { StateFileFormat.fileName(group: .first, index: LogIndex(index)) }

    /// Applies another entry and begins a file of the new state.
    private func beginFile() throws -> StateFileJob {
        try bench.execute("INCR n")
        let machine: StateMachine = bench.replica.machine
        let header: StateFileHeader = store.header(
            index: machine.appliedIndex, term: machine.appliedTerm, time: machine.time,
            configuration: bench.replica.raft.configuration)
        let writer = StateFileWriter(
            name: name(machine.appliedIndex.rawValue), header: header, chunkBytes: StateFileFormat.chunkBytes)
        let job = StateFileJob(
            try #require(machine.openView()), writer, logMark: 0, changes: machine.changes, began: bench.context.now.instant)
        store.beginWriting(job)
        return job
    }

    @discardableResult private func addFile() throws -> StateFile {
        let job: StateFileJob = try beginFile()
        job.record.cancel()
        store.add(job)
        return job.file
    }

    private var removedFiles: [FileName] {
        bench.context.effects.disk.compactMap { if case .discard(let name) = $0.action { name } else { nil } }
    }

    @Test func twoFilesAreKeptAndAnOlderOneStaysWhileItIsRead() throws {
        for _ in 0..<3 { try addFile() }
        #expect(store.files.map(\.name) == [name(2), name(3)] && !store.hasUnsavedEntries && !store.isSaving)
        store.removeDiscarded { $0 == name(1) }
        #expect(removedFiles.isEmpty && store.isDiscardPending(from: LogIndex(1)) && !store.isDiscardPending(from: LogIndex(2)))
        store.removeDiscarded { _ in false }
        #expect(removedFiles == [name(1)] && store.toDiscard.isEmpty)
    }

    @Test func aCancelledFileIsDiscardedAndItsViewClosed() throws {
        store.scheduleFile()
        _ = try beginFile()
        #expect(store.isSaving && !store.isWanted && bench.replica.machine.openViews == 1)
        store.cancelWriting()
        #expect(!store.isSaving && store.toDiscard == [name(1)] && bench.replica.machine.openViews == 0)
    }

    @Test func onlyAnUrgentRequestEndsThePauseAfterAFailure() {
        store.pause(for: .milliseconds(100))
        store.scheduleFile()
        #expect(store.isWanted && store.isPaused)
        store.requestFile()
        #expect(!store.isPaused && bench.context.isTurnWanted)
    }

    @Test func aDamagedFileStaysOnDiskUntilANewOneIsVerified() throws {
        store.noteDamage(to: try addFile())
        #expect(store.files.isEmpty && store.unusable == [name(1)] && store.toDiscard.isEmpty && store.isWanted)
        try addFile()
        #expect(store.unusable.isEmpty && store.toDiscard == [name(1)])
    }

    @Test func anInstalledFileReplacesAllOthers() throws {
        for _ in 0..<2 { try addFile() }
        let (context, index) = (bench.context, LogIndex(9))
        store.beginFetching(
            IncomingStateFile(from: NodeID(1), index: index, clusterID: context.options.clusterID, began: context.now.instant))
        store.replaceAll(with: StateFile(name: name(9), fileID: 1, index: index, term: Term(1), byteCount: 100))
        #expect(store.files.map(\.name) == [name(9)] && store.toDiscard == [name(1), name(2)] && store.fetching == nil)
    }
}
