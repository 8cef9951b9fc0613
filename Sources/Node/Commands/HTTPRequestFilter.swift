import Base
import RESP

/// Closes client connections that send HTTP. Any web page can make a browser send a request to a local port, and the lines of its
/// body would run as commands. As in Redis, a command named `POST` or `Host:` closes the connection. A browser sends all its
/// headers at once, so usually the lines before those are not executed either.
final class HTTPRequestFilter {
    private static let logInterval: Nanoseconds = .milliseconds(60_000)
    /// How many bytes at the start of a connection are searched.
    private static let headBytesMax: Int = 16 << 10

    private let context: NodeContext
    private let clients: ClientTable
    private var loggedAt: Instant?

    init(_ context: NodeContext, _ clients: ClientTable) {
        self.context = context
        self.clients = clients
    }

    /// Closes the connection if the name of an unknown command is a line of an HTTP request.
    func closes(_ connection: ClientConnection, forCommand name: ByteView) -> Bool {
        guard name.equalsIgnoringCase("post") || name.equalsIgnoringCase("host:") else { return false }
        clients.close(connection, .atOnce)
        context.statistics.httpRequestsOnClientPort += 1
        if let loggedAt, context.now.instant - loggedAt < HTTPRequestFilter.logInterval { return true }
        loggedAt = context.now.instant
        context.log(
            .warning,
            "closed client \(connection.address): it sends HTTP (POST or Host:), possibly a cross-protocol attack from a web page; restrict access to "
                + "this port (\(context.statistics.httpRequestsOnClientPort) such connections so far)")
        return true
    }

    /// Closes the connection if its first bytes are an HTTP request of any method. For a RESP client this checks only one byte.
    func closes(_ connection: ClientConnection, forFirstBytes input: ByteView) -> Bool {
        let head: ByteView = input.slice(0, min(input.count, HTTPRequestFilter.headBytesMax))
        var start: Int = 0
        while start < head.count, head[start] != UInt8(ascii: "*") {
            let end: Int = head.firstIndex(of: 0x0A, from: start) ?? head.count
            let line: ByteView = head.slice(start, end - start)
            if closes(connection, forCommand: line.slice(0, line.firstIndex(of: 0x20) ?? line.count)) { return true }
            start = end + 1
        }
        return false
    }
}
