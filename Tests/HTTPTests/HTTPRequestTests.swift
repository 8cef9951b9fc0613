import Base
import Testing

@testable import HTTP
@testable import TestSupport

@Suite struct HTTPRequestTests {
    private func parse(_ text: String) -> HTTPRequestParser.Outcome {
        var parser = HTTPRequestParser()
        return Array(text.utf8).withView { parser.next(in: $0) }
    }

    @Test(
        arguments: [
            ("GET / HTTP/1.1\r\nHost: a\r\n\r\n", HTTPRequest.Method.get, "/"),
            ("HEAD /metrics?x=1 HTTP/1.1\r\nhost:a\r\nAccept: */*\r\n\r\n", .head, "/metrics"),
            ("GET http://node-1:7201/ready HTTP/1.1\r\nHost: node-1\r\n\r\n", .get, "/ready"),
            ("GET http://node-1 HTTP/1.1\r\nHost: node-1\r\n\r\n", .get, "/"),
            ("GET /health HTTP/1.0\n\n", .get, "/health"),
            ("GET /%2e%2e/ HTTP/1.0\r\nContent-Length: 0\r\n\r\n", .get, "/%2e%2e/"),
        ])
    func requestIsParsed(_ text: String, _ method: HTTPRequest.Method, _ path: String) {
        expectEqual(parse(text), .request(HTTPRequest(method, path: path)))
        // The result is the same wherever the input is split.
        var parser = HTTPRequestParser()
        for count in 1..<text.utf8.count {
            expectEqual(Array(text.utf8.prefix(count)).withView { parser.next(in: $0) }, .incomplete)
        }
        expectEqual(Array(text.utf8).withView { parser.next(in: $0) }, .request(HTTPRequest(method, path: path)))
    }

    @Test(
        arguments: [
            ("POST / HTTP/1.1\r\nHost: a\r\n\r\n", HTTPRefusal.method), ("get / HTTP/1.1\r\nHost: a\r\n\r\n", .method),
            ("GET / HTTP/2.0\r\n\r\n", .version), ("PRI * HTTP/2.0\r\n\r\n", .version),
            ("GET / HTTP/1.1\r\n\r\n", .malformed), ("GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", .malformed),
            ("\r\n", .malformed), ("\n", .malformed), ("GET  / HTTP/1.1\r\n\r\n", .malformed), ("GET /\r\n\r\n", .malformed),
            ("GET a HTTP/1.0\r\n\r\n", .malformed), ("GET /\u{e9} HTTP/1.0\r\n\r\n", .malformed),
            ("GET / HTTP/1.0\r\n: x\r\n\r\n", .malformed), ("GET / HTTP/1.0\r\nA : x\r\n\r\n", .malformed),
            ("GET / HTTP/1.0\r\nA: x\r\n b\r\n\r\n", .malformed), ("GET / HTTP/1.0\r\nA: \0\r\n\r\n", .malformed),
            ("GET / HTTP/1.0\r\nContent-Length: 1\r\n\r\n", .body), ("GET / HTTP/1.0\r\nContent-Length: -1\r\n\r\n", .malformed),
            ("GET / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n", .body),
        ])
    func invalidRequestsAreRejected(_ text: String, _ refusal: HTTPRefusal) { expectEqual(parse(text), .refusal(refusal)) }

    @Test func headerSizeIsLimited() {
        let line = "GET /\(String(repeating: "a", count: HTTPRequestParser.headBytesMax)) HTTP/1.0\r\n\r\n"
        expectEqual(parse(line), .refusal(.head))
        expectEqual(parse(String(line.prefix(HTTPRequestParser.headBytesMax))), .refusal(.head))
        expectEqual(parse(String(line.prefix(HTTPRequestParser.headBytesMax - 1))), .incomplete)
        let many = "GET / HTTP/1.0\r\n" + String(repeating: "A: b\r\n", count: 2000) + "\r\n"
        expectEqual(parse(many), .refusal(.head))
    }

    @Test func responseHasAContentLength() {
        let output = ByteBuffer()
        HTTPResponse(.methodNotAllowed, "n\u{e9}").write(to: output)
        let text = output.view.text
        #expect(
            text.hasPrefix("HTTP/1.1 405 Method Not Allowed\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: 3\r\n"))
        #expect(text.contains("Allow: GET, HEAD\r\n") && text.hasSuffix("\r\n\r\nn\u{e9}"))
        output.removeAll()
        HTTPResponse(.ok, "abc").write(to: output, withoutBody: true)
        #expect(output.view.text.contains("Content-Length: 3\r\n") && output.view.text.hasSuffix("\r\n\r\n"))
    }
}
