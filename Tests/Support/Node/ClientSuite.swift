import Base
import Database
import RESP
import Testing

@testable import Node

/// A suite that tests the client-facing components of a follower.
protocol ClientSuite {
    var bench: Bench { get }
    init(bench: Bench)
}

extension ClientSuite {
    typealias Setup = (ClientConnection) -> Void

    init() throws { try self.init { _ in } }

    init(configure: (inout NodeOptions) -> Void) throws {
        self.init(bench: try Bench(configure: configure))
        bench.joinCluster()
        bench.takeLog()
    }

    var parts: NodeComponents { bench.components }
    var clients: ClientTable { bench.clients }
    var context: NodeContext { bench.context }

    func after(_ milliseconds: UInt64) -> Instant { context.now.instant + .milliseconds(milliseconds) }
    func filler(_ count: Int) -> String { String(repeating: "x", count: count) }

    /// A logged-in client with the next free id.
    @discardableResult func client(_ setup: Setup = { _ in }) -> ClientConnection {
        let connection: ClientConnection = bench.connect((clients.ordered.last?.id.rawValue ?? 0) + 1)
        connection.login.confirmed = .max
        parts.clients.authenticator.resolveLogin(connection)
        setup(connection)
        return connection
    }

    /// Dispatches inline commands, which are separated by semicolons. Returns the immediate replies.
    @discardableResult func send(_ commands: String, _ connection: ClientConnection) -> String {
        let text: String = commands.split(separator: ";" as Character).map { "\($0)\r\n" }.joined()
        Array(text.utf8).withView { parts.commands.dispatcher.bytesArrived(connection.id, $0) }
        return bench.takeOutput(of: connection)
    }

    /// The unapplied internal commands of one kind, each as its arguments.
    func proposedArguments(_ kind: InternalCommand) -> [[[UInt8]]] {
        bench.proposer.sendToLeader()
        return bench.proposer.queue.arguments(of: kind)
    }

    /// The same for commands whose arguments are integers.
    func proposed(_ kind: InternalCommand) -> [[UInt64]] {
        bench.proposer.sendToLeader()
        return bench.proposer.queue.integers(of: kind)
    }

    func applyProposals() {
        for batch in sealedBatches() { bench.commit(batch) }
        parts.applier.applyCommitted()
        bench.proposer.followStateMachine()
    }

    private func sealedBatches() -> [[UInt8]] {
        bench.proposer.sendToLeader()
        return (0..<bench.proposer.queue.batches.count).map { bench.proposer.queue.batches[$0].bytes }
    }

    /// Closes a connection, without an entry for `takeCloses`.
    func markClosing(_ connection: ClientConnection) {
        clients.close(connection, .atOnce)
        context.effects.closeClients.removeLast()
    }

    func takeResumed() -> [UInt64] { clients.takeResumable().map(\.rawValue) }

    /// The ids that were closed since the last call. `!` marks a close that does not wait for the output.
    func takeCloses() -> String {
        exchange(&context.effects.closeClients, with: []).map { "\($0.connection.rawValue)\($0.afterOutput ? "" : "!")" }.joined(
            separator: " ")
    }

    /// How often a command was called, was rejected and has failed.
    func counts(_ line: String) -> [UInt64] {
        let count: NodeStatistics.CommandCount = context.statistics.commandCounts[bench.command(line).0.index]
        return [count.calls, count.rejected, count.failed]
    }

    func set(_ name: String, _ value: String) throws {
        context.configuration.set(value, at: try #require(context.configuration.position(name)))
    }

    func beginOutage() {
        bench.loseLeader()
        bench.pass(milliseconds: 5_001)
    }
}
