import Base

/// The addresses of a node's cluster port and Sentinel port. A node that has either sends them to its peers after its hello.
package struct ListenerAddresses: Equatable, Sendable {
    /// Leaves room for the listeners of later releases.
    private static let bytesMax: Int = 4096

    package var cluster: ClientAddress?
    package var sentinel: ClientAddress?

    package init(cluster: ClientAddress? = nil, sentinel: ClientAddress? = nil) {
        self.cluster = cluster
        self.sentinel = sentinel
    }

    /// Parses `text`. Unknown names and invalid addresses are skipped.
    package init(_ payload: ByteView) {
        if payload.count > ListenerAddresses.bytesMax { return }
        for field in payload.text.split(separator: ",") {
            let sides: [Substring] = field.split(separator: "=", maxSplits: 1)
            guard sides.count == 2, let address = ClientAddress(text: String(sides[1])) else { continue }
            if sides[0] == "cluster" { cluster = address }
            if sides[0] == "sentinel" { sentinel = address }
        }
    }

    /// The wire format: "cluster=host:port,sentinel=host:port".
    package var text: String {
        [cluster.map { "cluster=\($0.text)" }, sentinel.map { "sentinel=\($0.text)" }].compactMap { $0 }.joined(separator: ",")
    }

    var isEmpty: Bool { cluster == nil && sentinel == nil }

    /// The address of a listener. `ordinary` is the address of the node's ordinary client port.
    func address(of listener: ClientListener, ordinary: ClientAddress?) -> ClientAddress? {
        switch listener {
        case .ordinary: ordinary
        case .cluster: cluster
        case .sentinel: sentinel
        case .unix: nil
        }
    }
}
