import Base
import CLinux
import Glibc

/// Creates the server's stream sockets.
package enum StreamSocket {
    /// A non-blocking socket with the options of `prepare`. On failure the result is negative and errno is set.
    package static func make(family: Int32) -> Int32 {
        let descriptor = socket(family, coracle_sock_stream() | coracle_socket_flags(), 0)
        if descriptor >= 0 && family != AF_UNIX { prepare(descriptor) }
        return descriptor
    }

    /// Sets TCP_NODELAY, because output is already batched per turn, and keepalive, to detect dead hosts.
    private static func prepare(_ descriptor: Int32) {
        setOption(descriptor, coracle_ipproto_tcp(), TCP_NODELAY, 1)
        setKeepalive(descriptor, seconds: 300)
    }

    /// As with Redis's `tcp-keepalive`, the first probe follows `seconds` of silence, and three are sent within the same time
    /// again. 0 turns the probes off.
    package static func setKeepalive(_ descriptor: Int32, seconds: Int32) {
        setOption(descriptor, SOL_SOCKET, SO_KEEPALIVE, seconds > 0 ? 1 : 0)
        if seconds <= 0 { return }
        // Linux refuses longer times.
        let (tcp, idle): (Int32, Int32) = (coracle_ipproto_tcp(), min(seconds, 32767))
        setOption(descriptor, tcp, TCP_KEEPIDLE, idle)
        setOption(descriptor, tcp, TCP_KEEPINTVL, max(1, idle / 3))
        setOption(descriptor, tcp, TCP_KEEPCNT, 3)
    }

    /// Sets a socket option. Failures are ignored, because none of the options is essential.
    static func setOption(_ descriptor: Int32, _ level: Int32, _ name: Int32, _ value: Int32) {
        var value = value
        _ = setsockopt(descriptor, level, name, &value, socklen_t(MemoryLayout<Int32>.size))
    }
}

/// A socket that is bound but not yet listening. It is bound before recovery, so that a port conflict is found immediately, and
/// listens only when the node can answer.
package final class BoundSocket {
    /// The bound address, with the actual port if port 0 was requested.
    package let address: SocketAddress
    private var descriptor: Int32

    /// Binds a new socket to `address`.
    ///
    /// - Throws: `listen`.
    package init(_ address: SocketAddress) throws(PosixError) {
        // On Linux, accepted sockets inherit the listener's options.
        let descriptor = StreamSocket.make(family: address.family)
        if descriptor < 0 { throw .listen(address: address.text, code: coracle_errno()) }
        StreamSocket.setOption(descriptor, SOL_SOCKET, SO_REUSEADDR, 1)
        // An IPv6 listener accepts only IPv6, whatever the system's default is.
        if address.family == AF_INET6 { StreamSocket.setOption(descriptor, coracle_ipproto_ipv6(), IPV6_V6ONLY, 1) }
        if address.withRaw({ Glibc.bind(descriptor, $0, $1) }) != 0 {
            let code = coracle_errno()
            close(descriptor)
            throw .listen(address: address.text, code: code)
        }
        self.descriptor = descriptor
        self.address = SocketAddress.local(of: descriptor)
    }

    /// A second descriptor for the same socket. Once either has listened, connections queue up until both are closed.
    ///
    /// - Throws: `listen`.
    package init(sharing other: BoundSocket) throws(PosixError) {
        let descriptor: Int32 = fcntl(other.descriptor, F_DUPFD_CLOEXEC, 0)
        if descriptor < 0 { throw .listen(address: other.address.text, code: coracle_errno()) }
        self.descriptor = descriptor
        address = other.address
    }

    /// Binds all local addresses of a host name to the same port.
    ///
    /// - Returns: at least one socket, and the errors of addresses that were skipped because this machine lacks them or their
    ///   family.
    /// - Throws: `address`; `listen` if no address is local, or if one can't be bound, because some clients would then reach
    ///   another process.
    package static func all(
        of name: HostAndPort, lookUp: LookUp = { (name) throws(PosixError) in try SocketAddress.toBind(name) }
    ) throws(PosixError) -> (sockets: [BoundSocket], skipped: [PosixError]) {
        let addresses = try lookUp(name)
        var attempts = 0
        while true {
            do throws(PosixError) {
                return try bind(addresses)
            } catch {
                // The port that the kernel chose for the first address may be in use on the second.
                attempts += 1
                guard name.port == 0, case .listen(_, EADDRINUSE) = error, attempts < 20 else { throw error }
            }
        }
    }

    /// Whether the error means that this machine lacks the address, for example because IPv6 is disabled.
    package static func isAddressUnavailable(_ code: Int32) -> Bool {
        [EADDRNOTAVAIL, EAFNOSUPPORT, EPFNOSUPPORT, EPROTONOSUPPORT, ESOCKTNOSUPPORT].contains(code)
    }

    private static func bind(
        _ addresses: [SocketAddress]
    ) throws(PosixError) -> (sockets: [BoundSocket], skipped: [PosixError]) {
        var sockets: [BoundSocket] = []
        var skipped: [PosixError] = []
        for address in addresses {
            do throws(PosixError) {
                sockets.append(
                    try BoundSocket(address.port == 0 ? address.with(port: sockets.first?.address.port ?? 0) : address))
            } catch {
                guard case .listen(_, let code) = error, isAddressUnavailable(code) else { throw error }
                skipped.append(error)
            }
        }
        if sockets.isEmpty, let error = skipped.first { throw error }
        return (sockets, skipped)
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    /// Checks that listening works, then closes the socket.
    ///
    /// - Throws: `listen`.
    package func tryListening() throws(PosixError) { close(try listen(backlog: 1)) }

    /// Starts listening and transfers the descriptor to the caller.
    ///
    /// - Throws: `listen`.
    package func listen(backlog: Int32) throws(PosixError) -> Int32 {
        check(descriptor >= 0, "a bound socket starts listening once")
        if Glibc.listen(descriptor, backlog) != 0 { throw .listen(address: address.text, code: coracle_errno()) }
        defer { descriptor = -1 }
        return descriptor
    }
}
