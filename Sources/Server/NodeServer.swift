import Node

extension Node: TurnHandler {}

// `run`, specialised for the production types. The compiler would not specialise a generic call from another module.

extension Server where Backend == SecureBackend<SocketBackend>, Handler == Node {
    package func runNode() -> ServerEnd { run() }
}

extension Server where Backend == ThreadedBackend, Handler == Node {
    package func runNode() -> ServerEnd { run() }
}
