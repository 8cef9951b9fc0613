import Node

extension Node: TurnHandler {}

/// The server as it runs in production.
package typealias NodeServer = Server<SecureBackend<SocketBackend>, Node>

extension Server where Backend == SecureBackend<SocketBackend>, Handler == Node {
    /// `run`, specialised for the production types. A generic function called from another module would not be.
    package func runNode() -> ServerEnd { run() }
}
