/// Where a node takes clients, as it tells the others behind its hello: the host it listens on, and the port.
package struct ClientAddress: Equatable {
    var host: String
    var port: UInt16

    /// Bytes of a host's name, as the driver's addresses have them.
    static let hostBytesMax = 255

    init(host: String, port: UInt16) {
        self.host = host
        self.port = port
    }

    /// Reads "host:port"; nil when it is no address that can be shown.
    package init?(text: String) {
        guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: colon)...]), port > 0
        else { return nil }
        var host = text[..<colon]
        if host.hasPrefix("[") && host.hasSuffix("]") { host = host.dropFirst().dropLast() }
        if host.isEmpty || host.utf8.count > ClientAddress.hostBytesMax { return nil }
        // Names and numbers only: it is shown in lines that programs parse.
        if !host.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F && !",=[]".utf8.contains($0) }) { return nil }
        self.init(host: String(host), port: port)
    }

    /// As it is sent: "host:port", an IPv6 address in brackets.
    package var text: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// The address at which a client of one node reaches another; nil when it can't, or nobody can say.
    ///
    /// - Parameters:
    ///   - peerHost: where the nodes reach that node.
    ///   - ownHost: where the client reached the one that it asks.
    func reachable(peerHost: String, ownHost: String) -> ClientAddress? {
        let isHere = ClientAddress.isLoopback(peerHost)
        if ClientAddress.isAny(host) {
            // It listens on all addresses of its machine: the one that the other nodes use is right for clients too, and on one and the
            // same machine the one that this client uses.
            return ClientAddress(host: isHere ? ownHost : peerHost, port: port)
        }
        // Only who is on that machine reaches it there.
        if ClientAddress.isLoopback(host) && !(isHere && ClientAddress.isLoopback(ownHost)) { return nil }
        return self
    }

    static func isAny(_ host: String) -> Bool { ["0.0.0.0", "::", "*"].contains(host) }

    static func isLoopback(_ host: String) -> Bool {
        host == "localhost" || host == "::1" || host.hasPrefix("127.") || host.hasPrefix("::ffff:127.")
    }

    /// The host in "host:port".
    static func host(of address: String) -> String {
        let host = address[..<(address.lastIndex(of: ":") ?? address.endIndex)]
        return String(host.hasPrefix("[") ? host.dropFirst().dropLast() : host)
    }
}
