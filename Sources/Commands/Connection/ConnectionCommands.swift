import Base
import Database
import RESP

// Connection commands. The node that has the connection answers all of them except CLIENT UNBLOCK.
enum ConnectionCommands {
    /// The filters of CLIENT LIST and CLIENT KILL.
    private static let filters: [String] = {
        let negatable: [String] = [
            "ID client-id:i...", "TYPE (NORMAL | PUBSUB | MASTER | PRIMARY | REPLICA | SLAVE)", "USER username", "ADDR addr",
            "LADDR laddr", "IP ip", "NAME name", "LIB-NAME lib-name", "LIB-VER lib-ver", "DB db:i", "FLAGS flags", "CAPA capa",
        ]
        return negatable + ["MAXAGE maxage:i", "IDLE idle:i", "SKIPME (YES | NO)"] + negatable.map { "NOT-" + $0 }
    }()

    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "client", arity: -2, [], group: .connection, since: "2.4.0", complexity: "Depends on the subcommand.",
            summary: "Inspects and manages client connections.", kind: .client,
            subcommands: [
                CommandDefinition(
                    "caching", "(YES | NO)",
                    arity: 3, [.noScript, .loading, .stale], [.connection], group: .connection, since: "6.0.0",
                    complexity: "O(1)", summary: "Turns tracking on or off for the keys that the next command reads."),
                CommandDefinition(
                    "capa", "capability...",
                    arity: -3, [.noScript, .loading, .stale], [.connection], group: .connection, since: "8.0.0",
                    complexity: "O(1)",
                    summary: "Declares capabilities of the client, as in Valkey. They affect only the filter CAPA.",
                    version: .fifth),
                CommandDefinition(
                    "getname", arity: 2, [.noScript, .loading, .stale], [.connection], group: .connection, since: "2.6.9",
                    complexity: "O(1)", summary: "Returns the name of the connection."),
                CommandDefinition(
                    "getredir", arity: 2, [.noScript, .loading, .stale], [.connection], group: .connection, since: "6.0.0",
                    complexity: "O(1)",
                    summary: "Returns the ID of the client that receives this connection's invalidation messages."),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], [.connection], group: .connection, since: "5.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "id", arity: 2, [.noScript, .loading, .stale], [.connection], group: .connection, since: "5.0.0",
                    complexity: "O(1)", summary: "Returns the connection's client ID."),
                CommandDefinition(
                    "info", arity: 2, [.noScript, .loading, .stale], [.connection], group: .connection, since: "6.2.0",
                    complexity: "O(1)", summary: "Returns the connection's state and statistics.",
                    tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "kill", "(ip:port | (\(filters.joined(separator: " | ")))...)",
                    arity: -3, [.admin, .noScript, .loading, .stale], [.connection], group: .connection, since: "2.4.0",
                    complexity: "O(N) for N connections of each node",
                    summary: "Closes matching connections on all nodes; with ID, ADDR or LADDR, on this node."),
                CommandDefinition(
                    "list", "[\(filters.joined(separator: "] ["))]",
                    arity: -2, [.admin, .noScript, .loading, .stale], [.connection], group: .connection, since: "2.4.0",
                    complexity: "O(N) for N connections of the node", summary: "Lists this node's client connections.",
                    tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "no-evict", "(ON | OFF)",
                    arity: 3, [.admin, .noScript, .loading, .stale], [.connection], group: .connection,
                    since: "7.0.0", complexity: "O(1)", summary: "Sets whether the connection is exempt from client eviction."
                ),
                CommandDefinition(
                    "no-touch", "(ON | OFF)",
                    arity: 3, [.noScript, .loading, .stale], [.connection], group: .connection, since: "7.2.0",
                    complexity: "O(1)", summary: "Sets whether the connection's commands leave the idle time of keys unchanged."),
                CommandDefinition(
                    "pause", "timeout:i [WRITE | ALL]",
                    arity: -3, [.admin, .noScript, .loading, .stale], [.connection], group: .connection, since: "3.0.0",
                    complexity: "O(1)", summary: "Pauses all commands, or only writes, of the clients of all nodes."),
                CommandDefinition(
                    "reply", "(ON | OFF | SKIP)",
                    arity: 3, [.noScript, .loading, .stale], [.connection], group: .connection, since: "3.2.0",
                    complexity: "O(1)", summary: "Turns the connection's replies on or off, or skips the next one."),
                CommandDefinition(
                    "setinfo", "(LIB-NAME libname | LIB-VER libver)",
                    arity: 4, [.noScript, .loading, .stale], [.connection], group: .connection, since: "7.2.0",
                    complexity: "O(1)", summary: "Records the name or version of the client library.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"]),
                CommandDefinition(
                    "setname", "connection-name",
                    arity: 3, [.noScript, .loading, .stale], [.connection], group: .connection, since: "2.6.9",
                    complexity: "O(1)", summary: "Sets the name of the connection.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"]),
                CommandDefinition(
                    "tracking",
                    "(ON | OFF) [REDIRECT client-id:i] [PREFIX prefix++] [BCAST] [OPTIN] [OPTOUT] [NOLOOP] [GROUPS]",
                    arity: -3, [.noScript, .loading, .stale], [.connection], group: .connection, since: "6.0.0",
                    complexity: "O(1); OFF is O(N) for N prefixes",
                    summary: "Turns invalidation messages for client-side caching on or off."),
                CommandDefinition(
                    "trackinginfo", arity: 2, [.noScript, .loading, .stale], [.connection], group: .connection, since: "6.2.0",
                    complexity: "O(1)", summary: "Returns the connection's tracking settings."),
                CommandDefinition(
                    "unblock", "client-id:i [TIMEOUT | ERROR]",
                    arity: -3, [.admin, .noScript, .loading, .stale], [.connection], sharding: .placed(.blockedClient),
                    group: .connection, since: "5.0.0",
                    complexity: "O(1)", summary: "Unblocks a client of this node that is waiting in a blocking command.",
                    body: .write(clientUnblock, reply: .short, work: .argumentsAndReply)),
                CommandDefinition(
                    "unpause", arity: 2, [.admin, .noScript, .loading, .stale], [.connection], group: .connection, since: "6.2.0",
                    complexity: "O(1)", summary: "Resumes the clients paused by CLIENT PAUSE."),
            ]),
        CommandDefinition(
            "auth", "[username] password",
            arity: -2, [.noScript, .loading, .stale, .fast, .noAuth, .allowBusy], [.connection], group: .connection,
            since: "1.0.0", complexity: "O(1)", summary: "Logs in as the given user, or as the user `default`."),
        CommandDefinition(
            "echo", "message",
            arity: 2, [.loading, .stale, .fast], [.connection], group: .connection, since: "1.0.0", complexity: "O(1)",
            summary: "Returns its argument.", kind: .echo),
        CommandDefinition(
            "hello", "[protover:i [AUTH (username password)] [SETNAME clientname]]",
            arity: -1, [.noScript, .loading, .stale, .fast, .noAuth, .allowBusy], [.connection], group: .connection,
            since: "6.0.0", complexity: "O(1)",
            summary: "Selects the protocol version, and optionally authenticates and names the connection."),
        CommandDefinition(
            "ping", "[message]",
            arity: -1, [.fast], [.connection], group: .connection, since: "1.0.0", complexity: "O(1)",
            summary: "Returns PONG, or its argument.", tips: ["request_policy:all_shards", "response_policy:all_succeeded"],
            kind: .ping),
        CommandDefinition(
            "quit", arity: -1, [.noScript, .loading, .stale, .fast, .noAuth, .allowBusy], [.connection], group: .connection,
            since: "1.0.0", complexity: "O(1)", summary: "Closes the connection once earlier replies are sent.",
            deprecation: CommandDeprecation(since: "7.2.0", replacement: "just closing the connection")),
        CommandDefinition(
            "reset", arity: 1, [.noScript, .loading, .stale, .fast, .noAuth, .allowBusy], [.connection], group: .connection,
            since: "6.2.0", complexity: "O(1)", summary: "Restores the connection's initial state."),
        CommandDefinition(
            "select", "index:i",
            arity: 2, [.loading, .stale, .fast], [.connection], group: .connection, since: "1.0.0", complexity: "O(1)",
            summary: "Selects the connection's database.", kind: .select),
    ]

    /// CLIENT UNBLOCK: unblocks a connection of the same node. It goes through the log, because blocked commands are replicated.
    private static func clientUnblock(_ execution: Execution) {
        let arguments = execution.arguments
        if arguments.count > 4 { return execution.wrongArgumentCount() }
        let isError = arguments.count == 4 && arguments[3].equalsIgnoringCase("error")
        if arguments.count == 4 && !isError && !arguments[3].equalsIgnoringCase("timeout") {
            return execution.reply.error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
        }
        guard let number = parseInteger(arguments[2]) else { return execution.notInteger() }
        var client = execution.item.client
        client.connection = UInt64(bitPattern: number)
        let wasBlocked: Bool = execution.unblock(client) {
            if isError { $0.error("UNBLOCKED client unblocked via CLIENT UNBLOCK") } else { $0.nullArray() }
        }
        execution.reply.integer(wasBlocked ? 1 : 0)
    }
}
