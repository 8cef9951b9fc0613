import Base

/// The addresses that a node gives to a client, for itself and for its peers.
struct AddressBook {
    let context: NodeContext
    let transport: ReadOnly<PeerTransport>

    private var server: ServerInformation { context.options.server }

    /// Nil if the node has no such listener, or the client can't reach it.
    func address(of node: NodeID, on listener: ClientListener, for connection: ClientConnection) -> ClientAddress? {
        let ownHost: String = connection.listener == .unix ? "127.0.0.1" : ClientAddress.host(of: connection.localAddress)
        if node != context.id {
            guard let peer = transport[node] else { return nil }
            return peer.listeners.announced.address(of: listener)
                ?? peer.listeners.address(of: listener, ordinary: peer.clientAddress)?
                .reachable(peerHost: ClientAddress.host(of: peer.address), ownHost: ownHost)
        }
        let local: ClientAddress? =
            listener == .ordinary && connection.listener == .ordinary ? ClientAddress(text: connection.localAddress) : nil
        // A client of --plain-listen may not speak TLS, so it stays there.
        if let local, server.plainAddresses.contains(where: { $0.replacingAny(with: local.host) == local }) { return local }
        if let announced = server.listeners.announced.address(of: listener) { return announced }
        guard let own = server.listeners.address(of: listener, ordinary: server.ordinaryAddress) else { return nil }
        // A certificate may cover only the name, so prefer the name that the other nodes give out for this one.
        let named: ClientAddress = own.replacingAny(with: ClientAddress.isLoopback(ownHost) ? "" : nameAmongPeers)
        if let local, !ClientAddress.isName(named.host) { return local }
        return named.reachable(peerHost: "localhost", ownHost: ownHost)
    }

    /// A node's client address and HTTP address for display, where no client connection is involved.
    func displayed(of node: NodeID, peerAddress: String) -> (client: ClientAddress?, http: ClientAddress?) {
        let isHere: Bool = node == context.id
        guard let listeners = isHere ? server.listeners : transport[node]?.listeners else { return (nil, nil) }
        let client: ClientAddress? = isHere ? server.ordinaryAddress : transport[node]?.clientAddress
        let host: String = ClientAddress.host(of: peerAddress)
        return (
            listeners.announced.client ?? client?.replacingAny(with: host),
            listeners.announced.http ?? listeners.http?.replacingAny(with: host)
        )
    }

    /// What a node has said about its location. It is empty if this node has not been connected to it yet.
    func statedLocation(of node: NodeID) -> NodeLocation {
        (node == context.id ? server.listeners : transport[node]?.listeners)?.location ?? NodeLocation()
    }

    /// The host name by which the other nodes know this one; empty if there is none.
    private var nameAmongPeers: String {
        let address: String = server.listeners.announced.peer?.text ?? context.options.peerAddress(of: context.id)
        let host: String = ClientAddress.host(of: address)
        return !transport.peers.isEmpty && ClientAddress.isName(host) && !ClientAddress.isLoopback(host) ? host : ""
    }
}
