import Base
import Node
import Posix

/// Handles socket events.
extension Server {
    /// Every other shard brings up to 9 nodes, and each may have a second link while it reconnects.
    private var peersMax: Int { options.peersMax + 20 * (handler.shardCount - 1) }

    func owner(of socket: SocketID) -> SocketOwner {
        Int(socket.index) < owners.count ? owners[Int(socket.index)] : .none
    }

    func setOwner(of socket: SocketID, _ owner: SocketOwner) {
        while owners.count <= Int(socket.index) { owners.append(.none) }
        owners[Int(socket.index)] = owner
    }

    package func refusal(on purpose: SocketPurpose, outOfDescriptors: Bool) -> StaticString? {
        let unreported = secure?.handshakeCount(on: purpose) ?? 0
        if purpose.isForClients {
            let isFull: Bool = clients.count + unreported >= clientsMax + options.reservedClients
            return outOfDescriptors || isFull ? "-ERR max number of clients reached\r\n" : nil
        }
        if purpose == Purpose.web {
            return outOfDescriptors || web.count + unreported >= options.webMax
                ? "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: 0\r\n\r\n" : nil
        }
        return outOfDescriptors || peers.count >= peersMax ? "" : nil
    }

    package func refused(on purpose: SocketPurpose, outOfDescriptors: Bool) {
        if purpose.isForClients { statistics.refusedClients += 1 }
        refusedSinceReport += 1
        // At most one line in ten seconds, so that a connection flood does not flood the log.
        if let last = lastRefusalReport, now.instant - last < Nanoseconds.milliseconds(10_000) { return }
        lastRefusalReport = now.instant
        let (kind, limit) =
            purpose.isForClients
            ? ("client", clientsMax) : purpose == Purpose.web ? ("HTTP", options.webMax) : ("peer", peersMax)
        let reason =
            outOfDescriptors
            ? "the process has no file descriptor left for connections; raise the limit (ulimit -n) or lower --max-clients"
            : "the limit of \(limit) is reached"
        logger.log(.warning, "refused a \(kind) connection (\(refusedSinceReport) refused since the last report): \(reason)")
        refusedSinceReport = 0
    }

    package func accepted(
        _ socket: SocketID, on purpose: SocketPurpose, address: SocketAddress, local: SocketAddress
    ) {
        if let listener = purpose.clientListener {
            lastClient += 1
            let connection: ConnectionID =
                options.node.map { ConnectionID(number: lastClient, on: $0) } ?? ConnectionID(lastClient)
            setOwner(of: socket, .client(connection, isClosing: false))
            clients[connection.rawValue] = socket
            if let keepaliveSeconds, listener != .unix { backend.setKeepalive(socket, seconds: keepaliveSeconds) }
            // The client's end of a Unix socket has no name.
            let remote: SocketAddress = listener == .unix ? local : address
            deliver(.clientOpened(connection, address: remote.text, local: local.text, listener: listener))
        } else if purpose == Purpose.web {
            webAccepted(socket)
        } else {
            let link = newLink(socket)
            deliver(.peerAccepted(link, address: address.text))
            reportAuthentication(of: link, socket)
        }
    }

    private func reportAuthentication(of link: PeerLinkID, _ socket: SocketID) {
        if let authenticatedPeer = secure?.authenticatedPeer(at: socket) {
            deliver(.peerAuthenticated(link, node: authenticatedPeer.node, by: authenticatedPeer.by))
        }
    }

    private func newLink(_ socket: SocketID) -> PeerLinkID {
        lastPeer += 1
        let link = PeerLinkID(lastPeer)
        setOwner(of: socket, .peer(link))
        peers[link.rawValue] = socket
        return link
    }

    package func received(_ socket: SocketID, _ bytes: ByteView) {
        switch owner(of: socket) {
        case .client(let connection, let isClosing): if !isClosing { deliver(.clientBytes(connection, bytes)) }
        case .peer(let link): deliver(.peerBytes(link, bytes))
        case .web(let request): webReceived(request, bytes)
        case .none, .dial: unreachable("bytes come from connections that are open")
        }
    }

    package func inputEnded(_ socket: SocketID) -> Bool {
        // An HTTP client that half-closes after its request still waits for the response.
        if case .web(let request) = owner(of: socket) { return web[request]?.isRequestComplete ?? false }
        // A client that half-closes still waits for its replies. The node closes the connection after sending them.
        guard case .client(let connection, isClosing: false) = owner(of: socket) else { return false }
        if let bytes = backend.unacknowledgedBytes(socket) { deliver(.clientAcknowledged(connection, unacknowledged: bytes)) }
        deliver(.clientInputEnded(connection))
        return true
    }

    package func writable(_ socket: SocketID) {
        switch owner(of: socket) {
        case .client(let connection, _): sendOutput(of: connection)
        case .peer(let link): sendOutput(of: link)
        case .web(let request): sendHTTPResponse(request)
        case .none, .dial: unreachable("only an open connection waits to become writable")
        }
    }

    package func connected(_ socket: SocketID) {
        guard case .dial(let node) = owner(of: socket) else {
            unreachable("only a dialled socket connects")
        }
        dialler.connected(node, now.instant)
        let link = newLink(socket)
        deliver(.peerDialled(link, to: node))
        reportAuthentication(of: link, socket)
    }

    package func ended(_ socket: SocketID, reason: String?) {
        let owner = owner(of: socket)
        setOwner(of: socket, .none)
        switch owner {
        case .client(let connection, _):
            logger.log(.debug, "client \(connection.rawValue) closed: \(reason ?? "end of stream")")
            if awaitingAcknowledgement.contains(connection) { deliver(.clientOutputLost(connection)) }
            forget(connection)
            deliver(.clientClosed(connection))
        case .peer(let link):
            logger.log(.debug, "peer link \(link.rawValue) closed: \(reason ?? "end of stream")")
            peers[link.rawValue] = nil
            deliver(.peerClosed(link))
        case .web(let request): web[request] = nil
        case .dial(let node): connectingEnded(node, at: socket, reason ?? "the connection was closed")
        case .none: unreachable("a socket ends once")
        }
    }

    func forget(_ connection: ConnectionID) {
        clients[connection.rawValue] = nil
        closing[connection] = nil
        if !dropping.isEmpty { dropping.remove(connection) }
        if !awaited.isEmpty { awaited[connection] = nil }
        if !awaitingAcknowledgement.isEmpty { awaitingAcknowledgement.remove(connection) }
    }
}
