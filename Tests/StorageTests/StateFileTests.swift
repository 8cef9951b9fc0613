import Base
import Consensus
import Testing

@testable import Storage
@testable import StorageTestSupport
@testable import TestSupport

/// Writes and reads files of the container format in memory.
private struct Rig {
    static let cluster = ClusterID(high: 1, low: 2)
    static let node = NodeID(3)
    static let header = StateFileHeader(
        clusterID: cluster, nodeID: node, group: .first, fileID: 0xABCD_EF01_2345_6789, index: LogIndex(77), term: Term(4),
        time: WallTime(microseconds: 1_700_000_000_000_000),
        configuration: Configuration(
            voters: [NodeID(1), NodeID(2), NodeID(3)], learners: [NodeID(9)], addresses: [NodeID(2): "two.example:7101"],
            newestID: NodeID(12)))
    static let name = StateFileFormat.fileName(group: .first, index: LogIndex(77))

    /// Builds a file from these section contents, in chunks of `chunkBytes`.
    static func file(
        _ pieces: [(StateFileSection, [UInt8])], header: StateFileHeader = Rig.header, chunkBytes: Int = 8192
    ) -> [UInt8] {
        let disk = MemoryDisk()
        var writer = StateFileWriter(name: name, header: header, chunkBytes: chunkBytes)
        for (section, bytes) in pieces {
            bytes.withView { writer.append($0, to: section) }
            for action in writer.takeOperations() { disk.perform(action) }
        }
        writer.finish()
        for action in writer.takeOperations() { disk.perform(action) }
        #expect(disk.files[name] == nil, "the final name appears only when the file is complete")
        disk.perform(writer.publish)
        #expect(disk.errors.isEmpty)
        let bytes = disk.files[name] ?? []
        expectEqual(bytes.count, writer.byteCount)
        return bytes
    }

    /// Reads a file `pieceBytes` at a time, and returns the bytes of each section.
    static func read(
        _ file: [UInt8], pieceBytes: Int = 1000, kind: StateFileKind = .state, cluster: ClusterID = Rig.cluster,
        node: NodeID? = Rig.node
    ) throws(StorageError) -> (header: StateFileHeader?, sections: [UInt32: [UInt8]]) {
        var reader = StateFileReader(file: name.text, kind: kind, clusterID: cluster, nodeID: node)
        var sections: [UInt32: [UInt8]] = [:]
        var offset = 0
        while offset < file.count {
            let end = min(offset + pieceBytes, file.count)
            Array(file[offset..<end]).withView { reader.append($0) }
            offset = end
            while let item = try reader.next() {
                if case .chunk(let section, let bytes) = item { sections[section.rawValue, default: []] += bytes.array }
            }
        }
        try reader.finish()
        return (reader.header, sections)
    }

    static func bytes(_ count: Int, seed: UInt64 = 1) -> [UInt8] {
        var random = RandomGenerator(seed: seed)
        return (0..<count).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    }
}

@Suite struct StateFileTests {
    @Test(arguments: [0, 1, 4063, 4064, 4065, 8159, 8160, 8161, 50_000])
    func sectionsRoundTrip(count: Int) throws {
        let content = Rig.bytes(count)
        let file = Rig.file([(.group, [1, 2, 3]), (.database, content), (.manifest, content)])
        expectEqual(file.count % LogOptions.blockBytes, 0)
        for pieceBytes in [1 << 20, 4096, 333] {
            let found = try Rig.read(file, pieceBytes: pieceBytes)
            expectEqual(found.header, Rig.header)
            expectEqual(found.sections[1], [1, 2, 3])
            #expect(found.sections[2] ?? [] == content && found.sections[4] ?? [] == content)
        }
    }

    /// Each byte counts, the padding included.
    @Test func everyFlippedByteIsRejected() throws {
        var file = Rig.file([(.database, Rig.bytes(300))], chunkBytes: 4096)
        _ = try Rig.read(file)
        for position in file.indices {
            file[position] ^= 1 << UInt8(position % 8)
            do {
                _ = try Rig.read(file, pieceBytes: 1 << 20)
                Issue.record("the flip of byte \(position) was not detected")
            } catch {
                #expect("\(error)".contains(Rig.name.text), "the error names the file: \(error)")
            }
            file[position] ^= 1 << UInt8(position % 8)
        }
    }

