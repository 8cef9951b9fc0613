import ArgumentParsing
import Base
import Client
import Commands
import Database
import Glibc
import RESP

/// `kvctl <any Redis command>`: sends one command and prints the reply as redis-cli does.
enum RedisCommand {
    /// An error reply goes to standard error and gives exit code 1.
    static func run(_ values: Values) throws(Failure) -> Int32 {
        let arguments = values[Tool.line]
        if let option = MisplacedOption.first(in: arguments, isQuoted: values.isLineQuoted) {
            throw .usage(option.message(command: arguments[0]))
        }
        let connection: Connection
        do throws(Failure) { connection = try Servers.connect(values) } catch {
            // If the command is unknown too, a typo is the more useful explanation.
            let (isKnown, hint) = RedisCommand.lookUpCommand(named: arguments[0])
            if isKnown { throw error }
            throw .usage("'\(arguments[0])' is not a kvctl or Redis command\(hint)")
        }
        // JSON output needs maps, which only RESP3 has.
        if values[Tool.resp3] || values[Tool.json] {
            let greeting = try connection.ask(["HELLO", "3"])
            if greeting.isError { throw Failure(greeting.text ?? "HELLO 3 failed") }
        }
        let style: Style =
            if values[Tool.json] {
                .json
            } else if values[Tool.raw] || (!values[Tool.formatted] && !Console.isTerminal) || ReplyText.isText(arguments) {
                .bare
            } else {
                .formatted
            }
        let first: Reply
        do throws(Failure) {
            try connection.send(arguments)
            first = try RedisCommand.reply(on: connection)
        } catch {
            // SHUTDOWN has no reply: the closed connection means success.
            guard error.isClosed, arguments[0].lowercased() == "shutdown" else { throw error }
            Servers.waitForExit(of: connection.address, values)
            return 0
        }
        show(first, style)
        if first.isRedisError(.unknownCommand) {
            let hint = RedisCommand.lookUpCommand(named: arguments[0]).hint
            if !hint.isEmpty { Console.error("kvctl has no such command either\(hint)\n") }
        }
        // These commands stream replies until the operator interrupts kvctl.
        if ["subscribe", "psubscribe", "ssubscribe", "kv.subscribe", "monitor"].contains(arguments[0].lowercased())
            && !first.isError
        {
            while true { show(try connection.reply(), style) }
        }
        return first.isError ? 1 : 0
    }

    /// Whether Redis has this command and, if not, a "Did you mean" hint.
    private static func lookUpCommand(named word: String) -> (isKnown: Bool, hint: String) {
        let isKnown = Array(word.utf8).withView { CommandTable.standard.find($0) != nil }
        if isKnown { return (true, "") }
        let actions = Tool.command.actions
        let matchingSubcommands = actions.filter { $0.count > 1 && $0.last == word }.map { "'\($0.joined(separator: " "))'" }
        if !matchingSubcommands.isEmpty { return (false, ". Did you mean \(matchingSubcommands.joined(separator: " or "))?") }
        let names = actions.compactMap(\.first) + CommandTable.standard.commands.map(\.fullName)
        return (false, suggestion(for: word.lowercased(), among: names))
    }

    /// Waits for the reply without a timeout. If the cluster can't serve commands, prints the reason once.
    private static func reply(on connection: Connection) throws(Failure) -> Reply {
        var checkInterval = Nanoseconds.milliseconds(3_000)
        while true {
            do throws(Failure) { return try connection.reply(deadline: monotonicNow() + checkInterval) } catch {
                if !error.isTimeout { throw error }
            }
            if let node = try? NodeStatus(of: connection.address), let reason = node.unavailableReason {
                Console.error(
                    "waiting: \(reason). Press Ctrl-C to stop waiting; the command may still be executed\n")
                return try connection.reply()
            }
            // A blocking command may wait for hours, so back off.
            checkInterval = min(Nanoseconds(checkInterval.rawValue * 2), .milliseconds(60_000))
        }
    }

    /// The output format of replies.
    private enum Style { case bare, formatted, json }

