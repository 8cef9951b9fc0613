import Base

/// The addresses that a node gives to a client, for itself and for its peers.
struct AddressBook {
    let context: NodeContext
    let transport: ReadOnly<PeerTransport>

    /// Nil if the node has no such listener, or the client can't reach it.
    func address(of node: NodeID, on listener: ClientListener, for connection: ClientConnection) -> ClientAddress? {
        let ownHost: String = connection.listener == .unix ? "127.0.0.1" : ClientAddress.host(of: connection.localAddress)
        if node != context.id {
            guard let peer = transport[node] else { return nil }
            return peer.listeners.address(of: listener, ordinary: peer.clientAddress)?
                .reachable(peerHost: ClientAddress.host(of: peer.address), ownHost: ownHost)
        }
        // Return the address that the client connected to, which may be that of --plain-listen.
        if listener == .ordinary && connection.listener == .ordinary { return ClientAddress(text: connection.localAddress) }
        let server: ServerInformation = context.options.server
        let ordinary: ClientAddress = ClientAddress(host: server.clientAddress, port: server.clientPort)
        return server.listeners.address(of: listener, ordinary: ordinary)?.reachable(peerHost: "localhost", ownHost: ownHost)
    }
}
