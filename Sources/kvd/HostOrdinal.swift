import ArgumentParsing
import Base
import Glibc

/// Derives the node id from the host name, so that the pods of a StatefulSet can share one configuration.
enum HostOrdinal {
    static let flag: Flag = Flag(
        "id-from-hostname",
        help: "Instead of --id, use the number at the end of the host name plus one: the host coracle-0 is node 1.")

    static func nodeID() throws(Options.Problem) -> NodeID {
        var bytes: [CChar] = Array(repeating: 0, count: 256)
        _ = gethostname(&bytes, bytes.count - 1)
        let host: String = String(decoding: bytes.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
        // The dash is required, because a container's default host name is random and often ends with a digit.
        let parts: [Substring] = host.prefix { $0 != "." }.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count > 1, let ordinal = UInt32(parts[parts.count - 1]), ordinal < UInt32.max else {
            throw Options.Problem(
                message: "--id-from-hostname needs a host name that ends with a dash and a number, such as coracle-0, but this "
                    + "host is '\(host)'; use --id instead")
        }
        return NodeID(ordinal + 1)
    }
}
