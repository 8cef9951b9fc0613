import Base
import Consensus
import Testing

@testable import Storage
@testable import StorageTestSupport
@testable import TestSupport

/// The log's sizes and spare segments, on a disk with and without enough space.
@Suite struct DiskSpaceTests {
    /// Appends entries of one block each. Three fill a segment.
    private func fill(_ rig: LogRig, _ indexes: ClosedRange<UInt64>) {
        for index in indexes {
            rig.append(entries: [entry(index)])
            rig.settle()
        }
    }

    private func sizes(_ rig: LogRig) -> [Int] {
        rig.disk.files.sorted { $0.key.text < $1.key.text }.map { $0.value.count >> 10 }
    }

    @Test func optionsHaveTheirDocumentedDefaults() {
        expectEqual(
            LogOptions(), LogOptions(segmentBytes: 67_108_864, spareSegments: 1, recycledSegmentsMax: 4, frameBytesMax: 4_194_304)
        )
        expectEqual([LogOptions.entryBytesMax, StateFileFormat.chunkBytes], [629_145_600, 262_144])
    }

    @Test func theLogKnowsItsSizeAtEveryStep() throws {
        let rig: LogRig = try LogRig()
        fill(rig, 1...10)
        #expect(rig.log.diskBytes == 5 * 16_384 && rig.log.writtenBytes == 10 * 4096 && rig.log.pendingBytes == 0)
        rig.log.compact(group: .first, through: LogIndex(6), term: Term(1))
        #expect(rig.log.diskBytes == 5 * 16_384 && rig.log.pendingBytes == 4096 && !rig.log.isIdle && !rig.log.isWriting)
        rig.flush()
        rig.append(entries: [entry(11, bytes: 5000), entry(12, bytes: 5000), entry(13)])
        #expect(rig.log.diskBytes == 5 * 16_384 && rig.log.pendingBytes == 4096 + 2 * 8192 && rig.log.isWriting)
        rig.settle()
        #expect(
            rig.log.diskBytes == sizes(rig).reduce(0, +) << 10
                && rig.log.fileNames.map(\.text).sorted() == rig.disk.names)
        #expect(rig.log.base(of: .first) == (LogIndex(6), Term(1)) && rig.log.base(of: GroupID(9)) == (.zero, .zero))
        #expect(rig.log.bytes(after: .zero, of: GroupID(9)) == 0 && rig.log.lastIndex(keeping: 0, of: GroupID(9)) == .zero)
    }

    /// A frame has a header of 48 bytes and a record one of 32. The limit here is two blocks.
    @Test(arguments: [(0, UInt64(1)), (1, 2)]) func aFrameIsFilledToItsLimit(extra: Int, frames: UInt64) throws {
        let rig: LogRig = try LogRig()
        rig.append(entries: [entry(1, bytes: 8), entry(2, bytes: 8192 - 48 - 40 - 32 + extra)])
        rig.settle()
        try expectEqual(rig.recovered().report.frames, frames)
    }

    @Test func compactionKeepsAtLeastTheRequestedBytes() {
        var (index, sizes) = (LocationIndex(), [Int]())
        #expect(index.bytes(from: 1) == 0 && index.lastIndex(keeping: 0) == 0 && index.last(throughSegment: 9) == nil)
        for number in 0..<12 {
            // Four records of 40, 48, 56 and 64 bytes in each of the segments 2, 4 and 6.
            let offset: Int = 4096 + sizes.suffix(number % 4).reduce(0, +)
            index.append(
                UInt64(5 + number),
                at: .init(segment: UInt64(number / 4 * 2 + 2), offset: offset, payloadBytes: 8 * (number % 4) + 1))
            sizes.append(40 + 8 * (number % 4))
        }
        for first in 3...18 { expectEqual(index.bytes(from: UInt64(first)), sizes.dropFirst(max(0, first - 5)).reduce(0, +)) }
        for kept in stride(from: 4, through: 640, by: 4) {
            let last: Int = (4...16).last { sizes.dropFirst($0 - 4).reduce(0, +) >= kept } ?? 0
            expectEqual(index.lastIndex(keeping: kept), kept >= 624 ? 0 : UInt64(last), "\(kept)")
        }
        expectEqual((1...7).map(index.last(throughSegment:)), [nil, 8, 8, 12, 12, 16, 16])
    }

    @Test func withLittleSpaceTheLastSpareIsKeptForCompaction() throws {
        let rig: LogRig = try LogRig()
        rig.log.keepsFewSpares = true
        fill(rig, 1...4)
        expectEqual(sizes(rig).count, 4, "two segments and two spares")
        rig.log.segmentsAllowed = 0
        fill(rig, 5...9)
        #expect(rig.log.isIdle && !rig.log.isOutOfSegments && sizes(rig).count == 4)
        fill(rig, 10...10)
        #expect(!rig.log.isIdle && rig.log.isOutOfSegments && rig.log.isSpareReady)
        rig.log.compact(group: .first, through: LogIndex(6), term: Term(1))
        #expect(!rig.log.isOutOfSegments)
        rig.settle()
        #expect(rig.log.isIdle && sizes(rig).count == 4 && rig.disk.errors.isEmpty)
    }

    /// The waiting entries need three segments, and the disk has room for none.
    @Test(arguments: [false, true], [false, true]) func aCompactionFreesTheSpaceForTheEntriesBeforeIt(
        isLowFirst: Bool, isInstalling: Bool
    ) throws {
        let rig: LogRig = try LogRig()
        fill(rig, 1...14)
        rig.log.segmentsAllowed = 0
        #expect(rig.log.segmentRefused(try #require(stall(rig, 15...26))))
        rig.log.keepsFewSpares = isLowFirst
        let written: Int = rig.reported.count
        if isInstalling {
            rig.log.restart(group: .first, after: LogIndex(40), term: Term(2))
        } else {
            rig.log.compact(group: .first, through: LogIndex(14), term: Term(1))
        }
        rig.log.keepsFewSpares = true
        rig.settle()
        #expect(rig.reported.count > written && rig.disk.names.allSatisfy { $0 > "log-0000000000000004" })
        rig.log.allowNewSegments()
        rig.log.segmentsAllowed = nil
        rig.settle()
        expectEqual(rig.reported, (1...26).map { .persist(group: .first, sequence: $0) })
        let found = try rig.recovered().found.state.groups[GroupID.first.rawValue]
        expectEqual(found?.entries, isInstalling ? [] : (15...26).map { entry($0, bytes: 5000) })
        expectEqual(found?.base, LogIndex(isInstalling ? 40 : 14))
    }

    /// Appends entries of two blocks each, and executes everything but the creation of a segment, whose number it returns.
    private func stall(_ rig: LogRig, _ indexes: ClosedRange<UInt64>) -> UInt64? {
        var creation: UInt64?
        for index in indexes {
            rig.append(entries: [entry(index, bytes: 5000)])
            rig.flush()
            while let next = rig.queue.first {
                if case .create = next.action { creation = rig.queue.removeFirst().number } else { rig.step() }
            }
        }
        return creation
    }

    @Test func aCompactionThatOvertakesEntriesLeavesWhatDependsOnThem() throws {
        let rig: LogRig = try LogRig()
        rig.log.append(isResyncing: true)
        fill(rig, 1...6)
        rig.log.keepsFewSpares = true
        rig.log.append(
            RaftEffects.Persist(sequence: 7, hardState: nil, entries: [entry(6, term: 2)], commitHint: LogIndex(6)), group: .first
        )
        rig.log.append(isResyncing: false)
        rig.log.compact(group: .first, through: LogIndex(4), term: Term(1))
        rig.flush()
        while rig.disk.names.contains("log-0000000000000001") {
            let found: LogRig = try rig.recovered()
            let group = try #require(found.found.state.groups[GroupID.first.rawValue])
            if group.entries.last != entry(6, term: 2) {
                #expect(found.log.isResyncing && group.commitHint < LogIndex(6) && rig.reported.count == 7)
            }
            rig.step()
        }
        rig.settle()
        let found: LogRig = try rig.recovered()
        #expect(!found.log.isResyncing && found.found.state.groups[GroupID.first.rawValue]?.commitHint == LogIndex(6))
    }

    @Test func withLittleSpaceExtraSparesAreRemoved() throws {
        let rig: LogRig = try LogRig(options: LogOptions(segmentBytes: 16 << 10, recycledSegmentsMax: 4, frameBytesMax: 8 << 10))
        fill(rig, 1...16)
        rig.log.compact(group: .first, through: LogIndex(15), term: Term(1))
        rig.settle()
        expectEqual(sizes(rig).count, 1 + 4)
        rig.log.keepsFewSpares = true
        rig.settle()
        expectEqual(sizes(rig).count, 1 + 2)
    }

    @Test(arguments: [(0, [256, 256]), (1, [512, 256]), (2, [512, 512])]) func segmentsAreCreatedOnlyWithinTheAllowance(
        allowed: Int, expected: [Int]
    ) throws {
        var collector: Collector = Collector()
        let log: WriteAheadLog = try WriteAheadLog.recover(
            from: MemoryDisk(), identity: LogRig.identity, options: LogOptions(segmentBytes: 512 << 10), visitor: &collector
        ).log
        log.segmentsAllowed = allowed
        log.append(incarnation: Incarnation(1))
        var (created, durable) = ([Int](), [WriteAheadLog.Durable]())
        for _ in 0..<4 {
            var operations: [DiskOperation] = []
            _ = log.flush(into: &operations)
            for operation in operations {
                if case .create(_, let bytes) = operation.action { created.append(bytes >> 10) }
                log.completed(number: operation.number, durable: &durable)
            }
        }
        #expect(created == expected && log.segmentsAllowed == 0 && durable == [.incarnation(Incarnation(1))])
    }

    @Test func aRefusedSegmentIsNotRequestedAgainUntilThereIsSpace() throws {
        let rig: LogRig = try LogRig()
        rig.append(incarnation: 1)
        #expect(!rig.log.isOutOfSegments && !rig.log.isSpareReady, "a segment is being created")
        let creation: UInt64 = rig.queue.removeFirst().number
        #expect(!rig.log.segmentRefused(creation + 1) && rig.log.segmentRefused(creation))
        rig.log.segmentsAllowed = 0
        rig.flush()
        rig.log.segmentsAllowed = nil
        rig.flush()
        #expect(rig.queue.isEmpty && rig.log.isOutOfSegments && rig.log.diskBytes == 0)
        rig.log.allowNewSegments()
        rig.settle()
        expectEqual(rig.reported, [.incarnation(Incarnation(1))])
    }

    @Test(arguments: [(true, false), (false, true), (false, false)]) func theNodesOwnRecordsOutliveTheirSegment(
        isResyncing: Bool, isDiverged: Bool
    ) throws {
        let rig: LogRig = try LogRig()
        var state: KnownPeerState = KnownPeerState(node: NodeID(2))
        for (index, term) in [(UInt64(9), UInt64(1)), (4, 2), (5, 2), (3, 2), (8, 1)] {
            state.noteDurable(through: LogIndex(index), in: Term(term))
        }
        #expect(state.index == LogIndex(5) && state.term == Term(2))
        rig.log.append(knownState: state, isAwaited: true)
        rig.log.append(isResyncing: isResyncing)
        rig.log.append(isDiverged: isDiverged)
        rig.log.append(commitHint: LogIndex(9), group: .first)
        rig.settle()
        expectEqual(rig.reported, isResyncing ? [.resyncState, .resyncState] : [.resyncState])
        rig.log.append(knownState: state)
        rig.log.append(isResyncing: isResyncing)
        rig.log.append(isDiverged: isDiverged)
        rig.log.append(commitHint: LogIndex(9), group: .first)
        #expect(rig.log.isIdle, "nothing has changed")
        for isTrimmed in [false, true] {
            if isTrimmed {
                fill(rig, 1...9)
                rig.log.compact(group: .first, through: LogIndex(8), term: Term(1))
                rig.settle()
            }
            let found: LogRig = try rig.recovered()
            #expect(
                found.log.knownState(of: NodeID(2)) == state && found.log.isResyncing == isResyncing
                    && found.log.isDiverged == isDiverged)
            #expect(found.found.state.groups[GroupID.first.rawValue]?.commitHint == LogIndex(9) && found.report.segments == 1)
        }
    }

    @Test func aReadThatFindsOtherBytesNamesTheEntry() throws {
        let rig: LogRig = try LogRig()
        rig.append(entries: [entry(1), entry(2)])
        rig.append(GroupID(6), entries: [entry(1)])
        rig.settle()
        let frame: [UInt8] = try #require(rig.disk.files["log-0000000000000001"]).dropFirst(4096).map { $0 }
        let rows: [([UInt8], String?)] = [
            (Array(frame.prefix(48 + 52)), nil), (Array(frame.prefix(48 + 51)), "the file was truncated"),
            (Array(frame.dropFirst(56)), "found a different record at its offset"),
            (Array(frame.dropFirst(112)), "found a different record at its offset"),
        ]
        for (bytes, reason) in rows {
            var operations: [DiskOperation] = []
            let number: UInt64 = try #require(
                rig.log.requestEntries(group: .first, from: LogIndex(1), bytesMax: 1, into: &operations))
            var failure: StorageError?
            do { _ = try bytes.withView { try rig.log.entriesRead(number: number, bytes: $0) } } catch {
                failure = error as? StorageError
            }
            expectEqual(
                failure, reason.map { .damaged(file: "log-0000000000000001", offset: 4144, reason: "can't read entry 1: \($0)") })
        }
        try expectEqual([48 + 111, 48 + 112].map { try readBack(rig, from: 1, bytesMax: $0)?.count }, [1, 2])
    }
}
