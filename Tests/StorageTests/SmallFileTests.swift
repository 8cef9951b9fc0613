import Base
import Consensus
import Testing

@testable import Storage
@testable import StorageTestSupport
@testable import TestSupport

/// The identity file, the member list and the frame of a state file, from bytes with valid checksums.
@Suite struct SmallFileTests {
    private func failure(_ bytes: [UInt8], _ decode: (ByteView) throws -> Any) -> String {
        do { _ = try bytes.withView(decode) } catch { return "\(error)" }
        return ""
    }

    @Test func aMemberListIsCheckedFieldByField() throws {
        func file(magic: String = "CORACLMB", version: UInt64 = 1, count: UInt64, _ ids: [UInt8]) -> [UInt8] {
            let body: [UInt8] = Array(magic.utf8) + fields((version, 4), (count, 4)) + ids
            return body + checksum(body)
        }
        let (one, two): ([UInt8], [UInt8]) = (fields((7, 4)), fields((7, 4), (300, 4)))
        expectEqual(MemberList([300, 7, 300].map { NodeID($0) }).encode(), file(count: 2, two))
        try expectEqual(file(count: 2, two).withView { try MemberList.decode($0) }.ids, [NodeID(7), NodeID(300)])
        let damaged: String = "members is damaged at offset 0: "
        let rows: [([UInt8], String)] = [
            (file(count: 1, one), ""), (file(count: 0, [0, 0, 0]), damaged + "it is not a member list file"),
            (file(magic: "CORACLMC", count: 1, one), damaged + "it is not a member list file"),
            (
                file(count: 1, one) + [0],
                damaged + "its checksum is wrong; remove the file, and start the node with the nodes of its cluster"
            ),
            (file(version: 2, count: 1, one), "members has format version 2, which this release can't read"),
            (file(count: 1, two), damaged + "it has 28 bytes, which does not match its number of members"),
            (file(count: 1, one + [0]), damaged + "it has 25 bytes, which does not match its number of members"),
        ]
        for (bytes, expected) in rows { expectEqual(failure(bytes) { try MemberList.decode($0) }, expected) }
        let descriptions: [String] = (0...3).map { count in MemberList((0..<count).map { NodeID($0 + 1) }).description }
        expectEqual(descriptions, ["node none", "node 1", "nodes 1 and 2", "nodes 1, 2 and 3"])
    }

