import Base
import Foundation
import Testing

@testable import Posix

@Suite struct HugePageCollapserTests {
    private static let region = HugePageCollapser.regionBytes
    private static let collapsed = HugePageCollapser.Outcome.collapsed(duration: .milliseconds(2))
    private var collapser = HugePageCollapser(heapStart: 10 * region - 100, memoryLimit: 64 * region)
    /// The bytes of each region that are not resident.
    private var untouched: [Int: Int] = [:]

    /// Runs one step for a heap that ends in the middle of region `end`, and returns the numbers of the regions that it tried.
    private mutating func step(end: Int, _ outcome: (Int) -> HugePageCollapser.Outcome = { _ in collapsed }) -> [Int] {
        var tried: [Int] = []
        let residentBytes = { [untouched] (address: Int) in Self.region - untouched[address / Self.region, default: 0] }
        _ = collapser.step(heapEnd: end * Self.region + Self.region / 2, residentBytes: residentBytes) { address in
            #expect(address % Self.region == 0)
            tried.append(address / Self.region)
            return outcome(address / Self.region)
        }
        return tried
    }

    @Test mutating func eachWholeRegionIsCollapsedOnceInItsOwnStep() {
        #expect([step(end: 9), step(end: 10)] == [[], []])
        #expect([step(end: 12), step(end: 12), step(end: 12)] == [[10], [11], []])
        #expect([step(end: 13), step(end: 13)] == [[12], []])
    }

    @Test mutating func aBusyRegionIsRetriedAfterTheOthers() {
        let first = step(end: 13) { $0 == 10 ? .busy : Self.collapsed }
        #expect(first == [10, 11])
        #expect([step(end: 13), step(end: 13), step(end: 13)] == [[12], [10], []])
    }

    @Test mutating func aMostlyUntouchedRegionWaitsUntilItIsUsed() {
        untouched = [10: Self.region / 2 + 4096]
        #expect([step(end: 11), step(end: 11)] == [[], []])
        untouched = [10: Self.region / 2]
        #expect([step(end: 11), step(end: 11)] == [[10], []])
    }

    @Test mutating func theProcessGrowsByAtMostOneSixtyFourthOfItsLimit() {
        untouched = [10: Self.region / 2, 11: Self.region / 2, 12: 4096]
        #expect([step(end: 14), step(end: 14), step(end: 14), step(end: 14)] == [[10], [11], [13], []])
    }

    @Test mutating func aStepTriesABoundedNumberOfRegions() {
        let (first, second) = (step(end: 30) { _ in .busy }, step(end: 30) { _ in .busy })
        #expect(first == Array(10..<26) && second == Array(26..<30) + Array(10..<22))
    }

    @Test mutating func freedRegionsAreSkippedUntilTheHeapGrowsAgain() {
        #expect([step(end: 14), step(end: 14)] == [[10], [11]])
        #expect(step(end: 11) == [])
        #expect([step(end: 13), step(end: 13), step(end: 13)] == [[11], [12], []])
    }

    @Test mutating func thePauseDependsOnTheOutcome() {
        let pauses = [.refused, .busy, Self.collapsed, .collapsed(duration: .milliseconds(4000))].map {
            (outcome: HugePageCollapser.Outcome) in
            collapser.step(heapEnd: 12 * Self.region, residentBytes: { _ in Self.region }, collapse: { _ in outcome }).rawValue
                / 1_000_000
        }
        #expect(pauses == [60_000, 250, 40, 60_000])
    }
}

@Suite struct HugePagesTests {
    private func hugePages(setting: String?, defrag: String = "always defer [madvise] never\n") throws -> HugePages? {
        let root = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        defer { try? FileManager.default.removeItem(at: root) }
        let directory = root.appending(path: "sys/kernel/mm/transparent_hugepage")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        try setting?.write(to: directory.appending(path: "enabled"), atomically: false, encoding: .utf8)
        try defrag.write(to: directory.appending(path: "defrag"), atomically: false, encoding: .utf8)
        return HugePages(root: root.path)
    }

    @Test(arguments: ["[always] madvise never\n", "always madvise [never]\n", nil])
    func otherSystemSettingsAreRespected(setting: String?) throws { #expect(try hugePages(setting: setting) == nil) }

    @Test func aBanOnCompactionIsRespected() throws {
        #expect(try hugePages(setting: "always [madvise] never\n", defrag: "always defer madvise [never]\n") == nil)
    }

    @Test(.enabled(if: getpagesize() == 4096))
    func theKernelReportsResidentPagesAndRefusals() throws {
        let pages = try #require(try hugePages(setting: "always [madvise] never\n"))
        let size = HugePageCollapser.regionBytes
        let mapping = try #require(mmap(nil, 2 * size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0))
        defer { munmap(mapping, 2 * size) }
        let region = mapping + (size - Int(bitPattern: mapping) % size)
        // The real setting may be `always`. This advice also makes the kernel refuse the collapse.
        madvise(mapping, 2 * size, MADV_NOHUGEPAGE)
        #expect(pages.residentBytes(inRegionAt: Int(bitPattern: region)) == 0)
        memset(region + size - 33 * 4096, 7, 33 * 4096)
        #expect(pages.residentBytes(inRegionAt: Int(bitPattern: region)) == 33 * 4096)
        #expect(pages.collapse(regionAt: Int(bitPattern: region)) == .refused)
    }
}
