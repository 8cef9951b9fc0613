import ArgumentParsing
import Glibc
import Node

/// The host name or IP address of one machine, without a port.
struct MachineHost: ArgumentValue {
    /// An IPv6 address has no brackets.
    let text: String

    init?(argument: String) {
        text = argument.hasPrefix("[") && argument.hasSuffix("]") ? String(argument.dropFirst().dropLast()) : argument
        let looksNumeric: Bool = text.contains(":") || text.allSatisfy { $0.isNumber || $0 == "." }
        guard NodeLocation.isValid(name: text), isIPAddress || !looksNumeric, !["0.0.0.0", "::"].contains(text) else {
            return nil
        }
    }

    static var expectation: String { "the machine's host name or IP address, without a port" }
    var argumentText: String { text }

    var isIPAddress: Bool { MachineHost.isIPAddress(text) }

    static func isIPAddress(_ text: String) -> Bool {
        var address: in6_addr = in6_addr()
        return inet_pton(AF_INET, text, &address) == 1 || inet_pton(AF_INET6, text, &address) == 1
    }
}
