import Base

/// The addresses at which others reach a node, where the operator has given them (`kvd --announce` and the like). They are
/// passed on unchanged, even if they are loopback addresses: a container's port may be published on the client's machine.
package struct AnnouncedAddresses: Equatable, Sendable {
    package var client: ClientAddress?
    package var cluster: ClientAddress?
    package var sentinel: ClientAddress?
    package var http: ClientAddress?
    package var peer: ClientAddress?

    package init() {}

    func address(of listener: ClientListener) -> ClientAddress? {
        switch listener {
        case .ordinary: client
        case .cluster: cluster
        case .sentinel: sentinel
        case .unix: nil
        }
    }
}

/// The addresses of a node's optional listeners, those that it announces, and its location. A node that has any sends them to its
/// peers after its hello.
package struct ListenerAddresses: Equatable, Sendable {
    /// Leaves room for the listeners of later releases.
    private static let bytesMax: Int = 4096

    private static let fields: [(name: String, path: WritableKeyPath<ListenerAddresses, ClientAddress?> & Sendable)] = [
        ("cluster", \.cluster), ("sentinel", \.sentinel), ("http", \.http), ("announced-client", \.announced.client),
        ("announced-cluster", \.announced.cluster), ("announced-sentinel", \.announced.sentinel),
        ("announced-http", \.announced.http), ("announced-peer", \.announced.peer),
    ]
    private static let names: [(name: String, path: WritableKeyPath<ListenerAddresses, String> & Sendable)] = [
        ("machine", \.location.machine), ("zone", \.location.zone),
    ]

    package var cluster: ClientAddress?
    package var sentinel: ClientAddress?
    package var http: ClientAddress?
    package var announced: AnnouncedAddresses = AnnouncedAddresses()
    package var location: NodeLocation = NodeLocation()

    package init(cluster: ClientAddress? = nil, sentinel: ClientAddress? = nil, http: ClientAddress? = nil) {
        self.cluster = cluster
        self.sentinel = sentinel
        self.http = http
    }

    /// Parses `text`. Unknown names and invalid addresses are skipped.
    package init(_ payload: ByteView) {
        if payload.count > ListenerAddresses.bytesMax { return }
        for field in payload.text.split(separator: ",") {
            let sides: [Substring] = field.split(separator: "=", maxSplits: 1)
            if sides.count != 2 { continue }
            if let known = ListenerAddresses.names.first(where: { $0.name == sides[0] }) {
                if NodeLocation.isValid(name: sides[1]) { self[keyPath: known.path] = String(sides[1]) }
            } else if let known = ListenerAddresses.fields.first(where: { $0.name == sides[0] }) {
                if let address = ClientAddress(text: String(sides[1])) { self[keyPath: known.path] = address }
            }
        }
    }

    /// The wire format: "cluster=host:port,sentinel=host:port,announced-client=host:port,machine=name".
    package var text: String {
        let addresses: [String] = ListenerAddresses.fields.compactMap { field in
            self[keyPath: field.path].map { "\(field.name)=\($0.text)" }
        }
        let names: [String] = ListenerAddresses.names.compactMap { field in
            self[keyPath: field.path].isEmpty ? nil : "\(field.name)=\(self[keyPath: field.path])"
        }
        return (addresses + names).joined(separator: ",")
    }

    var isEmpty: Bool { self == ListenerAddresses() }

    /// The address on which a listener listens. `ordinary` is the address of the node's ordinary client port.
    func address(of listener: ClientListener, ordinary: ClientAddress?) -> ClientAddress? {
        switch listener {
        case .ordinary: ordinary
        case .cluster: cluster
        case .sentinel: sentinel
        case .unix: nil
        }
    }
}
