import ArgumentParsing
import Node
import Posix

/// HOST or HOST:PORT, as others use it. It is never resolved here, so the name need not exist yet.
struct AnnouncedAddress: ArgumentValue {
    private let address: ClientAddress
    private let hasPort: Bool
    let argumentText: String

    init?(argument: String) {
        hasPort = argument.contains(":") && !argument.hasSuffix("]")
        let text: String = hasPort ? argument : "\(argument):1"
        guard (try? HostAndPort(text)) != nil, let address = ClientAddress(text: text), !ClientAddress.isAny(address.host),
            address.host.allSatisfy({ $0.isLetter || $0.isNumber || ".-_:%".contains($0) }), UInt64(address.host) == nil
        else { return nil }
        self.address = address
        argumentText = argument
    }

    static var expectation: String {
        "HOST or HOST:PORT at which others reach this node, as in node1.example.com or [fd00::1]:7001"
    }

    var host: String { address.host }

    /// The address to announce for a listener that is bound to `port`.
    func address(boundTo port: UInt16) -> ClientAddress {
        var address: ClientAddress = address
        if !hasPort { address.port = port }
        return address
    }
}

/// The addresses that a node gives out in place of those that it listens on (docs/guides/containers.md).
struct AnnounceFlags: Sendable {
    private static func option(_ name: String, _ help: String) -> Option<AnnouncedAddress> {
        Option(name, placeholder: "host[:port]", help: help)
    }

    private static let client: Option<AnnouncedAddress> = option(
        "announce",
        "The address at which clients reach --listen, for example through a published port. Its host also applies to a cluster, "
            + "Sentinel or HTTP port that listens on all addresses. Without a port, the listener's port is announced.")
    private static let cluster: Option<AnnouncedAddress> = option("cluster-announce", "Like --announce, for --cluster-listen.")
    private static let sentinel: Option<AnnouncedAddress> = option("sentinel-announce", "Like --announce, for --sentinel-listen.")
    private static let http: Option<AnnouncedAddress> = option(
        "http-announce", "Like --announce, for --http. The other nodes' dashboards link to it.")
    private static let peer: Option<AnnouncedAddress> = option(
        "peer-announce",
        "The address at which other nodes reach --peer-listen. Once a node has been connected to this one, it prefers this "
            + "address to the one in its --peers.")

    static func name(_ name: String, _ help: String) -> Option<String> {
        Option(
            name, placeholder: "name", help: help,
            problem: {
                NodeLocation.isValid(name: $0)
                    ? nil : "a name of up to \(NodeLocation.nameBytesMax) letters, digits and . - _ : %"
            })
    }

    private static let machine: Option<String> = name(
        "machine", "The name of this node's machine, the same for all nodes that run on it. By default it is the announced host.")
    private static let zone: Option<String> = name("zone", "The name of the machine's zone, such as a data centre or a rack.")

    static let all: [any Declaration] = [client, cluster, sentinel, http, peer, machine, zone]

    private let client: AnnouncedAddress?
    private let cluster: AnnouncedAddress?
    private let sentinel: AnnouncedAddress?
    private let http: AnnouncedAddress?
    private let peer: AnnouncedAddress?
    /// Its machine is empty without `--machine`.
    let location: NodeLocation

    init(_ values: Values) {
        location = NodeLocation(machine: values[ifGiven: Self.machine] ?? "", zone: values[ifGiven: Self.zone] ?? "")
        client = values[ifGiven: Self.client]
        cluster = values[ifGiven: Self.cluster]
        sentinel = values[ifGiven: Self.sentinel]
        http = values[ifGiven: Self.http]
        peer = values[ifGiven: Self.peer]
    }

    /// An error message if an address is announced for a listener that is off.
    func problem(cluster hasCluster: Bool, sentinel hasSentinel: Bool, http hasHTTP: Bool) -> String? {
        if cluster != nil && !hasCluster { return "--cluster-announce needs --cluster-listen" }
        if sentinel != nil && !hasSentinel { return "--sentinel-announce needs --sentinel-listen" }
        return http != nil && !hasHTTP ? "--http-announce needs --http" : nil
    }

    /// The announced addresses of a node whose sockets are bound.
    func addresses(of listeners: ListenerAddresses, clientPort: UInt16, peerPort: UInt16) -> AnnouncedAddresses {
        func address(_ given: AnnouncedAddress?, _ bound: ClientAddress?) -> ClientAddress? {
            guard var bound else { return nil }
            if let given { return given.address(boundTo: bound.port) }
            guard let client, ClientAddress.isAny(bound.host) else { return nil }
            bound.host = client.host
            return bound
        }
        var announced: AnnouncedAddresses = AnnouncedAddresses()
        announced.client = client?.address(boundTo: clientPort)
        announced.cluster = address(cluster, listeners.cluster)
        announced.sentinel = address(sentinel, listeners.sentinel)
        announced.http = address(http, listeners.http)
        announced.peer = peer?.address(boundTo: peerPort)
        return announced
    }
}
