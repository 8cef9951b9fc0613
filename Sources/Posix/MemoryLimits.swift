import Base
import CLinux
import Glibc

/// Measures how much more memory this process can get. The sources are proc(5), getrlimit(2) and the kernel's cgroup documentation.
package struct MemoryLimits: Sendable {
    package struct Measurement: Equatable, Sendable {
        package var residentBytes: Int = 0
        /// The bytes left under RLIMIT_AS and RLIMIT_DATA, or under the override.
        package var privateFreeBytes: Int?
        /// The available RAM or the bytes left under a cgroup limit, whichever is less.
        package var sharedFreeBytes: Int?
        /// Identifies that RAM or cgroup. All processes that share it get the same value.
        package var pool: UInt64 = 0

        /// The most that the process can use if nothing else grows; nil if there is no known limit.
        package var limitBytes: Int? { [privateFreeBytes, sharedFreeBytes].compactMap { $0 }.min().map { residentBytes + $0 } }
    }

    /// The names of a cgroup's files.
    private struct Controller: Sendable {
        var directory: String
        /// The lowest of these applies. Above `memory.high` the kernel throttles a process until it misses its heartbeats.
        var limits: [String]
        var usage: String
        /// The lines of memory.stat that count the page cache, which the kernel reclaims before it kills a process.
        var cache: [String]
    }

    private let override: Int?
    private let root: String
    /// The cgroups that contain this process, innermost first.
    private var controllers: [Controller] = []
    private let bootID: String

    /// - Parameters:
    ///   - override: a limit on the resident size that replaces all others.
    ///   - root: where /proc and /sys are; tests give a directory of their own.
    package init(override: Int?, root: String = "") {
        self.override = override
        self.root = root
        bootID = readSystemFile(root + "/proc/sys/kernel/random/boot_id") ?? ""
        for line in (readSystemFile(root + "/proc/self/cgroup") ?? "").split(separator: "\n") {
            let fields: [Substring] = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3, fields[1].isEmpty || fields[1].split(separator: ",").contains("memory") else { continue }
            // A container may see only the end of its path, mounted at the top, so every ancestor is tried.
            let path: [Substring] = fields[2].split(separator: "/")
            for depth in (0...path.count).reversed() {
                let tail: String = path[..<depth].map { "/\($0)" }.joined()
                let controller: Controller =
                    fields[1].isEmpty
                    ? Controller(
                        directory: root + "/sys/fs/cgroup" + tail, limits: ["memory.max", "memory.high"], usage: "memory.current",
                        cache: ["inactive_file", "active_file"])
                    : Controller(
                        directory: root + "/sys/fs/cgroup/memory" + tail, limits: ["memory.limit_in_bytes"],
                        usage: "memory.usage_in_bytes", cache: ["total_inactive_file", "total_active_file"])
                if access("\(controller.directory)/\(controller.limits[0])", R_OK) == 0 { controllers.append(controller) }
            }
        }
    }

    /// Reads a few small files. Nil if the process's own size can't be read.
    package func measure() -> Measurement? {
        let page: Int = sysconf(Int32(_SC_PAGESIZE))
        let sizes: [Int] = (readSystemFile(root + "/proc/self/statm") ?? "").split(separator: " ").compactMap { Int($0) }
        guard sizes.count >= 6 else { return nil }
        var result = Measurement(residentBytes: sizes[1] * page)
        if let override {
            result.privateFreeBytes = override - result.residentBytes
            return result
        }
        let limits: [(limit: Int64, used: Int)] = [
            (coracle_address_space_limit(), sizes[0] * page), (coracle_data_limit(), sizes[5] * page),
        ]
        result.privateFreeBytes = limits.filter { $0.limit >= 0 }.map { Int($0.limit) - $0.used }.min()
        result.sharedFreeBytes = MemoryLimits.field("MemAvailable:", readSystemFile(root + "/proc/meminfo")).map { $0 * 1024 }
        var pool: String = bootID
        for controller in controllers {
            guard let free = free(in: controller), free < result.sharedFreeBytes ?? .max else { continue }
            var status = stat()
            stat(controller.directory, &status)
            (result.sharedFreeBytes, pool) = (free, "\(bootID) \(status.st_ino)")
        }
        if !bootID.isEmpty { result.pool = Array(pool.utf8).withView { hash($0, seed: 0) } }
        return result
    }

    private func free(in controller: Controller) -> Int? {
        func number(_ name: String) -> Int? {
            readSystemFile("\(controller.directory)/\(name)").flatMap { Int($0.prefix { $0 != "\n" }) }
        }
        // For "no limit", cgroup v2 reports "max" and cgroup v1 reports a number near 2^63.
        guard let limit = controller.limits.compactMap(number).min(), limit < 1 << 60, let usage = number(controller.usage) else {
            return nil
        }
        let statistics: String? = readSystemFile("\(controller.directory)/memory.stat")
        let cache: Int = controller.cache.reduce(0) { $0 + (MemoryLimits.field($1, statistics) ?? 0) }
        return limit - max(0, usage - cache)
    }

    /// The number after `name` in lines of names and numbers.
    private static func field(_ name: String, _ text: String?) -> Int? {
        for line in (text ?? "").utf8.split(separator: 0x0A) where line.starts(with: name.utf8) {
            let words = line.split(separator: 0x20)
            if words.count > 1, words[0].count == name.utf8.count { return Int(Substring(words[1])) }
        }
        return nil
    }
}
