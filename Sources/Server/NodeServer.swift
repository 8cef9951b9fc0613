import Node

extension Node: TurnHandler {}

/// The server as it runs in production.
package typealias NodeServer = Server<SecureBackend<SocketBackend>, Node>

extension Server where Backend == SecureBackend<SocketBackend>, Handler == Node {
    /// `run`, specialised for the production types. The compiler would not specialise a generic call from another module.
    package func runNode() -> ServerEnd { run() }
}
