import Base
import HTTP
import Node
import Testing

@testable import Posix
@testable import Server

/// HTTP requests through the whole event loop, on real sockets.
@Suite struct WebTests {
    private func harness(_ change: (inout ServerOptions) -> Void = { _ in }) throws -> (harness: Harness, port: UInt16) {
        var options = ServerOptions()
        change(&options)
        let harness = try Harness(options: options)
        let socket = try BoundSocket(try SocketAddress.resolve(HostAndPort("127.0.0.1:0"), numericOnly: true))
        let port = socket.address.port
        try harness.server.listenForWeb(on: socket)
        return (harness, port)
    }

    @Test func aRequestIsAnsweredAndTheConnectionCloses() throws {
        let (harness, port) = try harness()
        let client = try TestClient(port: port)
        client.send("GET /path?x HTTP/1.1\r\nHo")
        try harness.turns(2)
        client.send("st: a\r\n\r\nmore")
        try harness.turn(until: "it is answered") { client.text.hasSuffix("\r\n\r\n/path") }
        #expect(client.text.hasPrefix("HTTP/1.1 200 OK\r\n"))
        let head = try TestClient(port: port)
        head.send("HEAD / HTTP/1.0\r\n\r\n")
        try harness.turn(until: "it is answered") { head.text.hasSuffix("\r\n\r\n") }
        #expect(head.text.contains("Content-Length: 1\r\n"))
        try harness.turn(until: "no connection is left") { harness.server.web.isEmpty }
    }

    @Test func invalidAndSlowRequestsAreRejected() throws {
        let (harness, port) = try harness { $0.webRequestTime = .milliseconds(50) }
        let wrong = try TestClient(port: port)
        wrong.send("DELETE / HTTP/1.1\r\nHost: a\r\n\r\n")
        try harness.turn(until: "it is refused") { wrong.text.hasPrefix("HTTP/1.1 405 Method Not Allowed\r\n") }
        let slow = try TestClient(port: port)
        slow.send("GET / HT")
        try harness.turn(until: "it is refused") { slow.text.hasPrefix("HTTP/1.1 408 Request Timeout\r\n") }
        #expect(!harness.handler.events.contains { $0.hasPrefix("asked") })
    }

    @Test func theHTTPConnectionLimitIsSeparateFromTheClientLimit() throws {
        let (harness, port) = try harness { ($0.webMax, $0.clientsMax) = (2, 1) }
        let idle = try (0..<2).map { _ in try TestClient(port: port) }
        try harness.turn(until: "both are connected") { harness.server.web.count == 2 }
        let third = try TestClient(port: port)
        try harness.turn(until: "it is refused") { third.text.hasPrefix("HTTP/1.1 503 Service Unavailable\r\n") }
        let client = try TestClient(port: harness.clientPort)
        client.send("hello")
        try harness.turn(until: "a client is served") { client.text == "hello" }
        #expect(idle.allSatisfy { $0.text.isEmpty })
    }

    @Test func anUnreadResponseTimesOut() throws {
        let (harness, port) = try harness { $0.webAnswerTime = .milliseconds(50) }
        harness.handler.webBody = String(repeating: "x", count: 16 << 20)
        let client = try TestClient(port: port, receiveBuffer: 4096)
        client.send("GET / HTTP/1.0\r\n\r\n")
        try harness.turn(until: "the response has started") { harness.server.web.values.contains { $0.output != nil } }
        try harness.turn(until: "it times out") { harness.server.web.isEmpty }
    }
}
