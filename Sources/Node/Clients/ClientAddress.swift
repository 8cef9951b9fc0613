/// The host and port on which a node accepts clients. A node sends it to its peers after its hello.
package struct ClientAddress: Equatable, Sendable {
    package var host: String
    package var port: UInt16

    /// The longest host name that the driver's addresses can hold.
    static let hostBytesMax = 255

    init(host: String, port: UInt16) {
        self.host = host
        self.port = port
    }

    /// Parses "host:port"; nil if the text is not an address that is safe to show.
    package init?(text: String) {
        guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: colon)...]), port > 0
        else { return nil }
        var host = text[..<colon]
        if host.hasPrefix("[") && host.hasSuffix("]") { host = host.dropFirst().dropLast() }
        if host.isEmpty || host.utf8.count > ClientAddress.hostBytesMax { return nil }
        // The host appears in replies that clients parse, so it must not contain separators or control characters.
        if !host.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F && !",=[]".utf8.contains($0) }) { return nil }
        self.init(host: String(host), port: port)
    }

    /// The wire format: "host:port", with an IPv6 address in brackets.
    package var text: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// The address at which a client of this node can reach the node with this address; nil if there is none or it is unknown.
    ///
    /// - Parameters:
    ///   - peerHost: the host at which peers reach that node.
    ///   - ownHost: the host at which the client reached this node.
    func reachable(peerHost: String, ownHost: String) -> ClientAddress? {
        let isHere = ClientAddress.isLoopback(peerHost)
        if ClientAddress.isAny(host) {
            // The node listens on all its addresses, so the one that peers use also works for clients. If both nodes are on one
            // machine, use the address that this client used.
            return peerHost.isEmpty ? nil : ClientAddress(host: isHere ? ownHost : peerHost, port: port)
        }
        // A loopback address works only for a client on the same machine.
        if ClientAddress.isLoopback(host) && !(isHere && ClientAddress.isLoopback(ownHost)) { return nil }
        return self
    }

    /// This address, with `other` as its host if it stands for all addresses.
    func replacingAny(with other: String) -> ClientAddress {
        ClientAddress.isAny(host) && !other.isEmpty ? ClientAddress(host: other, port: port) : self
    }

    package static func isAny(_ host: String) -> Bool { ["0.0.0.0", "::", "*"].contains(host) }

    /// Whether a host is a name and not an IP address.
    static func isName(_ host: String) -> Bool {
        !isAny(host) && !host.contains(":") && !host.utf8.allSatisfy { "0123456789.".utf8.contains($0) }
    }

    static func isLoopback(_ host: String) -> Bool {
        host == "localhost" || host == "::1" || host.hasPrefix("127.") || host.hasPrefix("::ffff:127.")
    }

    /// Extracts the host from "host:port".
    static func host(of address: String) -> String {
        let host = address[..<(address.utf8.lastIndex(of: UInt8(ascii: ":")) ?? address.endIndex)]
        return String(host.hasPrefix("[") ? host.dropFirst().dropLast() : host)
    }
}
