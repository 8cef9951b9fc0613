import Glibc
import Harness
import Synchronization

/// Free ports of the loopback interface, reserved for as long as the object lives.
final class Ports: Sendable {
    private let ports: [ReservedPort]
    var numbers: [UInt16] { ports.map(\.number) }
    /// This range is below the kernel's ephemeral ports.
    private static let range: ClosedRange<UInt16> = 7600...7699
    /// The next port to try. Round-robin order delays the reuse of a port for as long as possible.
    private static let next = Atomic<Int>(Int(getpid()) * 7)

    init(_ count: Int) throws {
        var ports: [ReservedPort] = []
        for _ in 0..<Ports.range.count where ports.count < count {
            let (start, _) = Ports.next.wrappingAdd(1, ordering: .relaxed)
            if let port = ReservedPort(Ports.range.lowerBound + UInt16(start % Ports.range.count)) { ports.append(port) }
        }
        self.ports = ports
        if ports.count < count { throw TestFailure("fewer than \(count) ports of \(Ports.range) are free") }
    }

    /// Reserves consecutive ports.
    static func inARow(_ count: Int) throws -> Ports {
        // Each attempt starts where the previous one ended.
        for _ in 0..<20 {
            let found = try Ports(count)
            if found.numbers.last == found.numbers[0] + UInt16(count) - 1 { return found }
        }
        throw TestFailure("no \(count) consecutive ports are free")
    }

    /// A socket that listens on a port of the loopback interface. The caller closes it.
    static func listen(on port: UInt16) throws -> Int32 {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        var yes: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &yes, socklen_t(MemoryLayout<Int32>.size))
        let bound = withLoopback(port) { bind(descriptor, $0, $1) }
        if bound == 0 && Glibc.listen(descriptor, 8) == 0 { return descriptor }
        let failure = TestFailure.system("listen on port \(port)")
        close(descriptor)
        throw failure
    }
}
