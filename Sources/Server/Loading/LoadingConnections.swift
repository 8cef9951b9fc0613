import Base
import Database
import HTTP
import Node
import Posix
import RESP

/// The connections of a `LoadingServer`. The users are not loaded yet, so they get nothing but the progress, and little memory.
final class LoadingConnections: NetworkSink {
    /// For clients, and again for HTTP, so that clients can't crowd out the probes.
    private static let connectionsMax: Int = 256
    /// A connection with a larger request, or more unread replies, is closed.
    private static let bufferBytesMax: Int = 128 << 10
    private static let idleTime: Nanoseconds = .milliseconds(10_000)

    private final class Connection {
        let purpose: SocketPurpose
        var usesRESP3: Bool = false
        let input: ByteBuffer = ByteBuffer()
        let output: ByteBuffer = ByteBuffer()
        var commands: RequestParser = RequestParser()
        var request: HTTPRequestParser = HTTPRequestParser()
        var isClosing: Bool = false
        var activeAt: Instant = SystemClock.instant()

        var isWeb: Bool { purpose == Purpose.web }

        init(_ purpose: SocketPurpose) { self.purpose = purpose }
    }

    private let backend: SecureBackend<SocketBackend>
    private let progress: () -> LoadingProgress
    private let arguments: Arguments = Arguments()
    private var connections: [SocketID: Connection] = [:]

    init(_ backend: SecureBackend<SocketBackend>, progress: @escaping () -> LoadingProgress) {
        self.backend = backend
        self.progress = progress
    }

    /// Sends the replies, and closes what is done or idle.
    func advance() {
        let now: Instant = SystemClock.instant()
        // The oldest clients make room, so that the pools of an application don't lock kvctl out.
        let clients: [Connection] = connections.values.filter { !$0.isWeb }.sorted { $0.activeAt > $1.activeAt }
        for client in clients.dropFirst(LoadingConnections.connectionsMax) { client.isClosing = true }
        for (socket, connection) in connections {
            if !connection.output.isEmpty, case .broken = backend.send(socket, from: connection.output) {
                connections[socket] = nil
            } else if connection.isClosing || now - connection.activeAt > LoadingConnections.idleTime {
                connections[socket] = nil
                backend.closeGracefully(socket, deadline: now + .milliseconds(1000))
            }
        }
    }

    func closeAll() {
        for socket in connections.keys { backend.close(socket) }
        connections = [:]
    }

    private func answerCommands(_ connection: Connection) {
        let (writer, progress): (ReplyWriter, LoadingProgress) = (ReplyWriter(connection.output, version: .two), progress())
        let refusal: String = ErrorText.starting(progress: progress.text)
        while !connection.input.isEmpty && !connection.isClosing {
            switch connection.commands.next(in: connection.input.view, arguments: arguments) {
            case .command(let consumed):
                if asksForProgress {
                    writer.bulk(text: progress.info)
                } else if arguments[0].equalsIgnoringCase("hello") {
                    answerHello(connection)
                } else if setsUpConnection {
                    writer.ok()
                } else {
                    writer.error(text: refusal)
                }
                connection.input.consume(consumed)
                connection.isClosing = connection.output.count > LoadingConnections.bufferBytesMax
            case .empty(let consumed): connection.input.consume(consumed)
            case .incomplete where connection.input.count <= LoadingConnections.bufferBytesMax: return
            case .incomplete, .failure:
                writer.error(text: refusal)
                connection.isClosing = true
            }
        }
    }

    /// Redis accepts these while it loads, and ioredis fails all queued commands if AUTH is refused. A password can't be checked
    /// yet, so these connections must never reach the node.
    private var setsUpConnection: Bool {
        if arguments[0].equalsIgnoringCase("auth") { return arguments.count == 2 || arguments.count == 3 }
        if arguments[0].equalsIgnoringCase("select") { return arguments.count == 2 }
        guard arguments[0].equalsIgnoringCase("client"), arguments.count > 2 else { return false }
        return arguments[1].equalsIgnoringCase("setname") || arguments[1].equalsIgnoringCase("setinfo")
    }

    private func answerHello(_ connection: Connection) {
        if arguments.count > 1 {
            guard let wanted = parseInteger(arguments[1]), wanted == 2 || wanted == 3 else {
                return ReplyWriter(connection.output, version: .two).error(text: "NOPROTO unsupported protocol version")
            }
            connection.usesRESP3 = wanted == 3
        }
        let writer: ReplyWriter = ReplyWriter(connection.output, version: connection.usesRESP3 ? .three : .two)
        let mode: String = connection.purpose == Purpose.clusterClients ? "cluster" : "standalone"
        writer.map(7)
        for word in ["server", "redis", "version", Version.redis, "proto"] { writer.bulk(text: word) }
        writer.integer(connection.usesRESP3 ? 3 : 2)
        writer.bulk("id")
        writer.integer(0)
        for word in ["mode", mode, "role", "master", "modules"] { writer.bulk(text: word) }
        writer.array(0)
    }

    /// Whether the command is an INFO that includes the section `persistence`.
    private var asksForProgress: Bool {
        guard arguments[0].equalsIgnoringCase("info") else { return false }
        let names: [StaticString] = ["persistence", "default", "all", "everything"]
        return arguments.count == 1
            || (1..<arguments.count).contains { index in names.contains { arguments[index].equalsIgnoringCase($0) } }
    }

    private func answerRequest(_ connection: Connection) {
        switch connection.request.next(in: connection.input.view) {
        case .incomplete: return
        case .request(let request): response(to: request.path).write(to: connection.output, withoutBody: request.method != .get)
        case .refusal(let refusal): HTTPResponse(refusal.status, refusal.text + "\n").write(to: connection.output)
        }
        connection.isClosing = true
    }

    private func response(to path: String) -> HTTPResponse {
        let progress: LoadingProgress = progress()
        if path != "/health" { return HTTPResponse(.unavailable, "not ready: it is loading its data, \(progress.text)\n") }
        let stalled: Nanoseconds = SystemClock.instant() - progress.advancedAt
        if stalled < LoadingProgress.stallTime { return HTTPResponse(.ok, "alive\n") }
        return HTTPResponse(
            .unavailable, "loading has not advanced for \(stalled.rawValue / 1_000_000_000) s: \(progress.text)\n")
    }

    // MARK: NetworkSink

    func refusal(on purpose: SocketPurpose, outOfDescriptors: Bool) -> StaticString? {
        let open: Int = purpose == Purpose.web ? connections.values.count { $0.isWeb } : 0
        return outOfDescriptors || open + backend.handshakeCount(on: purpose) >= LoadingConnections.connectionsMax ? "" : nil
    }

    func accepted(_ socket: SocketID, on purpose: SocketPurpose, address: SocketAddress, local: SocketAddress) {
        connections[socket] = Connection(purpose)
    }

    func received(_ socket: SocketID, _ bytes: ByteView) {
        guard let connection = connections[socket], !connection.isClosing else { return }
        connection.input.append(bytes)
        if connection.isWeb { return answerRequest(connection) }
        connection.activeAt = SystemClock.instant()
        answerCommands(connection)
    }

    func inputEnded(_ socket: SocketID) -> Bool {
        connections[socket]?.isClosing = true
        return true
    }

    func ended(_ socket: SocketID, reason: String?) { connections[socket] = nil }

    // `advance` follows every wait, and nothing is dialled.
    func woke() {}
    func refused(on purpose: SocketPurpose, outOfDescriptors: Bool) {}
    func connected(_ socket: SocketID) {}
    func writable(_ socket: SocketID) {}
    func notified(_ purpose: SocketPurpose) {}
}
