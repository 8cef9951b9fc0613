import ArgumentParsing
import Base
import Client
import Commands
import Database
import Glibc
import RESP

/// `kvctl <any Redis command>`: one command, one reply, in the words of redis-cli.
enum RedisCommand {
    /// Sends the words and prints the reply; an error reply goes to standard error and gives exit code 1.
    static func run(_ values: Values) throws(Failure) -> Int32 {
        let words = values[Tool.line]
        if let option = misplacedOption(words) {
            throw .usage(
                "'\(option)' comes after the command and would be sent to the server; put options first, as in "
                    + "'kvctl \(option) \(words[0]) …'")
        }
        let connection: Connection
        do throws(Failure) { connection = try Servers.connect(values) } catch {
            // A typing error is the nearer reason.
            let (isKnown, hint) = RedisCommand.look(up: words[0])
            if isKnown { throw error }
            throw .usage("'\(words[0])' is not a kvctl or Redis command\(hint)")
        }
        // JSON has maps, and so has only this version of the protocol.
        if values[Tool.three] || values[Tool.json] {
            let greeting = try connection.ask(["HELLO", "3"])
            if greeting.isError { throw Failure(greeting.text ?? "HELLO 3 failed") }
        }
        let style: Style =
            if values[Tool.json] {
                .json
            } else if values[Tool.raw] || (!values[Tool.formatted] && !Console.isTerminal) || ReplyText.isText(words) {
                .bare
            } else {
                .formatted
            }
        let first: Reply
        do throws(Failure) {
            try connection.send(words)
            first = try RedisCommand.reply(on: connection)
        } catch {
            // A server that ends has nobody left to answer: the end is the answer.
            guard error.isClosed, words[0].lowercased() == "shutdown" else { throw error }
            Servers.waitForEnd(of: connection.address, values)
            return 0
        }
        show(first, style)
        if first.isError, first.text?.contains("unknown command") == true {
            let hint = RedisCommand.look(up: words[0]).hint
            if !hint.isEmpty { Console.error("kvctl has no such command either\(hint)\n") }
        }
        // After these the server goes on talking by itself, until the operator has seen enough.
        if ["subscribe", "psubscribe", "ssubscribe", "monitor"].contains(words[0].lowercased()) && !first.isError {
            while true { show(try connection.reply(), style) }
        }
        return first.isError ? 1 : 0
    }

    /// An option with its value among the words of a command, where it can only have been meant as one: it names a cluster's directory, or a server
    /// at the end of the line. The command would go to another cluster.
    private static func misplacedOption(_ words: [String]) -> String? {
        for (option, value) in zip(words.dropFirst(), words.dropFirst(2)) {
            if option == "--data", fileExists("\(value)/cluster.json") { return "\(option) \(shellWord(value))" }
        }
        guard words.count > 2, words[words.count - 2] == "--server", ServerList(argument: words[words.count - 1]) != nil else {
            return nil
        }
        return "--server \(words[words.count - 1])"
    }

    /// Whether Redis has a command of this name; if not, the command that may have been meant.
    private static func look(up word: String) -> (isKnown: Bool, hint: String) {
        let isKnown = Array(word.utf8).withView { CommandTable.standard.find($0) != nil }
        if isKnown { return (true, "") }
        let actions = Tool.command.actions
        let below = actions.filter { $0.count > 1 && $0.last == word }.map { "'\($0.joined(separator: " "))'" }
        if !below.isEmpty { return (false, ". Did you mean \(below.joined(separator: " or "))?") }
        let names = actions.compactMap(\.first) + CommandTable.standard.commands.map(\.fullName)
        return (false, suggestion(for: word.lowercased(), among: names))
    }

    /// Waits for the reply as long as it takes. When the cluster can't answer, that is said once.
    private static func reply(on connection: Connection) throws(Failure) -> Reply {
        var patience = Nanoseconds.milliseconds(3_000)
        while true {
            do throws(Failure) { return try connection.reply(deadline: monotonicNow() + patience) } catch {
                if !error.isLate { throw error }
            }
            if let node = try? NodeStatus(of: connection.address), let reason = node.whyCommandsWait {
                Console.error(
                    "waiting: \(reason). Press Ctrl-C to stop waiting; the command may still be executed\n")
                return try connection.reply()
            }
            // Commands may wait for data, for hours.
            patience = min(Nanoseconds(patience.rawValue * 2), .milliseconds(60_000))
        }
    }

