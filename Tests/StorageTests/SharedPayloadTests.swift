import Base
import Consensus
import Storage
import Testing

@testable import StorageTestSupport
@testable import TestSupport

@Suite struct SharedPayloadTests {
    private let pool = PayloadPool(sharedBytesMin: 1)
    private let options = LogOptions(segmentBytes: 128 << 10, frameBytesMax: 32 << 10)

    private func shared(_ entry: Entry) -> Entry {
        Entry(term: entry.term, index: entry.index, kind: entry.kind, payload: entry.payload.withView { pool.copy($0) })
    }

    /// Covers frames that are built in place, that outgrow the payload's buffer, and that begin with another record.
    @Test func sharedPayloadsGiveTheSameFilesAsCopiedOnes() throws {
        var random = RandomGenerator(seed: 35)
        let (copying, sharing) = (try LogRig(options: options), try LogRig(options: options))
        var kept: [(copied: Entry, shared: Entry)] = []
        for index: UInt64 in 1...300 {
            let plain = entry(index, bytes: [1, 3900, 8000][random.index(below: 3)] + random.index(below: 200))
            kept.append((plain, shared(plain)))
            let hardState = random.chance(1, in: 8) ? HardState(term: Term(index)) : nil
            let (hint, settles) = (LogIndex(random.chance(1, in: 2) ? index - 1 : 0), random.chance(1, in: 2))
            for (rig, entry) in [(copying, plain), (sharing, kept[kept.count - 1].shared)] {
                rig.append(hardState: hardState, entries: [entry], commitHint: hint)
                if settles { rig.settle() } else { rig.flush() }
            }
        }
        for rig in [copying, sharing] { rig.settle() }
        #expect(sharing.disk.errors.isEmpty && sharing.reported.count == 300)
        let isIdentical = copying.disk.files == sharing.disk.files
        #expect(isIdentical && kept.allSatisfy { $0.copied == $0.shared })
    }

    @Test func theFrameIsWrittenFromThePayloadsBufferWhichItKeepsUntilThen() throws {
        let rig = try LogRig(options: options)
        rig.append(incarnation: 1)
        rig.settle()
        var entries = [shared(entry(1, bytes: 10_000))]
        let start = try #require(entries[0].payload.shared?.view.start)
        rig.log.append(RaftEffects.Persist(sequence: 1, hardState: nil, entries: entries, commitHint: .zero), group: .first)
        entries = []
        rig.flush()
        var written: DiskBlock?
        if case .write(_, _, let block) = rig.queue.first?.action { written = block }
        let block = try #require(written)
        expectEqual(block.buffer.view.start + SharedPayload.headroomBytes, start)
        #expect(pool.buffer(forBytes: 10_000) !== block.buffer)
        rig.settle()
        try expectEqual(readBack(rig, from: 1), [entry(1, bytes: 10_000)])
        #expect(pool.buffer(forBytes: 10_000) === block.buffer)
    }
}