    @Test func truncationAndTrailingBytesAreRejected() throws {
        let file = Rig.file([(.database, Rig.bytes(6000))], chunkBytes: 4096)
        for length in 0..<file.count {
            if length % 97 != 0 && length % 512 > 1 { continue }
            #expect(throws: StorageError.self) { try Rig.read(Array(file[..<length]), pieceBytes: 1 << 20) }
        }
        #expect(throws: StorageError.self) { try Rig.read(file + [0]) }
        #expect(throws: StorageError.self) { try Rig.read(file + file) }
    }

    /// Chunks that are reordered, missing, duplicated or from another file.
    @Test func misplacedChunksAreRejected() throws {
        let file = Rig.file([(.database, Rig.bytes(20_000))], chunkBytes: 4096)
        var other = Rig.header
        other.fileID += 1
        let stranger = Rig.file([(.database, Rig.bytes(20_000, seed: 9))], header: other, chunkBytes: 4096)
        let block = 4096
        func blocks(_ numbers: [Int]) -> [UInt8] { numbers.flatMap { Array(file[$0 * block..<($0 + 1) * block]) } }
        expectEqual(file.count, 7 * block)
        _ = try Rig.read(blocks([0, 1, 2, 3, 4, 5, 6]))
        for order in [[0, 2, 1, 3, 4, 5, 6], [0, 1, 3, 4, 5, 6], [0, 1, 1, 2, 3, 4, 5, 6], [0, 6], [0, 1, 2, 3, 4, 5]] {
            #expect(throws: StorageError.self) { try Rig.read(blocks(order)) }
        }
        for position in 1..<7 {
            var mixed = file
            mixed.replaceSubrange(
                position * block..<(position + 1) * block, with: stranger[position * block..<(position + 1) * block])
            #expect(throws: StorageError.self) { try Rig.read(mixed) }
        }
    }

    /// A valid checksum is not enough: the trailer and every chunk must be consistent with the data before them.
    @Test func inconsistentFieldsWithValidChecksumsAreRejected() throws {
        let file = Rig.file([(.database, Rig.bytes(9_000))], chunkBytes: 4096)
        let block = 4096
        expectEqual(file.count, 5 * block)
        /// Returns the file with one field of a chunk changed and the chunk's checksum recomputed.
        func forged(_ chunk: Int, at offset: Int, by change: UInt8 = 1) -> [UInt8] {
            var bytes = file
            let start = chunk * block
            bytes[start + offset] ^= change
            let count = Int(bytes[start + 4]) | Int(bytes[start + 5]) << 8
            let checksum = bytes.withView {
                CRC32C.checksum($0.slice(start + 4, 28 + count), continuing: Rig.header.checksumSeed)
            }
            for byte in 0..<4 { bytes[start + byte] = UInt8(truncatingIfNeeded: checksum >> UInt32(8 * byte)) }
            return bytes
        }
        expectEqual(forged(4, at: 32, by: 0), file)
        // The trailer: chunks, bytes, digest, and a longer payload.
        for offset in [32, 40, 48, 55, 4] {
            #expect(throws: StorageError.self, "byte \(offset) of the trailer") { try Rig.read(forged(4, at: offset)) }
        }
        // A chunk: number, position, the reserved field, and its payload (which only the trailer's digest covers).
        for offset in [16, 24, 12, 32, 1000] {
            #expect(throws: StorageError.self, "byte \(offset) of a chunk") { try Rig.read(forged(2, at: offset)) }
        }
    }

