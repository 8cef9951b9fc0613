import ArgumentParsing
import Posix

/// A host and port: "127.0.0.1:7001", "localhost:7001" or "[::1]:7001". A bare port means 127.0.0.1.
package struct Address: Equatable, Hashable, Sendable, ArgumentValue, CustomStringConvertible {
    package var host: String
    package var port: UInt16

    package init(host: String = "127.0.0.1", port: UInt16) {
        self.host = host
        self.port = port
    }

    package init?(argument: String) {
        guard let colon = argument.lastIndex(of: ":") else {
            guard let port = UInt16(argument), port > 0 else { return nil }
            self.init(port: port)
            return
        }
        var host = argument[..<colon]
        if host.hasPrefix("[") && host.hasSuffix("]") {
            host = host.dropFirst().dropLast()
        } else if host.contains(":") {
            return nil
        }
        guard let port = UInt16(argument[argument.index(after: colon)...]), port > 0 else { return nil }
        self.init(host: host.isEmpty ? "127.0.0.1" : String(host), port: port)
    }

    package static var expectation: String { "HOST:PORT" }
    package var argumentText: String { description }
    package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// Resolves the host to at least one socket address, in the order to try them.
    package func resolved() throws(Failure) -> [SocketAddress] {
        do throws(PosixError) { return try SocketAddress.all(of: try HostAndPort(description)) } catch {
            throw Failure("\(error)")
        }
    }
}
