import Base
import Database

/// Lets an operator into a node that has reached `maxclients`. A few further connections are accepted, and may send only
/// administrative commands. An application's connection gets the usual error at its first other command, unless a place has
/// become free by then.
final class ClientReserve {
    /// How `NodeReport` names this kind of refusal.
    static let reason: String = "the client limit"
    /// How long such a connection may stay before its first command, and between two commands.
    private static let silenceMax: Nanoseconds = .milliseconds(1_000)
    private static let idleMax: Nanoseconds = .milliseconds(10_000)
    private static let logInterval: Nanoseconds = .milliseconds(10_000)

    private let context: NodeContext
    private let clients: ClientTable
    /// Oldest first. Some may be gone.
    private var ids: [ConnectionID] = []
    private var loggedAt: Instant?

    init(_ context: NodeContext, _ clients: ClientTable) {
        self.context = context
        self.clients = clients
    }

    private var members: [ClientConnection] { ids.compactMap { clients[$0] } }

    /// Whether the next ordinary client would be refused.
    var isAtLimit: Bool { clients.count - members.count >= context.configuration.clientsMax }

    /// Whether a connection that was just added must be refused at once. Otherwise it is within the limit, or joins the reserve.
    @inline(never)
    func refuses(_ connection: ClientConnection) -> Bool {
        ids.removeAll { clients[$0] == nil }
        if clients.count - ids.count <= context.configuration.clientsMax { return false }
        guard connection.listener == .ordinary || connection.listener == .unix, makeRoom() else {
            noteRefusal()
            return true
        }
        connection.login.isOverLimit = true
        ids.append(connection.id)
        return false
    }

    /// The oldest connection gives way, so that leaked ones can't fill the reserve. Half of it is for those that are closing.
    private func makeRoom() -> Bool {
        let open: [ClientConnection] = members.filter { !$0.isClosing }
        if open.count < context.options.server.reservedClients / 2 { return true }
        guard let oldest = open.first(where: \.isIdle) else { return false }
        refuse(oldest)
        return true
    }

    /// Checks a command of a connection in the reserve. Nil if it may proceed.
    func take(_ command: Command, from connection: ClientConnection) -> Dispatch? {
        let local: LocalCommand? = context.traits.local(command)
        let isAdministrative: Bool = command.flags.contains(.admin) && local != .monitor || command.containerKind == .client
        // DBSIZE is the read with which `kvctl health` tests a node.
        if isAdministrative || local?.isStatus == true || local == .auth || local == .quit || command.kind == .keyCount {
            return nil
        }
        if admitIfBelowLimit(connection) { return nil }
        if !connection.isIdle { return .mustWait }
        refuse(connection)
        return .taken
    }

    func closeIdle() {
        for connection in members where !connection.isClosing && connection.isIdle && !connection.flow.isStalled {
            let limit: Nanoseconds = connection.bytesIn == 0 ? ClientReserve.silenceMax : ClientReserve.idleMax
            if context.now.instant - connection.activity.lastCommandAt < limit { continue }
            if !admitIfBelowLimit(connection) { refuse(connection) }
        }
    }

    /// A library takes a successful handshake for a working connection, and may use it long after the node was full.
    private func admitIfBelowLimit(_ connection: ClientConnection) -> Bool {
        if isAtLimit { return false }
        ids.removeAll { $0 == connection.id }
        connection.login.isOverLimit = false
        return true
    }

    private func refuse(_ connection: ClientConnection) {
        context.statistics.connectionsRejected += 1
        noteRefusal()
        connection.unskippedWriter.error(text: ErrorText.tooManyClients)
        clients.closeAfterReply(connection)
    }

    private func noteRefusal() {
        context.statistics.countRefusal(ClientReserve.reason)
        if let loggedAt, context.now.instant - loggedAt < ClientReserve.logInterval { return }
        loggedAt = context.now.instant
        context.log(.warning, "refused a client connection: the limit of \(context.configuration.clientsMax) is reached")
    }
}
