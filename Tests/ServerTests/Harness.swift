import Base
import Foundation
import Glibc
import HTTP
import Node
import Storage
import Testing

@testable import Posix
@testable import Server
@testable import TestSupport

/// A mock node: it echoes client input, records events, and emits the effects that a test requests.
final class EchoHandler: TurnHandler {
    var events: [String] = []
    var clientOutputs: [UInt64: ByteBuffer] = [:]
    var linkOutputs: [UInt64: PeerOutput] = [:]
    var echoes = true
    /// The bytes received from each client in the current turn, and the maximum over all turns.
    var turnBytes: [UInt64: Int] = [:]
    var turnBytesMost = 0
    var bytesFromClient: [UInt64: Int] = [:]
    /// Additional effects for the next turn.
    var wishes: [(inout NodeEffects) -> Void] = []
    var diskFinished: [UInt64] = []
    var exitsOnShutdown = true
    var shutdownProgress: () -> Instant? = { nil }
    var shutdownAdvancedAt: Instant? { shutdownProgress() }
    var closesHalfClosed = true
    var wantsTurns = false
    var beginBusyKeepalives: ((BusyKeepaliveRequest) -> Void)?
    var endBusyKeepalives: (() -> Bool)?
    var canDeferClientPolling = false
    /// The body of HTTP responses. If nil, the request's path is returned.
    var webBody: String?

    func handle(_ event: NodeEvent, now: Now, into effects: inout NodeEffects) {
        switch event {
        case .clientOpened(let connection, _, _, _):
            clientOutputs[connection.rawValue] = ByteBuffer()
            events.append("opened \(connection.rawValue)")
        case .clientBytes(let connection, let bytes):
            turnBytes[connection.rawValue, default: 0] += bytes.count
            bytesFromClient[connection.rawValue, default: 0] += bytes.count
            turnBytesMost = max(turnBytesMost, turnBytes[connection.rawValue, default: 0])
            if echoes { send(connection.rawValue, bytes.array, &effects) }
        case .clientInputEnded(let connection):
            events.append("input ended \(connection.rawValue)")
            if closesHalfClosed { effects.closeClients.append((connection, afterOutput: true)) }
        case .clientOutputSent(let connection): events.append("output left \(connection.rawValue)")
        case .clientAcknowledged, .memory, .peerRejected: break
        case .clientOutputLost(let connection): events.append("output lost \(connection.rawValue)")
        case .clientClosed(let connection):
            clientOutputs[connection.rawValue] = nil
            events.append("closed \(connection.rawValue)")
        case .peerDialled(let link, let node):
            linkOutputs[link.rawValue] = PeerOutput()
            events.append("dialled \(node)")
        case .peerDialFailed(let node, let reason): events.append("dial failed \(node): \(reason)")
        case .peerAccepted(let link, _):
            linkOutputs[link.rawValue] = PeerOutput()
            events.append("accepted \(link.rawValue)")
        case .peerAuthenticated(_, let node, let proof): events.append("node \(node) proven by \(proof)")
        case .peerBytes(let link, let bytes): events.append("peer \(link.rawValue) says \(bytes.text)")
        case .peerClosed(let link):
            linkOutputs[link.rawValue] = nil
            events.append("link closed \(link.rawValue)")
        case .diskCompleted(let number): diskFinished.append(number)
        case .diskRefused(let number, let reason): events.append("refused \(number): \(reason)")
        case .diskSpace: break
        case .diskRead(let number, let bytes):
            diskFinished.append(number)
            events.append("read \(bytes.count)")
        case .httpRequest(let request, let path):
            events.append("asked \(path)")
            effects.answers.append((request, HTTPResponse(.ok, webBody ?? path)))
        case .usersFile: events.append("users file")
        case .turnEnded:
            turnBytes.removeAll(keepingCapacity: true)
            let wishes = wishes
            self.wishes = []
            for wish in wishes { wish(&effects) }
        case .shutdownRequested:
            events.append("shutdown")
            if exitsOnShutdown { effects.exit = 0 }
        }
    }

    func send(_ connection: UInt64, _ bytes: [UInt8], _ effects: inout NodeEffects) {
        guard let buffer = clientOutputs[connection] else { return }
        buffer.append(bytes)
        effects.clientOutput.append(ConnectionID(connection))
    }

    /// Turns are frequent, so that a test can poll its condition.
    var nextDeadline: Instant { wantsTurns ? Instant(nanoseconds: 0) : SystemClock.instant() + .milliseconds(5) }
    func output(of connection: ConnectionID) -> ByteBuffer? { clientOutputs[connection.rawValue] }
    func output(of link: PeerLinkID) -> PeerOutput? { linkOutputs[link.rawValue] }

