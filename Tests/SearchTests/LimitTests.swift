import Base
import Testing

@testable import Search
@testable import TestSupport

@Suite struct LimitTests {
    private func shard(keys: Int) throws -> Shard {
        let shard = Shard(try IndexDefinition(arguments: words("SCHEMA g TAG n NUMERIC")))
        for number in 0..<keys { try shard.set("k\(number)", "g all,t\(number) n \(number)") }
        return shard
    }

    private let selective = [bytes("@g:{all} @n:[7 8] @n:[0 inf]")] + words("NOCONTENT")

    @Test func theWorkOfASelectiveQueryDoesNotGrow() throws {
        let steps: [Int] = try [20, 2000].map { (count: Int) in
            let (shard, meter) = (try shard(keys: count), WorkMeter())
            while shard.indexes.hasWork { shard.indexes.work(steps: 1000, shard) }
            expectEqual(shard.search(selective, meter), "[2 k7 k8]")
            return meter.steps
        }
        expectEqual(steps[0], steps[1])
    }

    @Test func aQueryBeyondTheLimitFailsAndKeepsWhatItBuilt() throws {
        let shard = try shard(keys: 100)
        expectLines(
            [shard.search(selective, scans: true, WorkMeter(stepsMax: 5000))],
            "error: the search exceeded the limit of 5000 steps…")
        expectLines([shard.search(selective, WorkMeter(stepsMax: 1000))], "error: the index is still being built…1000 steps…")
        let report = shard.searcher(WorkMeter(stepsMax: 1000)).describe()
        #expect(!report.isComplete && report.progress == 0.5)
        expectEqual((0..<3).map { _ in shard.search(selective, WorkMeter(stepsMax: 1000)) }.last, "[2 k7 k8]")
        expectLines([shard.search(words("* LIMIT 0 100"), bytesMax: 5000)], "error: the results exceed the limit of 5000 bytes…")
    }

    @Test func aQueryThatCannotFinishTheIndexFailsEarly() throws {
        let (shard, meter) = (try shard(keys: 32_000), WorkMeter(stepsMax: 6_000_000))
        expectLines([shard.search(selective, meter)], "error: the index is still being built…")
        #expect(!meter.isExhausted)
        expectEqual(shard.search(selective), "[2 k7 k8]")
    }

    @Test func writesLeaveLittleWorkToAQuery() throws {
        let (shard, meter) = (try shard(keys: 10), WorkMeter())
        expectEqual(shard.search(selective), "[2 k7 k8]")
        let tags = (0..<500).map(String.init).joined(separator: ",")
        for number in 0..<300 {
            try shard.set("large\(number)", "g \(tags)")
            if number % 10 == 0 { shard.indexes.keepUp(shard) }
        }
        expectEqual(shard.search(selective, meter), "[2 k7 k8]")
        #expect(meter.steps < 2_500_000)
    }

    @Test func queriesHaveBoundedSize() throws {
        let shard = Shard(try IndexDefinition(arguments: words("SCHEMA g TAG t TEXT")))
        for dialect in ["1", "2"] {
            for piece in ["(", "-", "@t:"] {
                expectLines(
                    [shard.search([bytes(String(repeating: piece, count: 5000))] + words("DIALECT \(dialect)"))],
                    "…at most 128 levels")
            }
        }
        expectLines([shard.search([bytes(String(repeating: "x ", count: 5000))])], "…at most 4096 words")
        expectLines([shard.search([bytes("@g:{" + String(repeating: "x|", count: 70000))])], "…at most 65536 parts")
        let large = [bytes("@g:{$p|$p|$p}")] + words("DIALECT 2 PARAMS 2 p") + [[UInt8](repeating: 0x30, count: 8 << 20 + 1)]
        expectLines([shard.search(large)], "…at most 8388608 bytes of parameters")
    }

    @Test func anIndexGivesWayToTheData() throws {
        let shard = try shard(keys: 300)
        expectEqual(shard.search(selective), "[2 k7 k8]")
        let size = shard.indexes.memoryBytes
        for limit in [size - 1, size, size * 2] {
            shard.indexes.limitMemory(to: limit)
            while shard.indexes.hasWork { shard.indexes.work(steps: 1000, shard) }
            expectEqual(shard.indexes.memoryBytes, limit > size ? size : 0)
            expectEqual(shard.searcher().describe().oversizedShards, limit > size ? 0 : 1)
            expectEqual(shard.search(selective), "[2 k7 k8]")
        }
        // It is given up in the middle of the query that builds it.
        shard.indexes.willChangeAllKeys()
        shard.indexes.limitMemory(to: size / 2)
        expectEqual(shard.search(selective), "[2 k7 k8]")
        expectEqual(shard.indexes.oversizedCount, 1)
    }

    /// Each size of a free block is offered to the allocator, which passes the excess on as an array's capacity.
    @Test func theSizeOfAnIndexDoesNotDependOnTheAllocator() throws {
        let sizes = try stride(from: 0, to: 12_000, by: 400).map { start in
            let blocks = (0..<50).map { UnsafeMutableRawPointer.allocate(byteCount: 1 + start + $0 / 2 * 16, alignment: 8) }
            let shard = try shard(keys: 300)
            for position in stride(from: 0, to: 50, by: 2) { blocks[position].deallocate() }
            defer { for position in stride(from: 1, to: 50, by: 2) { blocks[position].deallocate() } }
            expectEqual(shard.search(selective), "[2 k7 k8]")
            return shard.indexes.memoryBytes
        }
        expectEqual(Set(sizes).count, 1)
    }

    /// A field that expires, or returns because a live import suspends expiry, changes no version.
    @Test func expiredFieldsAreReadAgain() throws {
        let shard = try shard(keys: 10)
        let whole = shard.records[bytes("k7")]
        expectEqual(shard.search(selective), "[2 k7 k8]")
        shard.records[bytes("k7")] = Record(version: nil, .hash(Hash(words: words("g all"))))
        expectEqual(shard.search(selective), "[1 k8]")
        shard.records[bytes("k7")] = whole
        expectEqual(shard.search(selective), "[2 k7 k8]")
    }

    @Test func shardsWithDifferentDefinitionsAreNotMerged() throws {
        let request = try SearchRequest(arguments: words("*"))
        let parts = try ["SCHEMA g TAG", "SCHEMA g TEXT"].map {
            try Shard(IndexDefinition(arguments: words($0))).searcher().part(request, shared: [], mathematics, bytesMax: 100)
        }
        if case .mixed = MergedParts(parts) {} else { Issue.record("they were merged") }
    }
}
