import Base
import CLinux
import Glibc

/// Runs a `HugePageCollapser` on this process's heap. The sources are madvise(2) and proc_pid_pagemap(5).
package struct HugePages: Sendable {
    /// MADV_COLLAPSE (Linux 6.1), which older C libraries don't define.
    private static let collapseAdvice: Int32 = 25
    private static let pageBytes: Int = 4096

    private let heapStart: Int
    private let pageMap: Int32

    /// The end of the main thread's heap, which holds the keyspace.
    private static var heapEnd: Int { Int(bitPattern: sbrk(0)) }

    /// Call it before the node loads its state: only later allocations are collapsed.
    ///
    /// - Parameter root: where /sys is; tests give a directory of their own.
    /// - Returns: nil if the system does not call for it.
    package init?(root: String = "") {
        func setting(_ name: String, is value: Substring) -> Bool {
            let choices: String = readSystemFile("\(root)/sys/kernel/mm/transparent_hugepage/\(name)") ?? ""
            return choices.split { $0 == "[" || $0 == "]" }.contains(value)
        }
        // With `always` the kernel does this by itself. MADV_COLLAPSE would override an administrator's `never` in either file.
        guard setting("enabled", is: "madvise"), !setting("defrag", is: "never"),
            sysconf(Int32(_SC_PAGESIZE)) == HugePages.pageBytes
        else { return nil }
        // Another thread's stack and malloc arena would count against these limits.
        guard coracle_address_space_limit() < 0 && coracle_data_limit() < 0 else { return nil }
        heapStart = HugePages.heapEnd
        pageMap = open("/proc/self/pagemap", O_RDONLY | O_CLOEXEC)
        if pageMap < 0 { return nil }
    }

    /// Starts a thread that runs until the process exits. Huge pages affect only speed, so a failure is ignored.
    package func start(memoryLimit: Int) {
        let thread: WorkerThread<Int>? = try? WorkerThread(name: "kvd huge pages", capacity: 1) { run(memoryLimit: $0) }
        _ = thread?.post(memoryLimit)
    }

    private func run(memoryLimit: Int) {
        var collapser: HugePageCollapser = HugePageCollapser(heapStart: heapStart, memoryLimit: memoryLimit)
        while true {
            let pause: Nanoseconds = collapser.step(heapEnd: HugePages.heapEnd, residentBytes: residentBytes, collapse: collapse)
            _ = poll(nil, 0, SystemClock.milliseconds(until: SystemClock.instant() + pause))
        }
    }

    func collapse(regionAt address: Int) -> HugePageCollapser.Outcome {
        let start: Instant = SystemClock.instant()
        if madvise(UnsafeMutableRawPointer(bitPattern: address), HugePageCollapser.regionBytes, HugePages.collapseAdvice) == 0 {
            return .collapsed(duration: SystemClock.instant() - start)
        }
        return coracle_errno() == EAGAIN ? .busy : .refused
    }

    /// Not mincore(2), for which a seccomp filter might kill the process.
    func residentBytes(inRegionAt address: Int) -> Int {
        // One word per page, whose highest bit says that the page is resident.
        var entries: [UInt64] = Array(repeating: 0, count: HugePageCollapser.regionBytes / HugePages.pageBytes)
        let size: Int = MemoryLayout<UInt64>.size
        _ = pread(pageMap, &entries, entries.count * size, off_t(address / HugePages.pageBytes * size))
        return entries.count { $0 >> 63 == 1 } * HugePages.pageBytes
    }
}
