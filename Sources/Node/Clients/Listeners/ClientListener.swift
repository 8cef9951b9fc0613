/// The listener that accepted a client connection (docs/guides/sentinel-and-cluster.md).
package enum ClientListener: Sendable {
    /// `--listen` and `--plain-listen`.
    case ordinary
    /// `--cluster-listen`.
    case cluster
    /// `--sentinel-listen`.
    case sentinel
    /// `--unix-socket`.
    case unix

    /// The listener to which this one's clients are sent for data commands.
    var dataListener: ClientListener { self == .cluster ? .cluster : .ordinary }
}
