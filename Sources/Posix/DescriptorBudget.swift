import CLinux

/// How the process divides its file descriptors, so that no number of connections can keep it from opening a log segment.
///
/// The kernel always returns the lowest free descriptor. So the numbers from `socketCeiling` up stay available for files as long as no socket
/// keeps one of them, whatever the sockets are for and whatever the process inherited.
package struct DescriptorBudget: Equatable, Sendable {
    /// Descriptors that only files may use: the log, state files and snapshot parts.
    package static let filesReserved: Int = 96
    /// Descriptors for listeners, peers, their handshakes, HTTP and `reservedClients`, which other clients can't take.
    package static let otherSocketsReserved: Int = 160

    /// The number of client connections that the budget allows.
    package let clients: Int
    /// The connections that operators may open above that number.
    package let reservedClients: Int
    /// Every socket has a descriptor below this number.
    package let socketCeiling: Int32

    /// Divides `limit` descriptors. Under a very low limit, each reserve shrinks to a third of it.
    package init(limit: Int, clientsWanted: Int) {
        let files = min(DescriptorBudget.filesReserved, limit / 3)
        let others = min(DescriptorBudget.otherSocketsReserved, limit / 3)
        clients = max(1, min(clientsWanted, limit - files - others))
        reservedClients = others / 10
        socketCeiling = Int32(clamping: limit - files)
    }

    /// Raises the process's limit as far as needed and allowed, and divides it.
    package static func claim(forClients clients: Int) -> DescriptorBudget {
        let wanted = clients + filesReserved + otherSocketsReserved
        let limit = coracle_raise_descriptor_limit(Int64(wanted))
        return DescriptorBudget(limit: limit < 0 ? wanted : Int(limit), clientsWanted: clients)
    }
}