    @Test func errorsIdentifyForeignFiles() throws {
        let file = Rig.file([(.database, [1])])
        func reason(_ body: () throws(StorageError) -> Void) -> String {
            do throws(StorageError) {
                try body()
                return ""
            } catch {
                return "\(error)"
            }
        }
        #expect(
            reason { () throws(StorageError) in _ = try Rig.read(file, cluster: ClusterID(high: 1, low: 3)) }.contains(
                "belongs to cluster"))
        #expect(reason { () throws(StorageError) in _ = try Rig.read(file, node: NodeID(4)) }.contains("belongs to node 3"))
        #expect(reason { () throws(StorageError) in _ = try Rig.read(file, kind: .snapshotPart) }.contains("is a state file"))
        #expect(
            reason { () throws(StorageError) in _ = try Rig.read(Rig.bytes(9000)) }.contains("has no state file header"))
        var newer = file
        newer[8] = 2
        #expect(reason { () throws(StorageError) in _ = try Rig.read(newer) }.contains("format version 2"))
        _ = try Rig.read(file, node: nil)
    }

    @Test func fileNamesRoundTrip() {
        let name = StateFileFormat.fileName(group: GroupID(5), index: LogIndex(0x1234))
        expectEqual(name.text, "state-00000005-0000000000001234")
        expectEqual(StateFileFormat.stateFile(name)?.index, LogIndex(0x1234))
        expectEqual(StateFileFormat.stateFile(name)?.group, GroupID(5))
        #expect(StateFileFormat.isUnfinished(name.temporary) && StateFileFormat.stateFile(name.temporary) == nil)
        for text in [
            "state-5-1234", "state-00000005-000000000000123G", "log-0000000000001234", "state-00000005-0000000000001234x",
        ] {
            #expect(StateFileFormat.stateFile(FileName(text)) == nil)
        }
    }

    /// Those headers ended with the member sets, followed by zeros.
    @Test func aHeaderOfEarlierReleasesHasMembersWithoutAddresses() throws {
        let buffer = ByteBuffer()
        Rig.header.encode(into: buffer)
        let setsEnd = 80 + 3 + 4 * 4
        for offset in setsEnd..<(StateFileFormat.headerBytes - 4) { buffer.overwrite(at: offset, integer: UInt8(0)) }
        let end = StateFileFormat.headerBytes - 4
        buffer.overwrite(at: end, integer: CRC32C.checksum(buffer.view.slice(0, end)))
        let found = try StateFileHeader.decode(buffer.view, file: "state")
        expectEqual(found.configuration, Configuration(voters: [NodeID(1), NodeID(2), NodeID(3)], learners: [NodeID(9)]))
    }

    /// All members fit in a header, even with the longest addresses.
    @Test func headerFitsTheLargestConfiguration() throws {
        let members = (1...UInt32(Configuration.membersMax)).map { NodeID($0) }
        let address = String(repeating: "a", count: Configuration.addressBytesMax)
        var header = Rig.header
        let addresses = Dictionary(uniqueKeysWithValues: members.map { ($0, address) })
        header.configuration = Configuration(voters: members, addresses: addresses)
        let buffer = ByteBuffer()
        header.encode(into: buffer)
        try expectEqual(StateFileHeader.decode(buffer.view, file: "state"), header)
    }
}

@Suite struct RestartTests {
    /// Conflicting entries after a state file's last index are not part of the log, even after a crash.
    @Test func restartDiscardsEntriesAfterTheStateFile() throws {
        let rig = try LogRig()
        rig.append(incarnation: 1)
        rig.append(hardState: HardState(term: Term(3)), entries: (1...12).map { entry($0, bytes: 1000) })
        rig.settle()
        rig.append(entries: [entry(13, bytes: 1000)])
        rig.flush()
        rig.log.restart(group: .first, after: LogIndex(10), term: Term(3))
        rig.append(entries: [entry(11, term: 3)])
        rig.settle()
        #expect(rig.disk.errors.isEmpty)
        expectEqual(rig.log.readable(group: .first), LogIndex(11)...LogIndex(11))
        #expect(rig.log.base(of: .first).index == LogIndex(10) && rig.log.base(of: .first).term == Term(3))
        let next = try rig.recovered()
        expectEqual(next.found.state.groups[0]?.entries, [entry(11, term: 3)])
        expectEqual(next.found.state.groups[0]?.base, LogIndex(10))
        next.append(entries: [entry(12, term: 3)])
        next.settle()
        let last = try next.recovered()
        expectEqual(last.found.state.groups[0]?.entries, [entry(11, term: 3), entry(12, term: 3)])
        expectEqual(last.found.state.groups[0]?.hardState?.term, Term(3))
    }

    @Test func theTailIsMeasuredInBytes() throws {
        let rig = try LogRig()
        for index in 1...30 {
            rig.append(entries: [entry(UInt64(index), bytes: 3000)])
            rig.settle()
        }
        let all = rig.log.bytes(after: .zero, of: .first)
        #expect(all >= 30 * 3000 && all < 30 * 4096)
        expectEqual(rig.log.bytes(after: LogIndex(30), of: .first), 0)
        expectEqual(rig.log.lastIndex(keeping: all, of: .first), .zero)
        for kept in stride(from: 1, to: all, by: 1777) {
            let index = rig.log.lastIndex(keeping: kept, of: .first)
            #expect(rig.log.bytes(after: index, of: .first) >= kept)
            #expect(rig.log.bytes(after: index.next, of: .first) < kept)
        }
        rig.log.compact(group: .first, through: LogIndex(20), term: Term(1))
        rig.settle()
        expectEqual(rig.log.bytes(after: .zero, of: .first), rig.log.bytes(after: LogIndex(20), of: .first))
    }
}
