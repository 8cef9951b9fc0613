import Base
import Consensus
import Node
import Storage
import Testing

@testable import NodeTestSupport
@testable import Restoring
@testable import StorageTestSupport
@testable import TestSupport

/// The files of a log archive, in memory.
struct ArchiveFiles {
    let disk = MemoryDisk()
    let clusterID: ClusterID

    init(_ clusterID: ClusterID = ClusterID(high: 1, low: 2)) { self.clusterID = clusterID }

    subscript(first: UInt64) -> [UInt8] {
        get { disk.files[ArchiveFormat.fileName(first: LogIndex(first))] ?? [] }
        nonmutating set { disk.files[ArchiveFormat.fileName(first: LogIndex(first))] = newValue }
    }

    /// Writes one file, with two entries in each block.
    func write(_ entries: [Entry], first: UInt64? = nil) {
        let (format, buffer) = (ArchiveFormat(clusterID: clusterID), ByteBuffer())
        let first = first ?? entries[0].index.rawValue
        format.appendFileHeader(first: LogIndex(first), to: buffer)
        for start in stride(from: 0, to: entries.count, by: 2) {
            format.appendBlock(Array(entries[start...].prefix(2)), to: buffer)
        }
        self[first] = buffer.view.array
    }

    func archive() throws -> LogArchive { try LogArchive(disk, clusterID: clusterID) }

    func read(from first: UInt64 = 1) throws -> (entries: [Entry], gaps: [LogArchive.Gap]) {
        var (entries, gaps): ([Entry], [LogArchive.Gap]) = ([], [])
        try archive().read(from: LogIndex(first)) { item in
            switch item {
            case .entry(let entry): entries.append(entry)
            case .gap(let gap): gaps.append(gap)
            }
            return true
        }
        return (entries, gaps)
    }
}

/// The reader of the log archive: gaps, damage, and what a crash of the writer leaves behind.
@Suite struct LogArchiveTests {
    private let files = ArchiveFiles()
    /// The size of a block of two entries from `entries`.
    private let blockBytes = 20 + 2 * (13 + 3)

    private func entries(_ indexes: ClosedRange<UInt64>) -> [Entry] {
        indexes.map { Entry(term: Term(1 + $0 / 5), index: LogIndex($0), kind: .command, payload: [UInt8($0), 7, 7]) }
    }

    @Test func formatVersion1StaysReadable() throws {
        let digits = Array(Self.version1.utf8)
        files[5] = stride(from: 0, to: digits.count, by: 2).compactMap {
            UInt8(String(decoding: digits[$0..<$0 + 2], as: UTF8.self), radix: 16)
        }
        let (found, gaps) = try files.read(from: 5)
        #expect(found == entries(5...6) && gaps.isEmpty)
    }

    private static let version1 =
        "434f5241434c415201000000010000000000000002000000000000000500000000000000dbecd59d"
        + "050000000000000020000000bc3b0ca931383bd10200000000000000000300000005070702000000000000000003000000060707"

    @Test func readsFromAnyIndexAndIgnoresOtherFiles() throws {
        for range in [1...4, 5...5, 6...11] as [ClosedRange<UInt64>] { files.write(entries(range)) }
        for name in ["notes", "7.log", "00000000000000000000.log", "99999999999999999999.log"] {
            files.disk.files[FileName(name)] = [1]
        }
        for first in 1...11 as ClosedRange<UInt64> {
            let (found, gaps) = try files.read(from: first)
            #expect(found == entries(first...11) && gaps.isEmpty)
        }
        #expect(try files.read(from: 12).entries.isEmpty)
    }

    @Test func missingEntriesAreNamed() throws {
        files.write(entries(1...4))
        files.write(entries(9...10))
        files.write([], first: 12)
        try expectEqual(
            files.read().gaps.map(\.description),
            ["entries 5 to 8 are missing from the archive", "entry 11 is missing from the archive"])
    }

    @Test func damagedBlockLosesOnlyItsOwnEntries() throws {
        files.write(entries(1...6))
        files[1][40 + blockBytes + 25] ^= 1
        let (found, gaps) = try files.read()
        expectEqual(found, entries(1...2) + entries(5...6))
        expectEqual(
            gaps.map(\.description),
            [
                "entries 3 to 4 are unreadable: 00000000000000000001.log is damaged at offset 92: a block has a wrong checksum"
            ])
    }

    @Test func interruptedWriteIsNoDamage() throws {
        files.write(entries(1...6))
        let whole = files[1]
        for length in 0..<whole.count {
            files.disk.files = [:]
            files[1] = Array(whole.prefix(length))
            let before = try files.read()
            #expect(before.entries.count == max(0, length - 40) / blockBytes * 2 && before.gaps.isEmpty)
            // The writer continues in a new file.
            files.write(entries(UInt64(before.entries.count + 1)...8))
            let after = try files.read()
            #expect(after.entries == entries(1...8) && after.gaps.isEmpty)
        }
    }

    @Test func overlappingFilesYieldEachEntryOnce() throws {
        files.write(entries(1...6))
        files.write(entries(5...8))
        try expectEqual(files.read().entries, entries(1...8))
    }

    @Test func everyChangedByteIsDetected() throws {
        files.write(entries(1...4))
        for offset in files[1].indices {
            files[1][offset] ^= 0x10
            #expect(try files.read().gaps.first?.damage != nil, "offset \(offset)")
            files[1][offset] ^= 0x10
        }
    }

