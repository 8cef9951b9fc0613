import Base
import Consensus
import Database
import RESP

/// Which users a node goes by, and what follows for its connections when they change.
extension Node {
    /// The node was started with users, and the cluster has none yet: until it has, nobody is accepted.
    var awaitsFirstUsers: Bool { options.access.firstUsers != nil && !group.machine.users.wereSet }

    /// Whether the state has users that were the cluster's at some time. A new or emptied node has not.
    var hasUsers: Bool { !group.raft.isReturning && !group.machine.isBlank && !awaitsFirstUsers }

    /// The best that the node knows by itself.
    var knownUsers: Users { (awaitsFirstUsers ? options.access.firstUsers : nil) ?? group.machine.users }

    /// Whether protected mode is on here. Where the node can't tell, it is as in a new cluster.
    var isProtected: Bool {
        if let own = options.access.protectedMode { return own }
        return group.machine.accessParameters.isProtected || !hasUsers && options.access.protectsNewCluster
    }

    /// For the operator, where anybody on the network is let in; else empty.
    var accessWarning: String {
        let host = options.server.clientAddress
        if host.isEmpty || ClientAddress.isLoopback(host) || isProtected || !knownUsers.standard.isOpen { return "" }
        return "whoever reaches this node is let in without a password: set one with CONFIG SET requirepass"
    }

    /// Until the node has had the cluster's users: proposes its first ones where there are none.
    func beginAccess() {
        if hasUsers {
            access.hasBegun = true
            if let first = options.access.firstUsers, first.text != group.machine.users.text {
                log(.notice, "the cluster has other users or passwords than this node was started with: the cluster's count")
            }
            return warnIfOpen()
        }
        guard awaitsFirstUsers, !access.hasProposedFirstUsers, group.machine.clusterVersion >= .third, group.leader != nil,
            let first = options.access.firstUsers
        else { return }
        access.hasProposedFirstUsers = true
        let bytes = ByteBuffer()
        bytes.append([Notice.firstUsers.rawValue] + first.text)
        var ends = [1, bytes.count]
        group.tell(bytes, &ends)
    }

    private func warnIfOpen() {
        let warning = accessWarning
        if !warning.isEmpty && !access.hasWarned { log(.warning, warning) }
        access.hasWarned = !warning.isEmpty
    }

    /// The users have changed, or another state has come. Closes who is nobody any more, or gets what it may not see.
    func followUsers() {
        let users = group.machine.users
        var closing: [ClientConnection] = []
        for connection in clients.values where connection.login.isAccepted && !connection.isClosing {
            if let user = users[id: connection.login.user], !user.isRestricted || mayStay(connection, as: user) {
                connection.login.isGuarded = user.isRestricted
            } else {
                closing.append(connection)
            }
        }
        for connection in closing.ordered(by: { $0.id < $1.id }) { closeAfterOutput(connection) }
        if access.hasBegun { warnIfOpen() }
    }

    private func mayStay(_ connection: ClientConnection, as user: User) -> Bool {
        if connection.isMonitor, let monitor = table.find(ByteView("monitor")), !user.mayRun(monitor) { return false }
        return !isListening(connection) || group.machine.allows(user, subscriptionsOf: reference(to: connection))
    }
}
