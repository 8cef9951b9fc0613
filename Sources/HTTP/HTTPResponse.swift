import Base

package enum HTTPStatus: Int, Sendable {
    case ok = 200
    case badRequest = 400
    case notFound = 404
    case methodNotAllowed = 405
    case timeout = 408
    case contentTooLarge = 413
    case headTooLarge = 431
    case unavailable = 503
    case versionNotSupported = 505

    var reason: StaticString {
        switch self {
        case .ok: "OK"
        case .badRequest: "Bad Request"
        case .notFound: "Not Found"
        case .methodNotAllowed: "Method Not Allowed"
        case .timeout: "Request Timeout"
        case .contentTooLarge: "Content Too Large"
        case .headTooLarge: "Request Header Fields Too Large"
        case .unavailable: "Service Unavailable"
        case .versionNotSupported: "HTTP Version Not Supported"
        }
    }
}

/// A response, after which the connection is closed.
package struct HTTPResponse: Sendable {
    package var status: HTTPStatus
    package var type: StaticString
    package var body: String
    /// The Content-Security-Policy: where the browser may load resources from.
    package var policy: String

    package init(
        _ status: HTTPStatus, type: StaticString = HTTPResponse.plain, _ body: String, policy: String = "default-src 'none'"
    ) {
        self.status = status
        self.type = type
        self.body = body
        self.policy = policy
    }

    package static let plain: StaticString = "text/plain; charset=utf-8"

    /// Appends the response to a connection's output. Pass `withoutBody` for a HEAD request.
    package func write(to output: ByteBuffer, withoutBody: Bool = false) {
        output.append(text: "HTTP/1.1 \(status.rawValue) \(status.reason)\r\n")
        output.append(text: "Content-Type: \(type)\r\nContent-Length: \(body.utf8.count)\r\n")
        if status == .methodNotAllowed { output.append("Allow: GET, HEAD\r\n") }
        output.append("Connection: close\r\nCache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n")
        output.append("Referrer-Policy: no-referrer\r\n")
        output.append(text: "Content-Security-Policy: \(policy); frame-ancestors 'none'\r\n\r\n")
        if !withoutBody { output.append(text: body) }
    }
}