    @Test func filesOfAnotherClusterOrNameAreRefused() throws {
        let other = ArchiveFiles(ClusterID(high: 3, low: 4))
        other.write(entries(1...2))
        files[1] = other[1]
        try expectEqual(files.read().gaps.first?.description.hasSuffix("belongs to cluster \(other.clusterID)"), true)
        files.write([], first: 1)
        files[1] += other[1].dropFirst(40)
        #expect(try files.read().entries.isEmpty)
        files.write(entries(3...4))
        files[1] = files[3]
        try expectEqual(files.read().gaps.first?.description.hasSuffix("name does not match its header"), true)
    }

    @Test func newerFormatIsNotMistakenForDamage() throws {
        files.write(entries(1...2))
        files[1][8] = 2
        let checksum = Array(files[1].prefix(36)).withView { CRC32C.checksum($0) }
        files[1].replaceSubrange(36..<40, with: withUnsafeBytes(of: checksum.littleEndian, Array.init))
        #expect(throws: StorageError.unsupportedVersion(file: "00000000000000000001.log", version: 2)) { try files.read() }
    }

    @Test func onlyFilesBeforeASnapshotMayBeDeleted() throws {
        for range in [1...4, 5...8, 9...10] as [ClosedRange<UInt64>] { files.write(entries(range)) }
        let archive = try files.archive()
        let kept = [3, 4, 7, 8, 100].map { ArchiveFile.firstKept(of: archive.files, after: LogIndex($0)).rawValue }
        expectEqual(kept, [1, 5, 5, 9, 9])
    }

    @discardableResult private func write(_ range: ClosedRange<UInt64>, isSealed: Bool) -> FileName {
        let scratch = ArchiveFiles()
        scratch.write(entries(range))
        let name = FileName(ArchiveFile(LogIndex(range.lowerBound)...LogIndex(range.upperBound), isSealed: isSealed).name)
        files.disk.files[name] = scratch[range.lowerBound]
        return name
    }

    @Test func aSealedFileStandsForItsTailFilesWhicheverOfThemWereCopied() throws {
        files.write([], first: 1)
        for range in [1...2, 3...4, 9...10] as [ClosedRange<UInt64>] { write(range, isSealed: false) }
        write(1...8, isSealed: true)
        expectEqual(try files.archive().files.map(\.kind), [.sealed, .tail])
        expectEqual(try files.read(from: 4).entries, entries(4...10))
    }

    @Test func aReaderContinuesWhenItsTailFilesAreSealedAndDeleted() throws {
        let tails = [write(1...2, isSealed: false), write(3...4, isSealed: false)]
        let archive = try files.archive()
        write(1...4, isSealed: true)
        files.disk.files[tails[1]] = nil
        var items: [LogArchive.Item] = []
        try archive.read(from: LogIndex(1)) { item in
            items.append(item)
            return true
        }
        expectEqual(items, entries(1...4).map { .entry($0) })
    }

    @Test func aLastFileThatEndsBeforeItsNameSaysIsDamaged() throws {
        let name = write(1...4, isSealed: false)
        files.disk.files[name]?.removeLast(blockBytes)
        expectEqual(try files.read().gaps.map(\.first), [LogIndex(3)])
    }

    /// Whatever happens to the files, the reader returns only original entries, in order, and names every index that it skips.
    @Test func fuzzedArchivesNeverYieldWrongEntries() throws {
        let original = entries(1...24)
        var withGaps = 0
        for seed in 0..<1500 as Range<UInt64> {
            var random = RandomGenerator(seed: seed)
            files.disk.files = [:]
            for start in [0, 8, 16] { files.write(Array(original[start..<start + 8])) }
            for _ in 0...random.index(below: 3) {
                let (file, other) = (1 + 8 * random.next(below: 3), 1 + 8 * random.next(below: 3))
                var bytes = files[file]
                let place = random.index(below: bytes.count + 1)
                switch random.index(below: 6) {
                case 0: bytes.removeLast(place)
                case 1: bytes.insert(UInt8(random.index(below: 256)), at: place)
                case 2: bytes.removeSubrange(place..<min(bytes.count, place + blockBytes))
                case 3: bytes += files[other].dropFirst(40)
                case 4: bytes = files[other]
                default: for at in place..<min(bytes.count, place + 9) { bytes[at] = UInt8(random.index(below: 256)) }
                }
                files[file] = bytes
            }
            var (next, isSound, hasGap) = (LogIndex(1 + random.next(below: 24)), true, false)
            try files.archive().read(from: next) { item in
                switch item {
                case .entry(let entry):
                    isSound = entry.index == next && original.contains(entry)
                    next = next.next
                case .gap(let gap):
                    (isSound, hasGap) = (gap.first == next && gap.last ?? next >= next, true)
                    next = gap.last?.next ?? .zero
                }
                return isSound
            }
            #expect(isSound, "seed \(seed)")
            if hasGap { withGaps += 1 }
        }
        #expect(withGaps > 300)
    }

    /// Checksums don't protect the decoder from a server's reply.
    @Test func fuzzedRecordsDecodeExactlyOrNotAtAll() {
        let buffer = ByteBuffer()
        EntryRecords.append(entries(1...4), to: buffer)
        let original = buffer.view.array
        var random = RandomGenerator(seed: 1)
        for _ in 0..<3000 {
            var bytes = random.chance(1, in: 2) ? original : Array(original.prefix(1 + random.index(below: original.count)))
            bytes[random.index(below: bytes.count)] = UInt8(random.index(below: 256))
            guard let decoded = bytes.withView({ EntryRecords.decode($0, first: LogIndex(1)) }) else { continue }
            buffer.removeAll()
            EntryRecords.append(decoded, to: buffer)
            expectEqual(buffer.view.array, bytes)
        }
    }
}