    private static func show(_ reply: Reply, _ style: Style) {
        let text =
            switch style {
            case .formatted: Array(ReplyText.formatted(reply).utf8)
            case .json where !reply.isError: Array((reply.json.text + "\n").utf8)
            case .bare, .json: reply.isError ? Array((reply.text ?? "").utf8) + [0x0A] : ReplyText.raw(reply)
            }
        if reply.isError { Console.error(String(decoding: text, as: UTF8.self)) } else { Console.output(text) }
    }
}

/// Selects and connects to the server for a command.
enum Servers {
    /// Connects to `--server`, or to the first node of the cluster in `--data` that responds.
    static func connect(_ values: Values) throws(Failure) -> Connection {
        if let server = values[ifGiven: Tool.server] { return try Connection(to: try server.chosen()) }
        return try firstResponding(try ClusterDirectory(values[Tool.data]).file(), values[Tool.data]).connection
    }

    /// After SHUTDOWN of a local node, waits for its process to exit, so that the node can be restarted at once.
    static func waitForExit(of address: Address, _ values: Values) {
        let directory = ClusterDirectory(values[Tool.data])
        guard values[ifGiven: Tool.server] == nil, let cluster = try? directory.file(),
            let node = cluster.nodes.first(where: { $0.client == address })
        else { return }
        let deadline = monotonicNow() + ClusterCommands.stopTimeout + ClusterCommands.teardownTimeout
        while directory.process(of: node) != nil && monotonicNow() < deadline { poll(nil, 0, 5) }
    }

    /// Checks the server's cluster ID, because another cluster or application may have taken over a local cluster's port.
    ///
    /// - Throws: if the server is not a node of `cluster`.
    static func requireNode(of cluster: String, _ connection: Connection, deadline: Instant) throws(Failure) {
        let address = connection.address
        var status = NodeStatus(id: 0, client: address, peer: nil, process: nil, state: .running)
        let reply = try connection.ask(["KV.STATUS"], deadline: deadline)
        if reply.errorCode == .noPermission {
            throw Failure("this user may not run KV.STATUS to check the cluster ID; pass --server \(address)")
        }
        if reply.isError && !reply.isRedisError(.unknownCommand) { throw Failure("\(address)", greeting: reply) }
        do throws(Failure) { try status.take(reply) } catch {
            throw Failure("the server at \(address) is not a kvd; to use it anyway, pass --server \(address)")
        }
        guard let found = status.text("cluster-id"), found != cluster else { return }
        throw Failure("the node at \(address) belongs to another cluster (\(found)); to use it anyway, pass --server \(address)")
    }

    /// The IDs of the nodes that don't respond promptly.
    static func unresponsive(_ cluster: ClusterFile) -> [Int] {
        Fanout.map(cluster.nodes) { (try? NodeStatus(of: $0.client, timeout: .milliseconds(300))) == nil ? $0.id : nil }
            .compactMap { $0 }
    }

    /// The first node of a cluster that responds.
    ///
    /// - Parameter path: the cluster's directory, for messages.
    static func firstResponding(
        _ cluster: ClusterFile, _ path: String
    ) throws(Failure) -> (node: ClusterFile.Node, connection: Connection) {
        var reasons: [String] = []
        var advice: String?
        let attempts = Fanout.untilSuccess(cluster.candidates(), timeout: .milliseconds(500)) {
            (node, timeout) throws(Failure) -> Connection in
            let connection = try Connection(to: node.client)
            // A paused process still accepts connections. Only a reply shows that the node is alive and in this cluster.
            try requireNode(of: cluster.clusterID, connection, deadline: monotonicNow() + timeout)
            return connection
        }
        for (node, result) in attempts {
            do throws(Failure) { return (node, try result.get()) } catch {
                reasons.append("node \(node.id): \(error.message)")
                advice = advice ?? error.accessAdvice
            }
        }
        let list: String = reasons.joined(separator: "\n  ")
        if let advice { throw Failure("can't access the cluster in \(path). \(advice)\n  \(list)") }
        throw Failure("no node of the cluster in \(path) responds\n  \(list)")
    }
}