    @Test func anIdentityIsCheckedFieldByField() {
        func file(magic: String = "CORACLID", version: UInt64 = 1) -> [UInt8] {
            let body: [UInt8] = Array(magic.utf8) + fields((version, 4), (3, 4), (1, 8), (2, 8), (0x5EED, 8))
            return body + checksum(body)
        }
        expectEqual(LogRig.identity.encode(), file())
        let rows: [([UInt8], String)] = [
            (file() + [0], "identity is damaged at offset 0: it has 45 bytes instead of 44"),
            (file(magic: "CORACLIE"), "identity is damaged at offset 0: it is not an identity file"),
            (file().dropLast(4) + [0, 0, 0, 0], "identity is damaged at offset 40: its checksum is wrong"),
            (file(version: 2), "identity has format version 2"),
        ]
        for (bytes, expected) in rows { #expect(failure(bytes) { try NodeIdentity.decode($0) }.hasPrefix(expected)) }
    }

    @Test func numbersInFileNamesHaveALimit() {
        for (digits, isValid) in [("4000000000000000", true), ("4000000000000001", false)] {
            expectEqual(LogFormat.segmentNumber(of: FileName("log-\(digits)")) != nil, isValid)
            expectEqual(StateFileFormat.isUnfinished(FileName("state-00000001-\(digits).new")), isValid)
        }
        #expect(!StateFileFormat.isUnfinished(FileName("state-00000001-0000000000000001.old")))
        #expect(!LogFormat.isUnfinished(FileName("log-0000000000000001.old")) && !LogFormat.isUnfinished(FileName("other.new")))
    }

    private func padded(_ bytes: [UInt8], to count: Int) -> [UInt8] { bytes + [UInt8](repeating: 0, count: count - bytes.count) }

    private func header(version: UInt64 = 1, kind: UInt64 = 1, index: UInt64 = 8, term: UInt64 = 9, voters: UInt64 = 1) -> [UInt8]
    {
        let identity: [UInt8] = fields((version, 4), (kind, 4), (1, 8), (2, 8), (3, 4), (4, 4), (5 << 32 | 6, 8))
        let body: [UInt8] = padded(
            Array("CORACLSF".utf8) + identity + fields((index, 8), (term, 8), (10, 8), (11, 8), (voters, 1), (3, 4)), to: 4092)
        return body + checksum(body)
    }

    private func chunk(_ payload: [UInt8], section: UInt64 = 2, flags: UInt64 = 0, number: UInt64 = 1, offset: UInt64 = 4096)
        -> [UInt8]
    {
        let body: [UInt8] = fields((UInt64(payload.count), 4), (section, 4), (flags, 4), (number, 8), (offset, 8)) + payload
        return padded(checksum(body, seed: 5 ^ 6) + body, to: 4096)
    }

    private func trailer(after blocks: [[UInt8]], chunks: UInt64 = 1, bytes: UInt64 = 2, seed: UInt64 = 0, extra: [UInt8] = [])
        -> [UInt8]
    {
        let digest: UInt64 = blocks.reduce(seed) { digest, block in block.withView { hash($0, seed: digest) } }
        return chunk(fields((chunks, 8), (bytes, 8), (digest, 8)) + extra, section: 0xFFFF_FFFF, number: 2, offset: 8192)
    }

    @Test func aStateFileFollowsItsFormat() {
        let expected: StateFileHeader = StateFileHeader(
            clusterID: ClusterID(high: 1, low: 2), nodeID: NodeID(3), group: GroupID(4), fileID: 5 << 32 | 6, index: LogIndex(8),
            term: Term(9),
            time: WallTime(microseconds: 10), snapshot: 11, configuration: Configuration(voters: [NodeID(3)]))
        var writer: StateFileWriter = StateFileWriter(name: FileName("f"), header: expected)
        [UInt8]([1, 2]).withView { writer.append($0, to: .database) }
        expectEqual(writer.byteCount, 4096 + 32 + 2)
        writer.finish()
        let disk: MemoryDisk = MemoryDisk()
        for action in writer.takeOperations() + [writer.publish] { disk.perform(action) }
        let blocks: [[UInt8]] = [header(), chunk([1, 2])]
        let start: [UInt8] = Array(blocks.joined())
        let good: [UInt8] = start + trailer(after: blocks)
        #expect(disk.files["f"] == good && [StateFileSection.group, .channels, .manifest].map(\.rawValue) == [1, 3, 4])

        let limit: UInt64 = 1 << 62
        let rows: KeyValuePairs<String, [[UInt8]]> = [
            "": [good],
            "0: it has no state file header": [[0] + good.dropFirst()],
            "0: the header's checksum is wrong": [header().dropLast(4) + [0, 0, 0, 0]],
            "0: the header's fields are out of range": [
                header(kind: 3), header(index: limit + 1), header(term: limit + 1), header(voters: 0),
            ],
            "4096: it is truncated": [header(index: limit, term: limit)], "4095: it is truncated": [header().dropLast()],
            "4128: it is truncated": [header() + padded(fields((0, 4), (4 << 20, 4)), to: 32)],
            "4096: a chunk has an invalid length of 4194305 bytes": [
                header() + padded(fields((0, 4), ((4 << 20) + 1, 4)), to: 32)
            ],
            "4096: found misplaced chunk 1, which belongs at offset 4096": [header() + chunk([], flags: 1)],
            "4096: found misplaced chunk 2, which belongs at offset 4096": [header() + chunk([], number: 2)],
            "4096: found misplaced chunk 1, which belongs at offset 0": [header() + chunk([], offset: 0)],
            "8191: a chunk's padding is not zero": [start.dropLast() + [1]],
            "8192: its trailer does not match its chunks": [
                trailer(after: blocks, chunks: 2), trailer(after: blocks, bytes: 3), trailer(after: blocks, seed: 1),
                trailer(after: blocks, extra: [0]),
            ].map { start + $0 },
            "12288: there are extra bytes after its trailer": [good + [0]],
        ]
        for (reason, files) in rows {
            for bytes in files {
                let found: String = failure(bytes) { view in
                    var reader: StateFileReader = StateFileReader(file: "f", clusterID: expected.clusterID, nodeID: nil)
                    reader.append(view)
                    while try reader.next() != nil { expectEqual(reader.received, bytes.count) }
                    try reader.finish()
                    expectEqual(reader.header, expected)
                    return 0
                }
                expectEqual(found, reason.isEmpty ? "" : "f is damaged at offset \(reason)")
            }
        }
    }
}
