import Base
import Client
import Glibc

/// Finds the names of the machines from which clients are connected, so that no proposed rule contains one.
package enum ClientHosts {
    /// No lookup begins after this time, because a DNS server may be slow.
    private static let lookupTime: Nanoseconds = .milliseconds(2_000)

    /// Each name in full and without its domain. A node that refuses CLIENT LIST is left out.
    static func names(_ service: ShardService) -> [String] {
        let lists: [String] = service.askAllNodes(["CLIENT", "LIST"]).compactMap { try? $0.result.get().text }
        let deadline: Instant = monotonicNow() + lookupTime
        return names(in: lists) { monotonicNow() < deadline ? lookUp($0) : nil }
    }

    /// - Parameters:
    ///   - lists: replies to CLIENT LIST.
    ///   - lookUp: returns the name of an IP address.
    package static func names(in lists: [String], lookUp: (String) -> String?) -> [String] {
        var addresses: Set<String> = []
        for field in lists.flatMap({ $0.split(whereSeparator: \.isWhitespace) }) where field.hasPrefix("addr=") {
            guard let port = field.lastIndex(of: ":") else { continue }
            addresses.insert(String(field[..<port].dropFirst(5).filter { $0 != "[" && $0 != "]" }))
        }
        return addresses.sorted().compactMap(lookUp).flatMap { [$0, String($0.prefix { $0 != "." })] }
    }

    private static func lookUp(_ address: String) -> String? {
        var hints: addrinfo = addrinfo()
        hints.ai_flags = AI_NUMERICHOST
        var list: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(address, nil, &hints, &list) == 0, let found = list else { return nil }
        defer { freeaddrinfo(found) }
        let capacity: Int = 1025
        var name: [CChar] = Array(repeating: 0, count: capacity)
        if getnameinfo(found.pointee.ai_addr, found.pointee.ai_addrlen, &name, socklen_t(capacity), nil, 0, NI_NAMEREQD) != 0 {
            return nil
        }
        return String(decoding: name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}
