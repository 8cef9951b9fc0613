import ArgumentParsing
import Client

/// The value of `--server`: one or more nodes of a cluster, some of which may be down ("10.0.0.1:7001,10.0.0.2:7001").
package struct ServerList: ArgumentValue, CustomStringConvertible {
    /// Never empty.
    let addresses: [Address]

    package init?(argument: String) {
        let found = argument.split(separator: ",", omittingEmptySubsequences: false).map { Address(argument: String($0)) }
        addresses = found.compactMap { $0 }
        if addresses.count != found.count { return nil }
    }

    package static var expectation: String { "HOST:PORT, or a comma-separated list of them" }
    package var argumentText: String { description }
    package var description: String { addresses.map { "\($0)" }.joined(separator: ",") }

    /// The only address, or the first of several that responds.
    func chosen() throws(Failure) -> Address {
        if addresses.count == 1 { return addresses[0] }
        var failures: [Failure] = []
        for (address, result) in Fanout.inTurn(addresses, { (address) throws(Failure) in try NodeStatus(of: address) }) {
            guard case .failure(let failure) = result else { return address }
            failures.append(failure)
        }
        throw Failure("none of the servers responded: \(failures.map(\.message).joined(separator: "; "))", summarizing: failures)
    }

    /// The status of the chosen server.
    func status() throws(Failure) -> NodeStatus {
        let address = try chosen()
        do throws(Failure) { return try NodeStatus(of: address) } catch {
            if let advice = error.accessAdvice { throw Failure("\(error.message)\n\(advice)", summarizing: [error]) }
            if addresses.count > 1 { throw error }
            throw Failure("\(error.message). Try another node, or list several: --server HOST:PORT,HOST:PORT")
        }
    }
}
