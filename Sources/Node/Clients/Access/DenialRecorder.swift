import Base
import Database
import RESP

/// Counts refused logins and commands, and keeps them for ACL LOG.
final class DenialRecorder {
    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let describer: ClientDescriber
    private(set) var log: DenialLog = DenialLog()
    private var loggedAt: Instant?

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ describer: ClientDescriber) {
        self.context = context
        self.replica = replica
        self.clients = clients
        self.describer = describer
    }

    func reset() { log.reset() }

    func note(_ denial: Denial, _ place: Denial.Context, _ connection: ClientConnection?) {
        context.statistics.denials[denial.reason.rawValue] += 1
        log.note(
            denial, place, client: connection.map { describer.describe($0) } ?? "", now: context.now.wall.milliseconds,
            limit: context.configuration.denialLogMax)
    }

    /// The state machine has refused a command of this node's client.
    func noteDeniedByStateMachine(at index: Int) {
        let (denial, command, place, connection) = replica.machine.deliveries.denials[index]
        note(denial, place, clients[connection])
        var counts: NodeStatistics.CommandCount = context.statistics.commandCounts[command.index]
        counts.rejected += 1
        // The command was counted as a call at dispatch, and as a failure because of its error reply. Undo both.
        if place == .toplevel && counts.calls > 0 && counts.failed > 0 {
            counts.calls -= 1
            counts.failed -= 1
        }
        context.statistics.commandCounts[command.index] = counts
    }

    func logRefusedLogin(_ connection: ClientConnection, _ reason: String) {
        if let loggedAt, context.now.instant - loggedAt < .milliseconds(60_000) { return }
        loggedAt = context.now.instant
        context.log(.warning, "refused client \(connection.address): \(reason) (logged once a minute)")
    }
}
