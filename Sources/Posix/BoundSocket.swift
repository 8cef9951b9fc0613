import Base
import CLinux
import Glibc

/// TCP sockets as the server makes them.
package enum StreamSocket {
    /// A non-blocking socket with the options of `prepare`; negative, with errno, when there is none.
    package static func make(family: Int32) -> Int32 {
        let descriptor = socket(family, coracle_sock_stream() | coracle_socket_flags(), 0)
        if descriptor >= 0 { prepare(descriptor) }
        return descriptor
    }

    /// No delay for small writes (whole turns are sent), and keepalive, so that a machine that vanished is noticed: probed
    /// after 300 s of silence, as Redis's `tcp-keepalive`, three times at 100 s.
    private static func prepare(_ descriptor: Int32) {
        let tcp = coracle_ipproto_tcp()
        setOption(descriptor, tcp, TCP_NODELAY, 1)
        setOption(descriptor, SOL_SOCKET, SO_KEEPALIVE, 1)
        setOption(descriptor, tcp, TCP_KEEPIDLE, 300)
        setOption(descriptor, tcp, TCP_KEEPINTVL, 100)
        setOption(descriptor, tcp, TCP_KEEPCNT, 3)
    }

    /// Sets an option; all of ours only improve a connection, so one that is refused is done without.
    static func setOption(_ descriptor: Int32, _ level: Int32, _ name: Int32, _ value: Int32) {
        var value = value
        _ = setsockopt(descriptor, level, name, &value, socklen_t(MemoryLayout<Int32>.size))
    }
}

/// A socket that has its address and does not listen yet. Bound before recovery, so that a port in use is found at once;
/// listened on after it, so that nobody waits for a node that can't answer.
package final class BoundSocket {
    /// The address with the port that was bound (for port 0).
    package let address: SocketAddress
    private var descriptor: Int32

    /// Binds.
    ///
    /// - Throws: `listen`.
    package init(_ address: SocketAddress) throws(PosixError) {
        // What is accepted takes a listener's options over (Linux copies the socket).
        let descriptor = StreamSocket.make(family: address.family)
        if descriptor < 0 { throw .listen(address: address.text, code: coracle_errno()) }
        StreamSocket.setOption(descriptor, SOL_SOCKET, SO_REUSEADDR, 1)
        // An IPv6 listener is for IPv6 alone, whatever the machine's default is.
        if address.family == AF_INET6 { StreamSocket.setOption(descriptor, coracle_ipproto_ipv6(), IPV6_V6ONLY, 1) }
        if address.withRaw({ Glibc.bind(descriptor, $0, $1) }) != 0 {
            let code = coracle_errno()
            close(descriptor)
            throw .listen(address: address.text, code: code)
        }
        self.descriptor = descriptor
        self.address = SocketAddress.local(of: descriptor)
    }

    /// Binds all addresses of a name that this machine has, to the same port.
    ///
    /// - Returns: the sockets, one at least, and why other addresses were passed over: the machine does not have them, or not their kind.
    /// - Throws: `address`; `listen` when there is none, or when one can't be had: half of the clients would find somebody else there.
    package static func all(
        of name: HostAndPort, lookUp: LookUp = { (name) throws(PosixError) in try SocketAddress.all(of: name) }
    ) throws(PosixError) -> (sockets: [BoundSocket], passedOver: [PosixError]) {
        let addresses = try lookUp(name)
        var attempts = 0
        while true {
            do throws(PosixError) {
                return try bind(addresses)
            } catch {
                // The port that the kernel chose for the first may be taken for the second.
                attempts += 1
                guard name.port == 0, case .listen(_, EADDRINUSE) = error, attempts < 20 else { throw error }
            }
        }
    }

    /// Whether an address can't be had because the machine has none such: IPv6 may be off, or not built in.
    package static func isAbsence(_ code: Int32) -> Bool {
        [EADDRNOTAVAIL, EAFNOSUPPORT, EPFNOSUPPORT, EPROTONOSUPPORT, ESOCKTNOSUPPORT].contains(code)
    }

    private static func bind(
        _ addresses: [SocketAddress]
    ) throws(PosixError) -> (sockets: [BoundSocket], passedOver: [PosixError]) {
        var sockets: [BoundSocket] = []
        var passedOver: [PosixError] = []
        for address in addresses {
            do throws(PosixError) {
                sockets.append(
                    try BoundSocket(address.port == 0 ? address.with(port: sockets.first?.address.port ?? 0) : address))
            } catch {
                guard case .listen(_, let code) = error, isAbsence(code) else { throw error }
                passedOver.append(error)
            }
        }
        if sockets.isEmpty, let error = passedOver.first { throw error }
        return (sockets, passedOver)
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    /// Finds out whether the address can be listened on, and gives it up again.
    ///
    /// - Throws: `listen`.
    package func tryListening() throws(PosixError) { close(try listen(backlog: 1)) }

    /// Listens and hands the descriptor over.
    ///
    /// - Throws: `listen`.
    package func listen(backlog: Int32) throws(PosixError) -> Int32 {
        check(descriptor >= 0, "a bound socket is listened on once")
        if Glibc.listen(descriptor, backlog) != 0 { throw .listen(address: address.text, code: coracle_errno()) }
        defer { descriptor = -1 }
        return descriptor
    }
}
