import Base
import CLinux
import Glibc

/// Information about this process and machine.
package enum ProcessInformation {
    package static var processID: Int32 { getpid() }

    /// The path of the running binary.
    package static var executable: String {
        var path = [CChar](repeating: 0, count: 4096)
        let count = readlink("/proc/self/exe", &path, path.count)
        return String(decoding: path.prefix(max(0, count)).map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// The kernel's name, release and architecture, as printed by `uname -srm`.
    package static var operatingSystem: String {
        var name = utsname()
        if uname(&name) != 0 { return "Linux" }
        func text(_ field: some Any) -> String {
            withUnsafeBytes(of: field) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
        }
        return "\(text(name.sysname)) \(text(name.release)) \(text(name.machine))"
    }

    /// Updates memory use. This takes a few system calls, so it runs about once a second.
    package static func update(_ statistics: DriverStatistics) {
        let page = sysconf(Int32(_SC_PAGESIZE))
        statistics.systemMemoryBytes = sysconf(Int32(_SC_PHYS_PAGES)) * page
        statistics.residentBytes = residentPages() * page
    }

    package static func cpuMicroseconds() -> (user: UInt64, system: UInt64) { cpuTimes(coracle_getrusage_self) }
    static func threadCPUMicroseconds() -> (user: UInt64, system: UInt64) { cpuTimes(coracle_getrusage_thread) }

    private static func cpuTimes(_ read: (UnsafeMutablePointer<rusage>?) -> Int32) -> (user: UInt64, system: UInt64) {
        var usage: rusage = rusage()
        if read(&usage) != 0 { return (0, 0) }
        func microseconds(_ time: timeval) -> UInt64 { UInt64(time.tv_sec) * 1_000_000 + UInt64(time.tv_usec) }
        return (microseconds(usage.ru_utime), microseconds(usage.ru_stime))
    }

    /// The second number of /proc/self/statm (proc(5)); 0 if there is no such file.
    private static func residentPages() -> Int {
        let file = open("/proc/self/statm", O_RDONLY | O_CLOEXEC)
        if file < 0 { return 0 }
        defer { close(file) }
        var text = [UInt8](repeating: 0, count: 256)
        let count = read(file, &text, text.count)
        let fields = text.prefix(max(0, count)).split(separator: 0x20)
        return fields.count > 1 ? Int(String(decoding: fields[1], as: UTF8.self)) ?? 0 : 0
    }

    /// Exits immediately.
    package static func end(_ code: Int32) -> Never { exit(code) }

    /// Exits without running the libraries' exit handlers, because another thread is still running.
    package static func abandon(_ code: Int32) -> Never { _exit(code) }

    /// Writes to standard error.
    package static func writeError(_ text: String) {
        var text = text
        text.withUTF8 { bytes in _ = write(STDERR_FILENO, bytes.baseAddress, bytes.count) }
    }
}
