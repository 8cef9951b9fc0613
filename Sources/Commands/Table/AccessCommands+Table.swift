import Database

// The data of ACL; its bodies are in Access.
enum AccessCommands {
    private static let usual: CommandFlags = [.noScript, .loading, .stale]
    private static let admin = usual.union(.admin)

    static let definitions = [
        CommandDefinition(
            "acl", arity: -2, [], group: .server, since: "6.0.0", complexity: "Depends on the subcommand.",
            summary: "Commands about users and their rights.", subcommands: subcommands, version: .third)
    ]

    private static let subcommands: [CommandDefinition] = [
        CommandDefinition(
            "cat", "[category]", arity: -2, usual, group: .server, since: "6.0.0", complexity: "O(N) for N commands",
            summary: "Lists the categories, or the commands of one."),
        CommandDefinition(
            "deluser", "username...", arity: -3, admin, group: .server, since: "6.0.0", complexity: "O(N) for N users",
            summary: "Deletes users and closes their connections, on all nodes.", scope: .write, body: deleteUsers),
        CommandDefinition(
            "dryrun", "username command [arg...]", arity: -4, admin, group: .server, since: "7.0.0",
            complexity: "O(N) for N rules",
            summary: "Says whether a user may run a command, without running it.", body: dryRun),
        CommandDefinition(
            "genpass", "[bits:i]", arity: -2, usual, group: .server, since: "6.0.0", complexity: "O(1)",
            summary: "Returns a random password."),
        CommandDefinition(
            "getuser", "username", arity: 3, admin, group: .server, since: "6.0.0", complexity: "O(N) for N rules",
            summary: "Returns the rules of a user.", body: getUser),
        CommandDefinition(
            "help", arity: 2, [.loading, .stale], group: .server, since: "6.0.0", complexity: "O(1)",
            summary: "Lists the subcommands."),
        CommandDefinition(
            "list", arity: 2, admin, group: .server, since: "6.0.0", complexity: "O(N) for N users",
            summary: "Lists the users with their rules.", body: list),
        CommandDefinition(
            "load", arity: 2, admin, group: .server, since: "6.0.0", complexity: "O(N) for N users",
            summary: "Replaces the users of the cluster with those in the answering node's file."),
        CommandDefinition(
            "log", "[count:i | RESET]", arity: -2, admin, group: .server, since: "6.0.0", complexity: "O(N) for N entries",
            summary: "Lists what the answering node's clients were refused lately."),
        CommandDefinition(
            "save", arity: 2, admin, group: .server, since: "6.0.0", complexity: "O(N) for N users",
            summary: "Writes the users to the answering node's file."),
        CommandDefinition(
            "setuser", "username [rule...]", arity: -3, admin, group: .server, since: "6.0.0", complexity: "O(N) for N rules",
            summary: "Makes or changes a user, on all nodes.", scope: .write, body: setUser),
        CommandDefinition(
            "users", arity: 2, admin, group: .server, since: "6.0.0", complexity: "O(N) for N users",
            summary: "Lists the names of the users.", body: names),
        CommandDefinition(
            "whoami", arity: 2, usual, group: .server, since: "6.0.0", complexity: "O(1)",
            summary: "Returns the name of the connection's user."),
    ]
}
