import ArgumentParsing
import Client

/// A server, or several of one cluster, of which some may be down: "10.0.0.1:7001,10.0.0.2:7001".
package struct ServerList: ArgumentValue, CustomStringConvertible {
    /// One at least.
    let addresses: [Address]

    package init?(argument: String) {
        let found = argument.split(separator: ",", omittingEmptySubsequences: false).map { Address(argument: String($0)) }
        addresses = found.compactMap { $0 }
        if addresses.count != found.count { return nil }
    }

    package static var expectation: String { "HOST:PORT, or a comma-separated list of them" }
    package var argumentText: String { description }
    package var description: String { addresses.map { "\($0)" }.joined(separator: ",") }

    /// The one to ask: the first that answers, where there are several.
    func chosen() throws(Failure) -> Address {
        if addresses.count == 1 { return addresses[0] }
        var reasons: [String] = []
        for address in addresses {
            do throws(Failure) {
                _ = try NodeStatus(of: address)
                return address
            } catch { reasons.append(error.message) }
        }
        throw Failure("none of the servers responded: \(reasons.joined(separator: "; "))")
    }

    /// What a cluster's server says of itself.
    func status() throws(Failure) -> NodeStatus {
        let address = try chosen()
        do throws(Failure) { return try NodeStatus(of: address) } catch {
            if let advice = NodeStatus.accessAdvice(error.message) { throw Failure("\(error.message)\n\(advice)") }
            if addresses.count > 1 { throw error }
            throw Failure("\(error.message). Try another node, or list several: --server HOST:PORT,HOST:PORT")
        }
    }
}