    func closes(of connection: UInt64) -> Int { events.filter { $0 == "closed \(connection)" }.count }
}

/// A server on free ports. The test runs its turns directly, without a separate thread.
final class ServerHarness<Backend: NetworkBackend> {
    let handler = EchoHandler()
    let server: Server<Backend, EchoHandler>
    let statistics = DriverStatistics()
    let disk: DiskQueue
    let directory: TemporaryDirectory
    let clientPort: UInt16
    let peerPort: UInt16

    init(
        _ networkMode: NetworkMode = .auto, options: ServerOptions = ServerOptions(),
        backend: SocketBackend.Options = SocketBackend.Options(),
        mode: DiskMode = .inline, signals: SignalInbox? = nil,
        security: SecurityOptions = SecurityOptions(cluster: ClusterID(high: 1, low: 2), node: NodeID(1))
    ) throws {
        directory = try TemporaryDirectory()
        let data = try DataDirectory(path: directory.path)
        disk = try DiskQueue(
            directory: data, mode: mode, probe: DiskProbe.Result(typical: .microseconds(100), isDirect: true),
            statistics: statistics)
        var backend = backend
        backend.mode = networkMode
        let network = SecureBackend(
            try SocketBackend(options: backend, statistics: statistics), options: security,
            credentials: try Credentials(security),
            logger: Logger(level: .error, node: "test"), statistics: statistics)
        let chosen: Backend? = try network as? Backend ?? ThreadedBackend(network, count: 3) as? Backend
        server = try Server(
            options: options, backend: #require(chosen), handler: handler, disk: disk, signals: signals,
            logger: Logger(level: .error, node: "test"), statistics: statistics)
        let any = try SocketAddress.resolve(HostAndPort("127.0.0.1:0"), numericOnly: true)
        let clients = try BoundSocket(any)
        let peers = try BoundSocket(any)
        clientPort = clients.address.port
        peerPort = peers.address.port
        try server.listenForClients(on: clients)
        try server.listenForPeers(on: peers)
    }

    deinit { disk.stop() }

    /// Runs turns until `condition` holds.
    func turn(until what: String, _ condition: () throws -> Bool) throws {
        let limit = SystemClock.instant() + .milliseconds(20_000)
        while try !condition() {
            if SystemClock.instant() > limit { throw TestError.timedOut(what) }
            try server.turn()
        }
    }

    func turns(_ count: Int) throws { for _ in 0..<count { try server.turn() } }

    /// Schedules effects for the next turn.
    func wish(_ wish: @escaping (inout NodeEffects) -> Void) { handler.wishes.append(wish) }
}

typealias Harness = ServerHarness<SecureBackend<SocketBackend>>
/// With two I/O threads.
typealias ThreadedHarness = ServerHarness<ThreadedBackend>

/// A non-blocking client connection.
final class TestClient {
    let descriptor: Int32
    var received: [UInt8] = []
    var hasEnded = false
    /// errno of the last receive that failed.
    var error: Int32 = 0

    init(port: UInt16, receiveBuffer: Int32? = nil) throws {
        let address = try SocketAddress.resolve(HostAndPort("127.0.0.1:\(port)"), numericOnly: true)
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        if var size = receiveBuffer {
            setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &size, socklen_t(MemoryLayout<Int32>.size))
        }
        if address.withRaw({ connect(descriptor, $0, $1) }) != 0 { throw TestError.system(errno) }
        _ = fcntl(descriptor, F_SETFL, O_NONBLOCK)
    }

    deinit { close(descriptor) }

    /// Sends as much as the kernel accepts, and returns the byte count.
    @discardableResult
    func send(_ bytes: ArraySlice<UInt8>) -> Int {
        bytes.withUnsafeBytes { max(0, Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))) }
    }
    @discardableResult
    func send(_ text: String) -> Int { send(Array(text.utf8)[...]) }

    /// Reads all available input.
    func receive() {
        var chunk = [UInt8](repeating: 0, count: 65_536)
        while true {
            let count = recv(descriptor, &chunk, chunk.count, 0)
            if count > 0 {
                received += chunk[..<count]
                continue
            }
            if count == 0 { hasEnded = true }
            if count < 0 && errno != EAGAIN {
                hasEnded = true
                error = errno
            }
            return
        }
    }

    var text: String {
        receive()
        return String(decoding: received, as: UTF8.self)
    }

    func endSending() { shutdown(descriptor, Int32(SHUT_WR)) }

    /// Makes the close send a TCP reset instead of a FIN.
    func resetOnClose() {
        var option = linger(l_onoff: 1, l_linger: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_LINGER, &option, socklen_t(MemoryLayout<linger>.size))
    }
}