    /// How replies look.
    private enum Style { case bare, formatted, json }

    private static func show(_ reply: Reply, _ style: Style) {
        let text =
            switch style {
            case .formatted: Array(ReplyText.formatted(reply).utf8)
            case .json where !reply.isError: Array((JSON.document(reply) + "\n").utf8)
            case .bare, .json: reply.isError ? Array((reply.text ?? "").utf8) + [0x0A] : ReplyText.raw(reply)
            }
        if reply.isError { Console.error(String(decoding: text, as: UTF8.self)) } else { Console.output(text) }
    }
}

/// Which server a command is for.
enum Servers {
    /// Connects to `--server`, or to the first node of the cluster in `--data` that answers.
    static func connect(_ values: Values) throws(Failure) -> Connection {
        if let server = values[ifGiven: Tool.server] { return try Connection(to: try server.chosen()) }
        return try firstAnswering(try ClusterDirectory(values[Tool.data]).file(), values[Tool.data]).connection
    }

    /// Waits until the process is gone whose node was asked to end, if it is one of the local cluster: its place can be taken then.
    static func waitForEnd(of address: Address, _ values: Values) {
        let directory = ClusterDirectory(values[Tool.data])
        guard values[ifGiven: Tool.server] == nil, let cluster = try? directory.file(),
            let node = cluster.nodes.first(where: { $0.client == address })
        else { return }
        let deadline = monotonicNow() + ClusterCommands.stopTimeout
        while directory.process(of: node) != nil && monotonicNow() < deadline { poll(nil, 0, 5) }
    }

    /// Has a server say of which cluster it is. Where a local cluster listened, another one, or another program, may listen now.
    ///
    /// - Throws: when it is not of `cluster`.
    static func requireNode(of cluster: String, _ connection: Connection, deadline: Instant) throws(Failure) {
        let address = connection.address
        var status = NodeStatus(id: 0, client: address, peer: nil, process: nil, state: .running)
        let reply = try connection.ask(["KV.STATUS"], deadline: deadline)
        if reply.isError, let text = reply.text {
            if text.hasPrefix("NOPERM") {
                throw Failure("this user may not run KV.STATUS to check the cluster ID; pass --server \(address)")
            }
            if text.hasPrefix("NOAUTH") || text.hasSuffix("requires TLS") { throw Failure("\(address): \(text)") }
        }
        do throws(Failure) { try status.take(reply) } catch {
            throw Failure("the server at \(address) is not a kvd; to use it anyway, pass --server \(address)")
        }
        guard let found = status.text("cluster-id"), found != cluster else { return }
        throw Failure("the node at \(address) belongs to another cluster (\(found)); to use it anyway, pass --server \(address)")
    }

    /// The nodes of a cluster that don't answer at once.
    static func silent(_ cluster: ClusterFile) -> [Int] {
        cluster.nodes.filter { (try? NodeStatus(of: $0.client, timeout: .milliseconds(300))) == nil }.map(\.id)
    }

    /// The first node of a cluster that answers.
    ///
    /// - Parameter path: of the cluster's directory, for messages.
    static func firstAnswering(
        _ cluster: ClusterFile, _ path: String
    ) throws(Failure) -> (node: ClusterFile.Node, connection: Connection) {
        var reasons: [String] = []
        for node in cluster.nodes {
            do throws(Failure) {
                let connection = try Connection(to: node.client, timeout: .milliseconds(500))
                // A paused process still accepts connections; only an answer shows that it lives, and whose it is.
                try requireNode(of: cluster.clusterID, connection, deadline: monotonicNow() + .milliseconds(500))
                return (node, connection)
            } catch {
                reasons.append("node \(node.id): \(error.message)")
            }
        }
        throw Failure("no node of the cluster in \(path) responds\n  " + reasons.joined(separator: "\n  "))
    }
}
