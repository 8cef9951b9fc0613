import Base
import Database
import RESP

/// MONITOR: shows the commands of this node's clients. The commands of other nodes are shown by their own monitors.
final class MonitorFeed {
    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let gate: ReplyGate
    /// The MONITOR connections, ordered by id.
    private var monitors: OrderedSet<ConnectionID> = OrderedSet()
    /// Cached, because it is checked for every command.
    private(set) var isActive: Bool = false

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ gate: ReplyGate) {
        self.context = context
        self.replica = replica
        self.clients = clients
        self.gate = gate
    }

    func add(_ connection: ClientConnection) {
        if connection.isMonitor { return }
        connection.isMonitor = true
        monitors.insert(connection.id)
        monitorsChanged()
    }

    func remove(_ connection: ClientConnection) {
        if !connection.isMonitor { return }
        connection.isMonitor = false
        monitors.remove(connection.id)
        monitorsChanged()
    }

    private func monitorsChanged() {
        isActive = !monitors.isEmpty
        replica.reportScriptCalls(isActive)
    }

    /// Shows a command to the monitors. Administrative commands and passwords are not shown.
    func show(_ command: Command, _ arguments: Arguments, from connection: ClientConnection, database: Int? = nil) {
        if command.flags.contains(.admin) { return }
        // Redis sets this flag on scripts because it shows them at a different point. Here they are shown on arrival, like all
        // commands.
        if command.flags.contains(.skipMonitor) && !command.categories.contains(.scripting) { return }
        let line: ByteBuffer = beginLine(database: database ?? connection.database, caller: connection.address)
        let secrets = Set(context.traits.secretArguments(command.index, arguments))
        for index in 0..<arguments.count {
            line.append(shown: secrets.contains(index) ? ByteView("(redacted)") : arguments[index])
        }
        send(line)
    }

    /// - Parameter encodedArguments: the call, already formatted.
    func showScriptCall(_ encodedArguments: ByteView, database: Int) {
        let line: ByteBuffer = beginLine(database: database, caller: "lua")
        line.append(encodedArguments)
        send(line)
    }

    private func beginLine(database: Int, caller: String) -> ByteBuffer {
        let line = ByteBuffer(capacity: 128)
        let microseconds = String(context.now.wall.microseconds % 1_000_000)
        line.append(text: "\(context.now.wall.microseconds / 1_000_000).")
        line.append(text: String(repeating: "0", count: 6 - microseconds.utf8.count) + microseconds)
        line.append(text: " [\(database) \(caller)]")
        return line
    }

    private func send(_ line: ByteBuffer) {
        for id in monitors {
            guard let monitor = clients.open(id.rawValue) else { continue }
            monitor.unskippedWriter.simple(line.view)
            clients.didReply(monitor)
            let limit: Int = min(
                context.options.limits.clientOutputBytesMax, clients.outputBytesMax(of: monitor, wasExecuted: false))
            // Other clients never wait for a monitor. But while the node holds back replies, a backlog is not the monitor's
            // fault.
            if monitor.output.count <= limit || gate.isHolding { continue }
            context.log(
                .warning,
                "closed client \(monitor.address): slow MONITOR reader with \(monitor.output.count) bytes of pending output, over the limit of \(limit)"
            )
            clients.closeForOutputLimit(monitor)
        }
    }
}
