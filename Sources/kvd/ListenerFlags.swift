import ArgumentParsing
import Posix

/// The client listeners besides `--listen` (docs/guides/sentinel-and-cluster.md).
struct ListenerFlags: Sendable {
    private enum Mode: String, CaseIterable, ArgumentValue {
        case auto, standalone
    }

    private static let mode: Option<Mode> = Option(
        "listen-mode", default: .auto, placeholder: "mode",
        help: "With 'auto', --listen and --plain-listen also serve Sentinel and Redis Cluster clients. With 'standalone' they "
            + "refuse SENTINEL and CLUSTER.")
    private static let clusterListen: Option<Address> = Option(
        "cluster-listen", placeholder: "host:port",
        help: "An address for Redis Cluster clients, on which the node reports cluster mode. Off by default.")
    private static let sentinelListen: Option<Address> = Option(
        "sentinel-listen", placeholder: "host:port",
        help: "An address on which the node is only a Sentinel. It sends clients to --listen. Off by default.")
    private static let unixSocket: Option<String> = Option(
        "unix-socket", placeholder: "file", help: "A Unix socket for clients on this machine, without TLS. Off by default.")
    private static let unixSocketPermissions: Option<String> = Option(
        "unix-socket-permissions", default: "600", placeholder: "octal", help: "The file permissions of --unix-socket.",
        problem: { (UInt32($0, radix: 8) ?? .max) <= 0o777 ? nil : "an octal number up to 777, such as 660" })

    static let all: [any Declaration] =
        [mode, clusterListen, sentinelListen, unixSocket, unixSocketPermissions] + AnnounceFlags.all

    let isStandaloneOnly: Bool
    let cluster: HostAndPort?
    let sentinel: HostAndPort?
    let unixPath: String?
    let unixPermissions: UInt32
    let announce: AnnounceFlags

    init(_ values: Values) {
        isStandaloneOnly = values[Self.mode] == .standalone
        cluster = values[ifGiven: Self.clusterListen]?.value
        sentinel = values[ifGiven: Self.sentinelListen]?.value
        unixPath = values[ifGiven: Self.unixSocket]
        unixPermissions = UInt32(values[Self.unixSocketPermissions], radix: 8) ?? 0o600
        announce = AnnounceFlags(values)
    }

    /// An error message if the options contradict each other.
    func problem(hasHTTP: Bool) -> String? { announce.problem(cluster: cluster != nil, sentinel: sentinel != nil, http: hasHTTP) }
}
