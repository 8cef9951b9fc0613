import Base
import HTTP
import Node
import Posix

/// An HTTP connection, used for one request. The server parses the request head and writes the response, which the node produces.
struct WebConnection {
    let socket: SocketID
    /// The bytes of the request received so far.
    let input = ByteBuffer(capacity: 512)
    var parser = HTTPRequestParser()
    /// False for a HEAD request.
    var wantsBody = true
    /// The request has been passed to the node or answered; further input is ignored.
    var isRequestComplete = false
    /// The unsent part of the response.
    var output: ByteBuffer?
    /// The deadline for receiving the request, and then for sending the response.
    var deadline: Instant
}

extension Server {
    /// Starts accepting HTTP connections.
    ///
    /// - Throws: `listen`, `system`.
    package func listenForWeb(on socket: BoundSocket) throws(PosixError) {
        try backend.listen(on: socket, purpose: Purpose.web)
    }

    func webAccepted(_ socket: SocketID) {
        lastWeb += 1
        let request = HTTPRequestID(lastWeb)
        setOwner(of: socket, .web(request))
        web[request] = WebConnection(socket: socket, deadline: now.instant + options.webRequestTime)
    }

    func webReceived(_ request: HTTPRequestID, _ bytes: ByteView) {
        guard var connection = web[request], !connection.isRequestComplete else { return }
        connection.input.append(bytes)
        switch connection.parser.next(in: connection.input.view) {
        case .incomplete: web[request] = connection
        case .request(let asked):
            connection.isRequestComplete = true
            connection.wantsBody = asked.method == .get
            connection.deadline = now.instant + options.webAnswerTime
            web[request] = connection
            deliver(.httpRequest(request, path: asked.path))
        case .refusal(let refusal):
            connection.isRequestComplete = true
            web[request] = connection
            answer(request, HTTPResponse(refusal.status, refusal.text + "\n"))
        }
    }

    /// Sends a response and then closes the connection.
    func answer(_ request: HTTPRequestID, _ response: HTTPResponse) {
        guard var connection = web[request], connection.output == nil else { return }
        let output = ByteBuffer(capacity: 1024)
        response.write(to: output, withoutBody: !connection.wantsBody)
        connection.output = output
        connection.isRequestComplete = true
        connection.deadline = now.instant + options.webAnswerTime
        web[request] = connection
        sendHTTPResponse(request)
    }

    func sendHTTPResponse(_ request: HTTPRequestID) {
        guard let connection = web[request], let output = connection.output else { return }
        switch backend.send(connection.socket, from: output) {
        case .sent:
            forget(request)
            backend.closeGracefully(connection.socket, deadline: now.instant + options.drainTime)
        case .blocked: break
        case .broken: forget(request)
        }
    }

    /// Removes a connection for which no more events will be reported.
    func forget(_ request: HTTPRequestID) {
        guard let connection = web.removeValue(forKey: request) else { return }
        setOwner(of: connection.socket, .none)
    }

    /// Closes connections that are too slow to send their request or read their response.
    func expireWeb() {
        for (request, connection) in web.ordered(by: { $0.key < $1.key }) where connection.deadline <= now.instant {
            if !connection.isRequestComplete {
                answer(request, HTTPResponse(.timeout, "the request took too long\n"))
                continue
            }
            backend.close(connection.socket)
            forget(request)
        }
    }
}
