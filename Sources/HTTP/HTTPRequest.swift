import Base

/// A parsed HTTP request.
package struct HTTPRequest: Equatable, Sendable {
    package enum Method: Sendable {
        case get, head
    }

    package let method: Method
    /// The path as sent, without the query string. Percent escapes are not decoded.
    package let path: String

    package init(_ method: Method, path: String) {
        self.method = method
        self.path = path
    }
}

/// The reason for rejecting a request, with the response's status and message.
package enum HTTPRefusal: Error, Equatable, Sendable {
    case malformed
    case method
    case body
    case head
    case version

    package var status: HTTPStatus {
        switch self {
        case .malformed: .badRequest
        case .method: .methodNotAllowed
        case .body: .contentTooLarge
        case .head: .headTooLarge
        case .version: .versionNotSupported
        }
    }

    package var text: String {
        switch self {
        case .malformed: "the request is not valid HTTP"
        case .method: "only GET and HEAD are supported"
        case .body: "a request must not have a body"
        case .head: "the head of a request has at most \(HTTPRequestParser.headBytesMax) bytes"
        case .version: "only HTTP/1.0 and HTTP/1.1 are supported"
        }
    }
}

/// Parses the request at the start of a connection's input. It scans each byte for the end of the head only once, however the
/// input is split.
package struct HTTPRequestParser: Sendable {
    package static let headBytesMax = 8192

    package enum Outcome: Equatable, Sendable {
        case request(HTTPRequest)
        case incomplete
        case refusal(HTTPRefusal)
    }

    /// How many bytes were already searched for the end of the head.
    private var searched = 0

    package init() {}

    /// - Parameter input: all bytes received on the connection so far.
    package mutating func next(in input: ByteView) -> Outcome {
        while let end = input.firstIndex(of: 0x0A, from: searched) {
            if end >= HTTPRequestParser.headBytesMax { return .refusal(.head) }
            searched = end + 1
            let isEmptyLine =
                end == 0 || input[end - 1] == 0x0A || end == 1 && input[0] == 0x0D
                || end > 1 && input[end - 1] == 0x0D && input[end - 2] == 0x0A
            if isEmptyLine { return HTTPRequestParser.parse(input.slice(0, end + 1)) }
        }
        searched = max(searched, input.count)
        return input.count >= HTTPRequestParser.headBytesMax ? .refusal(.head) : .incomplete
    }

    /// Parses a complete head (the request line and headers), including the empty line that ends it.
    private static func parse(_ head: ByteView) -> Outcome {
        var start = 0
        guard let first = line(head, &start) else { return .refusal(.malformed) }
        let request: (HTTPRequest, isHTTP11: Bool)
        switch requestLine(first) {
        case .success(let found): request = found
        case .failure(let refusal): return .refusal(refusal)
        }
        var hosts = 0
        while let field = line(head, &start), !field.isEmpty {
            guard let colon = field.firstIndex(of: UInt8(ascii: ":")), colon > 0 else { return .refusal(.malformed) }
            let (name, value) = (field.slice(0, colon), field.dropFirst(colon + 1))
            guard name.array.allSatisfy(isTokenByte), value.array.allSatisfy({ $0 >= 0x20 && $0 != 0x7F || $0 == 0x09 }) else {
                return .refusal(.malformed)
            }
            if name.equalsIgnoringCase("host") { hosts += 1 }
            if name.equalsIgnoringCase("transfer-encoding") { return .refusal(.body) }
            if name.equalsIgnoringCase("content-length") {
                let digits = value.array.filter { $0 != 0x20 && $0 != 0x09 }
                if digits.isEmpty || !digits.allSatisfy({ $0 >= 0x30 && $0 <= 0x39 }) { return .refusal(.malformed) }
                if digits.contains(where: { $0 != 0x30 }) { return .refusal(.body) }
            }
        }
        // HTTP/1.1 requires exactly one Host header.
        if hosts > 1 || request.isHTTP11 && hosts == 0 { return .refusal(.malformed) }
        return .request(request.0)
    }

    /// The next line without its line ending, or nil if no line is left.
    private static func line(_ head: ByteView, _ start: inout Int) -> ByteView? {
        guard let end = head.firstIndex(of: 0x0A, from: start) else { return nil }
        let count = end > start && head[end - 1] == 0x0D ? end - start - 1 : end - start
        defer { start = end + 1 }
        return head.slice(start, count)
    }

    /// Parses "GET /path HTTP/1.1". `isHTTP11` is true for HTTP/1.1.
    private static func requestLine(_ line: ByteView) -> Result<(HTTPRequest, isHTTP11: Bool), HTTPRefusal> {
        let words = line.array.split(separator: 0x20, omittingEmptySubsequences: false)
        guard words.count == 3, !words[0].isEmpty, words[0].allSatisfy(isTokenByte) else { return .failure(.malformed) }
        let version = String(decoding: words[2], as: UTF8.self)
        guard version.utf8.count == 8, version.hasPrefix("HTTP/") else { return .failure(.malformed) }
        guard version == "HTTP/1.0" || version == "HTTP/1.1" else { return .failure(.version) }
        let method: HTTPRequest.Method
        switch String(decoding: words[0], as: UTF8.self) {
        case "GET": method = .get
        case "HEAD": method = .head
        default: return .failure(.method)
        }
        guard let path = path(Array(words[1])) else { return .failure(.malformed) }
        return .success((HTTPRequest(method, path: path), version == "HTTP/1.1"))
    }

    /// The path of "/path?query" or of "http://host/path?query".
    private static func path(_ target: [UInt8]) -> String? {
        guard target.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) else { return nil }
        var rest = target[...]
        let scheme = Array("http://".utf8)
        if rest.starts(with: scheme) {
            rest = rest.dropFirst(scheme.count)
            rest = rest[(rest.firstIndex(of: UInt8(ascii: "/")) ?? rest.endIndex)...]
            if rest.isEmpty { return "/" }
        }
        guard rest.first == UInt8(ascii: "/") else { return nil }
        return String(decoding: rest.prefix { $0 != UInt8(ascii: "?") }, as: UTF8.self)
    }

    /// Whether the byte is allowed in a method or header name (RFC 9110, 5.6.2).
    private static func isTokenByte(_ byte: UInt8) -> Bool {
        switch byte {
        case 0x30...0x39, 0x41...0x5A, 0x61...0x7A: true
        default: ByteView("!#$%&'*+-.^_`|~").firstIndex(of: byte) != nil
        }
    }
}
