import Foundation
import Posix
import Testing

@testable import TestSupport

@Suite struct MemoryLimitsTests {
    private func measure(_ files: [String: String], override: Int? = nil) throws -> MemoryLimits.Measurement {
        let root = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        defer { try? FileManager.default.removeItem(at: root) }
        let usual = [
            "proc/self/statm": "300 0 1 1 0 200 0\n", "proc/meminfo": "MemTotal: 9000 kB\nMemAvailable:    1000 kB\n",
            "proc/sys/kernel/random/boot_id": "b\n",
        ]
        for (path, text) in usual.merging(files, uniquingKeysWith: { $1 }) {
            let file = root.appending(path: path)
            try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
            try text.write(to: file, atomically: false, encoding: .utf8)
        }
        return try #require(MemoryLimits(override: override, root: root.path).measure())
    }

    @Test func availableRAMIsTheLimitWithoutACgroup() throws { try expectEqual(measure([:]).sharedFreeBytes, 1_024_000) }

    @Test func aParentCgroupLimitsAndThePageCacheIsFree() throws {
        let measured = try measure([
            "proc/self/cgroup": "0::/pod/container\n", "sys/fs/cgroup/pod/container/memory.max": "max\n",
            "sys/fs/cgroup/pod/memory.max": "5000\n", "sys/fs/cgroup/pod/memory.current": "4000\n",
            "sys/fs/cgroup/pod/memory.stat": "anon 1000\ninactive_file 2000\nactive_file 1000\n",
        ])
        expectEqual(measured.sharedFreeBytes, 4000)
        #expect(try measured.pool != measure([:]).pool)
    }

    @Test(arguments: [("max", "3000", 2000), ("5000", "3000", 2000), ("2500", "3000", 1500), ("5000", "max", 4000)])
    func theLowerOfACgroupsTwoLimitsApplies(max: String, high: String, free: Int) throws {
        let measured = try measure([
            "proc/self/cgroup": "0::/unit\n", "sys/fs/cgroup/unit/memory.max": max + "\n",
            "sys/fs/cgroup/unit/memory.high": high + "\n", "sys/fs/cgroup/unit/memory.current": "1000\n",
        ])
        expectEqual(measured.sharedFreeBytes, free)
    }

    @Test func cgroupVersion1IsFoundAtTheTopOfAContainersMount() throws {
        let measured = try measure([
            "proc/self/cgroup": "5:cpu,cpuacct:/docker/x\n4:memory:/docker/x\n",
            "sys/fs/cgroup/memory/memory.limit_in_bytes": "5000\n",
            "sys/fs/cgroup/memory/memory.usage_in_bytes": "4000\n",
            "sys/fs/cgroup/memory/memory.stat": "total_inactive_file 500\n",
        ])
        expectEqual(measured.sharedFreeBytes, 1500)
    }

    @Test func theFlagReplacesAllOtherLimits() throws {
        let measured = try measure([:], override: 1 << 30)
        #expect(measured.privateFreeBytes == 1 << 30 && measured.sharedFreeBytes == nil)
    }
}
