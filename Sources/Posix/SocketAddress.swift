import Base
import CLinux
import Glibc

/// A host and a port as an operator writes them: `127.0.0.1:7001`, `node-2.internal:7101`, `[::1]:7001`.
package struct HostAndPort: Hashable, Sendable, CustomStringConvertible {
    /// A name or a numeric address, without brackets.
    package var host: String
    package var port: UInt16

    /// Parses `text`.
    ///
    /// - Throws: `address` when there is no host, or no port in 0 ... 65535.
    package init(_ text: String) throws(PosixError) {
        guard let colon = text.lastIndex(of: ":") else { throw .address(text: text, reason: "it has no port") }
        let portText = text[text.index(after: colon)...]
        guard portText.utf8.allSatisfy({ $0 >= 0x30 && $0 <= 0x39 }), let port = UInt16(portText) else {
            throw .address(text: text, reason: "its port is not a number from 0 to 65535")
        }
        var host = text[..<colon]
        if host.hasPrefix("[") && host.hasSuffix("]") {
            host = host.dropFirst().dropLast()
        } else if host.contains(":") {
            throw .address(text: text, reason: "an IPv6 address must be in brackets")
        }
        if host.isEmpty { throw .address(text: text, reason: "it has no host") }
        if host.utf8.count > 255 { throw .address(text: text, reason: "its host is longer than 255 bytes") }
        self.host = String(host)
        self.port = port
    }

    package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

/// An address of a socket: IPv4, IPv6 or Unix.
package struct SocketAddress: Sendable, BitwiseCopyable {
    var storage: sockaddr_storage
    var length: socklen_t

    init(storage: sockaddr_storage, length: socklen_t) {
        check(Int(length) <= MemoryLayout<sockaddr_storage>.size, "an address fits its storage")
        self.storage = storage
        self.length = length
    }

    /// AF_INET, AF_INET6 or AF_UNIX.
    package var family: Int32 { Int32(storage.ss_family) }

    /// The port; 0 for families that have none.
    package var port: UInt16 {
        withUnsafeBytes(of: storage) { bytes in
            switch family {
            case AF_INET: UInt16(bigEndian: bytes.load(as: sockaddr_in.self).sin_port)
            case AF_INET6: UInt16(bigEndian: bytes.load(as: sockaddr_in6.self).sin6_port)
            default: 0
            }
        }
    }

    /// The first address of a host. With `numericOnly` it never queries DNS and never blocks.
    ///
    /// - Throws: `lookUp` with the resolver's reason.
    package static func resolve(_ address: HostAndPort, numericOnly: Bool) throws(PosixError) -> SocketAddress {
        try all(of: address, numericOnly: numericOnly)[0]
    }

    /// All addresses of a host, at least one, in the system's order of preference (RFC 6724). May query DNS.
    ///
    /// - Throws: `lookUp` with the resolver's reason.
    package static func all(of address: HostAndPort) throws(PosixError) -> [SocketAddress] {
        try all(of: address, numericOnly: false)
    }

    /// The addresses to bind for a listener. The host `*` means all addresses of both families.
    ///
    /// - Throws: `lookUp` with the resolver's reason.
    package static func toBind(_ address: HostAndPort) throws(PosixError) -> [SocketAddress] {
        if address.host != "*" { return try all(of: address) }
        // getaddrinfo would take `*` for the loopback addresses.
        return try all(of: HostAndPort("0.0.0.0:\(address.port)")) + all(of: HostAndPort("[::]:\(address.port)"))
    }

    /// A static binary (one without a loader) uses only the built-in name services: the system's NSS modules are built for
    /// another glibc.
    private static let chooseNameServices: Void = {
        if getauxval(UInt(AT_BASE)) == 0 { __nss_configure_lookup("hosts", "files dns") }
    }()

    private static func all(of address: HostAndPort, numericOnly: Bool) throws(PosixError) -> [SocketAddress] {
        _ = chooseNameServices
        var hints = addrinfo()
        hints.ai_socktype = coracle_sock_stream()
        hints.ai_flags = AI_NUMERICSERV | (numericOnly ? AI_NUMERICHOST : 0)
        var list: UnsafeMutablePointer<addrinfo>?
        let code = getaddrinfo(address.host, String(address.port), &hints, &list)
        defer { if list != nil { freeaddrinfo(list) } }
        if code != 0 { throw .lookUp(host: address.host, reason: String(cString: gai_strerror(code))) }
        var found: [SocketAddress] = []
        var next = list
        while let entry = next?.pointee {
            next = entry.ai_next
            guard let raw = entry.ai_addr, entry.ai_family == AF_INET || entry.ai_family == AF_INET6 else { continue }
            var storage = sockaddr_storage()
            withUnsafeMutableBytes(of: &storage) { target in
                target.copyMemory(from: UnsafeRawBufferPointer(start: raw, count: min(Int(entry.ai_addrlen), target.count)))
            }
            let address = SocketAddress(storage: storage, length: entry.ai_addrlen)
            // A hosts file may list an address twice.
            if !found.contains(where: { $0.text == address.text }) { found.append(address) }
        }
        if found.isEmpty { throw .lookUp(host: address.host, reason: "it has no address") }
        return found
    }

    /// The same host with another port.
    func with(port: UInt16) -> SocketAddress {
        var changed = self
        withUnsafeMutableBytes(of: &changed.storage) { bytes in
            // In both families the port directly follows the family field.
            check(family == AF_INET || family == AF_INET6, "an address has a port")
            bytes.storeBytes(of: port.bigEndian, toByteOffset: 2, as: UInt16.self)
        }
        return changed
    }

    /// Address and port as text: `127.0.0.1:7001`, `[::1]:7001`. A Unix socket is its path with port 0, as Redis shows it.
    package var text: String {
        if family == AF_UNIX { return "\(unixPath):0" }
        // Each new client needs two addresses, and `getnameinfo` is slow.
        if family == AF_INET {
            let host: UInt32 = withUnsafeBytes(of: storage) { UInt32(bigEndian: $0.load(as: sockaddr_in.self).sin_addr.s_addr) }
            return "\(host >> 24).\(host >> 16 & 255).\(host >> 8 & 255).\(host & 255):\(port)"
        }
        var hostBytes = [CChar](repeating: 0, count: Int(NI_MAXHOST))
        var portBytes = [CChar](repeating: 0, count: 32)
        let code = withRaw { raw, length in
            getnameinfo(raw, length, &hostBytes, socklen_t(hostBytes.count), &portBytes, 32, NI_NUMERICHOST | NI_NUMERICSERV)
        }
        if code != 0 { return "unknown" }
        func text(_ bytes: [CChar]) -> String {
            String(decoding: bytes.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
        }
        let host = text(hostBytes)
        return host.contains(":") ? "[\(host)]:\(text(portBytes))" : "\(host):\(text(portBytes))"
    }

    /// Calls `body` with the address in the form that system calls take.
    package func withRaw<Result>(_ body: (UnsafePointer<sockaddr>, socklen_t) -> Result) -> Result {
        withUnsafePointer(to: storage) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { body($0, length) }
        }
    }

    /// Runs a system call that fills in an address, such as `accept4` or `getsockname`. Returns the call's result and the
    /// address.
    package static func filled(by call: (UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<socklen_t>) -> Int32) -> (
        Int32, SocketAddress
    ) {
        var storage = sockaddr_storage()
        var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
        let result = withUnsafeMutablePointer(to: &storage) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { call($0, &length) }
        }
        let shown = min(length, socklen_t(MemoryLayout<sockaddr_storage>.size))
        return (result, SocketAddress(storage: storage, length: shown))
    }

    /// The address that `descriptor` is bound to.
    package static func local(of descriptor: Int32) -> SocketAddress { filled { getsockname(descriptor, $0, $1) }.1 }
}
