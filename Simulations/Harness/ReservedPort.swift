import Glibc

/// A free loopback port, reserved for the lifetime of this object.
///
/// A port that is free now could be taken by a concurrent test run. So each port is locked by binding a Unix socket whose name
/// the kernel keeps unique and releases when the process exits. Choose ports below the kernel's ephemeral range.
package final class ReservedPort: Sendable {
    package let number: UInt16
    private let lock: Int32

    /// Returns nil if another test run has reserved the port or a program listens on it.
    package init?(_ number: UInt16) {
        guard let lock = ReservedPort.lock(number) else { return nil }
        guard ReservedPort.isFree(number) else {
            close(lock)
            return nil
        }
        (self.number, self.lock) = (number, lock)
    }

    deinit { close(lock) }

    /// Binds the socket name that represents the port.
    private static func lock(_ port: UInt16) -> Int32? {
        let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        // A leading zero byte puts the name in the abstract namespace, so no file is created.
        let name = [0] + Array("coracle-test-port-\(port)".utf8)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: name) }
        let length = socklen_t(MemoryLayout<sa_family_t>.size + name.count)
        let result = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { bind(descriptor, $0, length) }
        }
        if result == 0 { return descriptor }
        close(descriptor)
        return nil
    }

    private static func isFree(_ port: UInt16) -> Bool {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        defer { close(descriptor) }
        var yes: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &yes, socklen_t(MemoryLayout<Int32>.size))
        return withLoopback(port) { bind(descriptor, $0, $1) } == 0 && listen(descriptor, 1) == 0
    }
}

/// Calls `body` with the address of a port on the loopback interface.
package func withLoopback<Result>(_ port: UInt16, _ body: (UnsafePointer<sockaddr>, socklen_t) -> Result) -> Result {
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = port.bigEndian
    address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
    return withUnsafePointer(to: &address) {
        $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { body($0, socklen_t(MemoryLayout<sockaddr_in>.size)) }
    }
}
