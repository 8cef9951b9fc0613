/// Where a node runs. Nodes with the same machine, or the same zone, can fail together.
package struct NodeLocation: Equatable, Sendable {
    /// `kvd --machine`, or else the host that the node announces. Empty if it is unknown.
    package var machine: String
    /// `kvd --zone`; empty without one.
    package var zone: String

    package static let nameBytesMax: Int = ClientAddress.hostBytesMax

    package init(machine: String = "", zone: String = "") {
        self.machine = machine
        self.zone = zone
    }

    /// Names appear in INFO and in lists of fields, so they have no separators. Host names and IP addresses are valid.
    package static func isValid(name: some StringProtocol) -> Bool {
        (1...nameBytesMax).contains(name.utf8.count)
            && name.utf8.allSatisfy { (48...57).contains($0) || (97...122).contains($0 | 0x20) || ".-_:%".utf8.contains($0) }
    }

    /// This location, with the host of `address` as its machine if it has none.
    func defaulting(toHostOf address: String) -> NodeLocation {
        if !machine.isEmpty { return self }
        let host: String = ClientAddress.host(of: address)
        return NodeLocation(machine: ClientAddress.isAny(host) || !NodeLocation.isValid(name: host) ? "" : host, zone: zone)
    }
}

extension NodeOptions {
    /// The stated location, completed from the addresses that the node announces.
    package var announcedLocation: NodeLocation {
        let listeners: ListenerAddresses = server.listeners
        // Nodes on different machines may all serve their clients on a loopback address.
        let client: ClientAddress? =
            listeners.announced.client ?? (ClientAddress.isLoopback(server.clientAddress) ? nil : server.ordinaryAddress)
        return listeners.location.defaulting(toHostOf: client?.text ?? "")
            .defaulting(toHostOf: listeners.announced.peer?.text ?? peerAddress(of: id))
    }

    /// Where this node runs.
    var location: NodeLocation { server.listeners.location.defaulting(toHostOf: peerAddress(of: id)) }
}

extension Peer {
    /// Where the peer runs, as it has last said. Until it has, its machine is the host of its peer address.
    var location: NodeLocation { listeners.location.defaulting(toHostOf: address) }
}

extension NodeLocation {
    /// The fields that are known, for a node's map in KV.SHARDS and KV.MEMBER LIST.
    var replyFields: [(name: String, value: String)] { [("machine", machine), ("zone", zone)].filter { !$0.1.isEmpty } }
}
