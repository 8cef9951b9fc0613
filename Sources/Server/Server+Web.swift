import Base
import HTTP
import Node
import Posix

/// Connections of those who look at the node with HTTP: one request each. The server reads its head and writes the answer; the node says what it is.
struct WebConnection {
    let socket: SocketID
    /// What has come of the request.
    let input = ByteBuffer(capacity: 512)
    var parser = HTTPRequestParser()
    var wantsBody = true
    /// The request is with the node, or answered: nothing more is read.
    var isAsked = false
    /// The answer, as far as it has not left.
    var output: ByteBuffer?
    /// Until when the request has to be whole, or the answer taken.
    var deadline: Instant
}

extension Server {
    /// Begins to answer requests of HTTP.
    ///
    /// - Throws: `listen`, `system`.
    package func listenForWeb(on socket: BoundSocket) throws(PosixError) {
        try backend.listen(on: socket, purpose: Purpose.web)
    }

    func webAccepted(_ socket: SocketID) {
        lastWeb += 1
        let request = WebRequestID(lastWeb)
        setOwner(of: socket, .web(request))
        web[request] = WebConnection(socket: socket, deadline: now.instant + options.webRequestTime)
    }

    func webReceived(_ request: WebRequestID, _ bytes: ByteView) {
        guard var connection = web[request], !connection.isAsked else { return }
        connection.input.append(bytes)
        switch connection.parser.next(in: connection.input.view) {
        case .incomplete: web[request] = connection
        case .request(let asked):
            connection.isAsked = true
            connection.wantsBody = asked.method == .get
            connection.deadline = now.instant + options.webAnswerTime
            web[request] = connection
            deliver(.asked(request, path: asked.path))
        case .refusal(let refusal):
            connection.isAsked = true
            web[request] = connection
            answer(request, HTTPResponse(refusal.status, refusal.text + "\n"))
        }
    }

    /// Sends an answer, and ends the connection behind it.
    func answer(_ request: WebRequestID, _ response: HTTPResponse) {
        guard var connection = web[request], connection.output == nil else { return }
        let output = ByteBuffer(capacity: 1024)
        response.write(to: output, withoutBody: !connection.wantsBody)
        connection.output = output
        connection.isAsked = true
        connection.deadline = now.instant + options.webAnswerTime
        web[request] = connection
        sendAnswer(request)
    }

    func sendAnswer(_ request: WebRequestID) {
        guard let connection = web[request], let output = connection.output else { return }
        switch backend.send(connection.socket, from: output) {
        case .sent:
            forget(request)
            backend.closeGracefully(connection.socket, deadline: now.instant + options.drainTime)
        case .blocked: break
        case .broken: forget(request)
        }
    }

    /// The connection is over, or nothing more of it is reported.
    func forget(_ request: WebRequestID) {
        guard let connection = web.removeValue(forKey: request) else { return }
        setOwner(of: connection.socket, .none)
    }

    /// Ends connections whose request does not come, or whose answer is not taken.
    func expireWeb() {
        for (request, connection) in web.ordered(by: { $0.key < $1.key }) where connection.deadline <= now.instant {
            if !connection.isAsked {
                answer(request, HTTPResponse(.timeout, "the request took too long\n"))
                continue
            }
            backend.close(connection.socket)
            forget(request)
        }
    }
}
