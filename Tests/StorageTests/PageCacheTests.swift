import Base
import Testing

@testable import Storage
@testable import StorageTestSupport
@testable import TestSupport

/// A process is killed while its last write is only in the page cache. The next process reads that write and relies on it. Then
/// the power fails.
@Suite struct PageCacheTests {
    @Test func recoveredDataIsDurableBeforeTheNodeActsOnIt() throws {
        var stop = 0
        var writes = 0
        while true {
            let rig = try LogRig()
            guard let under = CrashTests.run(rig, until: stop) else { break }
            stop += 1
            guard case .write = under.action else { continue }
            writes += 1
            var powerLoss = 0
            while try !simulatePowerLoss(after: powerLoss, rig.disk, under, "write \(writes), then \(powerLoss) operations") {
                powerLoss += 1
            }
        }
        #expect(writes > 15)
    }

    /// Runs the restarted log for `count` operations, simulates a power loss, and recovers from the disk alone.
    ///
    /// - Returns: whether all operations were done.
    private func simulatePowerLoss(
        after count: Int, _ disk: MemoryDisk, _ under: DiskOperation, _ what: String
    ) throws -> Bool {
        let durable = MemoryDisk()
        durable.files = disk.files
        let cache = MemoryDisk()
        cache.files = disk.files
        cache.perform(under.action)
        cache.beneath = durable
        let next = try LogRig(cache)
        next.append(incarnation: 99)
        next.flush()
        for _ in 0..<count where !next.queue.isEmpty { next.step() }
        let after = try LogRig(durable)
        if next.durableRecords > 0 {
            expectEqual(after.found.records, next.found.records + next.appended, "\(what)")
        }
        #expect(cache.errors.isEmpty && durable.errors.isEmpty, "\(what): \(cache.errors + durable.errors)")
        return next.queue.isEmpty
    }

    /// The rewrite has the same bytes as the original, so it is safe however it is torn.
    @Test func onlyTheLastWriteIsRepeated() throws {
        let rig = try LogRig()
        rig.append(entries: [entry(1), entry(2, bytes: 5000)])
        rig.settle()
        rig.append(entries: [entry(3, bytes: 3000)])
        rig.settle()
        let next = try rig.recovered()
        guard case .write(let name, let offset, let block)? = next.queue.first?.action else {
            Issue.record("a recovered log begins with a write")
            return
        }
        #expect(offset == 12_288 && block.buffer.count == 4096)
        expectEqual(rig.disk.files[name]?[offset..<offset + block.buffer.count].elementsEqual(block.buffer.view.array), true)
        // An empty log has nothing to rewrite.
        if case .write? = try LogRig().queue.first?.action { Issue.record("an empty log must not start with a write") }
    }
}
