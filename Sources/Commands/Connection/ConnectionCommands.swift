import Base
import Database
import RESP

// Connection commands. The node that has the connection answers all of them except CLIENT UNBLOCK.
enum ConnectionCommands {
    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "client", arity: -2, [], group: .connection, since: "2.4.0", complexity: "Depends on the subcommand.",
            summary: "Commands about client connections.", kind: .client,
            subcommands: [
                CommandDefinition(
                    "caching", "(YES | NO)",
                    arity: 3, [.noScript, .loading, .stale], [.connection], group: .connection, since: "6.0.0",
                    complexity: "O(1)", summary: "Says whether the keys that the next command reads are tracked."),
                CommandDefinition(
                    "getname", arity: 2, [.noScript, .loading, .stale], [.connection], group: .connection, since: "2.6.9",
                    complexity: "O(1)", summary: "Returns the name of the connection."),
                CommandDefinition(
                    "getredir", arity: 2, [.noScript, .loading, .stale], [.connection], group: .connection, since: "6.0.0",
                    complexity: "O(1)", summary: "Returns the connection that invalidation messages are redirected to."),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], [.connection], group: .connection, since: "5.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "id", arity: 2, [.noScript, .loading, .stale], [.connection], group: .connection, since: "5.0.0",
                    complexity: "O(1)", summary: "Returns the number of the connection."),
                CommandDefinition(
                    "info", arity: 2, [.noScript, .loading, .stale], [.connection], group: .connection, since: "6.2.0",
                    complexity: "O(1)", summary: "Returns facts about the connection.", tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "kill", "(ip:port | (filter value)...)",
                    arity: -3, [.admin, .noScript, .loading, .stale], [.connection], group: .connection, since: "2.4.0",
                    complexity: "O(N) for N connections of the node", summary: "Closes connections."),
                CommandDefinition(
                    "list", "[TYPE type] [ID client-id:i...]",
                    arity: -2, [.admin, .noScript, .loading, .stale], [.connection], group: .connection, since: "2.4.0",
                    complexity: "O(N) for N connections of the node", summary: "Lists the connections of the answering node.",
                    tips: ["nondeterministic_output"]),
                CommandDefinition(
                    "no-evict", "(ON | OFF)",
                    arity: 3, [.admin, .noScript, .loading, .stale], [.connection], group: .connection,
                    since: "7.0.0", complexity: "O(1)", summary: "Says whether the connection may be closed when memory is short."
                ),
                CommandDefinition(
                    "no-touch", "(ON | OFF)",
                    arity: 3, [.noScript, .loading, .stale], [.connection], group: .connection, since: "7.2.0",
                    complexity: "O(1)", summary: "Says whether reads of the connection count as use of a key."),
                CommandDefinition(
                    "pause", "timeout:i [WRITE | ALL]",
                    arity: -3, [.admin, .noScript, .loading, .stale], [.connection], group: .connection, since: "3.0.0",
                    complexity: "O(1)", summary: "Holds the commands of the clients of the answering node."),
                CommandDefinition(
                    "reply", "(ON | OFF | SKIP)",
                    arity: 3, [.noScript, .loading, .stale], [.connection], group: .connection, since: "3.2.0",
                    complexity: "O(1)", summary: "Turns replies to the connection off and on."),
                CommandDefinition(
                    "setinfo", "(LIB-NAME libname | LIB-VER libver)",
                    arity: 4, [.noScript, .loading, .stale], [.connection], group: .connection, since: "7.2.0",
                    complexity: "O(1)", summary: "Tells the name and version of the client library."),
                CommandDefinition(
                    "setname", "connection-name",
                    arity: 3, [.noScript, .loading, .stale], [.connection], group: .connection, since: "2.6.9",
                    complexity: "O(1)", summary: "Names the connection."),
                CommandDefinition(
                    "tracking",
                    "(ON | OFF) [REDIRECT client-id:i] [PREFIX prefix++] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
                    arity: -3, [.noScript, .loading, .stale], [.connection], group: .connection, since: "6.0.0",
                    complexity: "O(1), with OFF O(N) for N prefixes",
                    summary: "Tells the connection when keys change that it has read, so that it can keep them."),
                CommandDefinition(
                    "trackinginfo", arity: 2, [.noScript, .loading, .stale], [.connection], group: .connection, since: "6.2.0",
                    complexity: "O(1)", summary: "Returns whether keys are tracked for the connection."),
                CommandDefinition(
                    "unblock", "client-id:i [TIMEOUT | ERROR]",
                    arity: -3, [.admin, .noScript, .loading, .stale], [.connection], group: .connection,
                    since: "5.0.0",
                    complexity: "O(1)", summary: "Ends the wait of a blocked connection of the answering node.",
                    body: .write(clientUnblock, reply: .short, work: .argumentsAndReply)),
                CommandDefinition(
                    "unpause", arity: 2, [.admin, .noScript, .loading, .stale], [.connection], group: .connection, since: "6.2.0",
                    complexity: "O(1)", summary: "Ends CLIENT PAUSE."),
            ]),
        CommandDefinition(
            "auth", "[username] password",
            arity: -2, [.noScript, .loading, .stale, .fast, .noAuth, .allowBusy], [.connection], group: .connection,
            since: "1.0.0", complexity: "O(1)", summary: "Logs the connection in as a user; without a name as default."),
        CommandDefinition(
            "echo", "message",
            arity: 2, [.loading, .stale, .fast], [.connection], group: .connection, since: "1.0.0", complexity: "O(1)",
            summary: "Returns its argument.", kind: .echo),
        CommandDefinition(
            "hello", "[protover:i [AUTH (username password)] [SETNAME clientname]]",
            arity: -1, [.noScript, .loading, .stale, .fast, .noAuth, .allowBusy], [.connection], group: .connection,
            since: "6.0.0", complexity: "O(1)",
            summary: "Shakes hands: chooses the protocol version, authenticates, names the connection."),
        CommandDefinition(
            "ping", "[message]",
            arity: -1, [.fast], [.connection], group: .connection, since: "1.0.0", complexity: "O(1)",
            summary: "Answers PONG, or its argument.", tips: ["request_policy:all_shards", "response_policy:all_succeeded"],
            kind: .ping),
        CommandDefinition(
            "quit", arity: -1, [.noScript, .loading, .stale, .fast, .noAuth, .allowBusy], [.connection], group: .connection,
            since: "1.0.0", complexity: "O(1)", summary: "Closes the connection after the replies before it.",
            deprecation: CommandDeprecation(since: "7.2.0", replacement: "just closing the connection")),
        CommandDefinition(
            "reset", arity: 1, [.noScript, .loading, .stale, .fast, .noAuth, .allowBusy], [.connection], group: .connection,
            since: "6.2.0", complexity: "O(1)", summary: "Takes the connection back to how it began."),
        CommandDefinition(
            "select", "index:i",
            arity: 2, [.loading, .stale, .fast], [.connection], group: .connection, since: "1.0.0", complexity: "O(1)",
            summary: "Chooses the database of the connection.", kind: .select),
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
        guard let waiter = execution.waiters.waiter(of: client) else { return execution.reply.integer(0) }
        execution.giveUp(waiter) {
            if isError { $0.error("UNBLOCKED client unblocked via CLIENT UNBLOCK") } else { $0.nullArray() }
        }
        execution.observersChanged()
        execution.reply.integer(1)
    }
}
