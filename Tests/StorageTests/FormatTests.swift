import Base
import Consensus
import Testing

@testable import Storage
@testable import StorageTestSupport
@testable import TestSupport

@Suite struct FormatTests {
    /// Other releases must be able to read these bytes, so they must not change by accident.
    @Test func onDiskFormatMatchesGoldenBytes() throws {
        let rig = try LogRig()
        rig.append(incarnation: 1)
        rig.append(
            hardState: HardState(term: Term(2), vote: NodeID(3)), entries: [entry(1, term: 2, bytes: 5)], commitHint: LogIndex(1))
        rig.settle()
        let bytes = try #require(rig.disk.files["log-0000000000000001"])
        let header = bytes.prefix(68).map { String($0, radix: 16) }.joined(separator: " ")
        expectEqual(
            header,
            "43 4f 52 41 43 4c 4f 47 2 0 0 0 3 0 0 0 1 0 0 0 0 0 0 0 2 0 0 0 0 0 0 0 ed 5e 0 0 0 0 0 0 "
                + "1 0 0 0 0 0 0 0 1 0 0 0 0 0 0 0 0 40 0 0 0 0 0 0 ab 3 3e ec")
        expectEqual(bytes.withView { CRC32C.checksum($0) }, 4_269_749_052)
    }

    @Test func identityRoundTripsAndRejectsCorruption() throws {
        let identity = NodeIdentity(clusterID: ClusterID(high: .max, low: 7), nodeID: NodeID(9), salt: 0x1234_5678_9ABC_DEF0)
        let bytes = identity.encode()
        try expectEqual(bytes.withView { (view) throws(StorageError) in try NodeIdentity.decode(view) }, identity)
        for position in bytes.indices {
            var flipped = bytes
            flipped[position] ^= 0x10
            #expect(throws: StorageError.self) {
                try flipped.withView { (view) throws(StorageError) in try NodeIdentity.decode(view) }
            }
        }
        for count in [0, 43] {
            #expect(throws: StorageError.self) {
                try Array(bytes.prefix(count)).withView { (view) throws(StorageError) in try NodeIdentity.decode(view) }
            }
        }
    }

    @Test func fileNamesAreParsedStrictly() {
        expectEqual(LogFormat.fileName(segment: 0xAB), FileName("log-00000000000000ab"))
        expectEqual(LogFormat.segmentNumber(of: FileName("log-00000000000000ab")), 0xAB)
        for name in [
            "log-00000000000000AB", "log-ab", "log-+0000000000000ab", "lag-00000000000000ab", "log-", "", "log-00000000000000abc",
        ] {
            #expect(LogFormat.segmentNumber(of: FileName(name)) == nil)
        }
        #expect(LogFormat.isUnfinished(FileName("log-00000000000000ab").temporary))
        #expect(!LogFormat.isUnfinished(FileName("log-00000000000000ab")))
    }
}

@Suite struct LocationIndexTests {
    /// Compares with a simple model through appends, truncations and compactions.
    @Test func indexMatchesASimpleModel() {
        var generator = RandomGenerator(seed: 11)
        var index = LocationIndex()
        var model: [UInt64: LocationIndex.Location] = [:]
        var next: UInt64 = 1
        var segment: UInt64 = 1
        var offset = 0
        for _ in 0..<400 {
            switch generator.next(below: 10) {
            case 0 where !model.isEmpty:
                let from = next - generator.next(below: UInt64(model.count) + 1)
                index.truncate(from: from)
                model = model.filter { $0.key < from }
                next = from
            case 1 where !model.isEmpty:
                let through = next - 1 - generator.next(below: UInt64(model.count))
                index.drop(through: through)
                model = model.filter { $0.key > through }
            case 2:
                segment += 1
                offset = 0
            default:
                for _ in 0..<generator.next(below: 3000) {
                    let location = LocationIndex.Location(
                        segment: segment, offset: offset, payloadBytes: Int(generator.next(below: 99)))
                    offset += 8 + 8 * Int(generator.next(below: 9))
                    index.append(next, at: location)
                    model[next] = location
                    next += 1
                }
            }
            expectEqual(index.count, model.count)
            if !model.isEmpty {
                expectEqual(index.last, next - 1)
                expectEqual(index.firstSegment, model[index.first]?.segment)
                for _ in 0..<20 {
                    let probe = index.first + generator.next(below: UInt64(index.count))
                    expectEqual(index.location(of: probe), model[probe])
                }
            }
            #expect(index.location(of: next) == nil)
        }
    }
}
