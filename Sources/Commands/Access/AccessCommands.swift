import Base
import Database
import RESP

// ACL. The subcommands that read or change users have bodies here; the node answers the others.
enum AccessCommands {
    private static let usual: CommandFlags = [.noScript, .loading, .stale]
    private static let admin = usual.union(.admin)

    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "acl", arity: -2, [], group: .server, since: "6.0.0", complexity: "Depends on the subcommand.",
            summary: "Manages users and their permissions.", version: .third,
            subcommands: [
                CommandDefinition(
                    "cat", "[category]", arity: -2, usual, group: .server, since: "6.0.0", complexity: "O(N) for N commands",
                    summary: "Lists the ACL categories, or the commands in one category."),
                CommandDefinition(
                    "deluser", "username...", arity: -3, admin, sharding: .placed(.setting), group: .server, since: "6.0.0",
                    complexity: "O(N) for N users", summary: "Deletes users and closes their connections, on all nodes.",
                    body: .write(deleteUsers, reply: .short, work: .argumentsAndReply)),
                CommandDefinition(
                    "dryrun", "username command [arg...]", arity: -4, admin, sharding: .placed(.anyShard), group: .server,
                    since: "7.0.0", complexity: "O(N) for N rules",
                    summary: "Checks whether a user has permission to run a command, without running it.", access: .dryRun,
                    body: .read(dryRun, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "genpass", "[bits:i]", arity: -2, usual, group: .server, since: "6.0.0", complexity: "O(1)",
                    summary: "Returns a random password."),
                CommandDefinition(
                    "getuser", "username", arity: 3, admin, sharding: .placed(.anyShard), group: .server, since: "6.0.0",
                    complexity: "O(N) for N rules",
                    summary: "Returns a user's ACL rules.",
                    body: .read(getUser, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .server, since: "6.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help),
                CommandDefinition(
                    "list", arity: 2, admin, sharding: .placed(.anyShard), group: .server, since: "6.0.0",
                    complexity: "O(N) for N users", summary: "Lists all users with their ACL rules.",
                    body: .read(list, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "load", arity: 2, admin, group: .server, since: "6.0.0", complexity: "O(N) for N users",
                    summary: "Replaces the cluster's users with those in this node's ACL file."),
                CommandDefinition(
                    "log", "[count:i | RESET]", arity: -2, admin, group: .server, since: "6.0.0",
                    complexity: "O(N) for N entries",
                    summary: "Lists recent authentication and permission failures on this node."),
                CommandDefinition(
                    "save", arity: 2, admin, group: .server, since: "6.0.0", complexity: "O(N) for N users",
                    summary: "Writes the users to this node's ACL file.",
                    tips: ["request_policy:all_nodes", "response_policy:all_succeeded"], kind: .aclSave),
                CommandDefinition(
                    "setuser", "username [rule...]", arity: -3, admin, sharding: .placed(.setting), group: .server,
                    since: "6.0.0", complexity: "O(N) for N rules",
                    summary: "Creates or modifies a user, on all nodes.", access: .setUser,
                    body: .write(setUser, reply: .short, work: .argumentsAndReply)),
                CommandDefinition(
                    "users", arity: 2, admin, sharding: .placed(.anyShard), group: .server, since: "6.0.0",
                    complexity: "O(N) for N users", summary: "Lists all user names.",
                    body: .read(names, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "whoami", arity: 2, usual, group: .server, since: "6.0.0", complexity: "O(1)",
                    summary: "Returns the name of the connection's user."),
            ])
    ]

    private static func setUser(_ execution: Execution) {
        let arguments = execution.arguments
        let (name, words) = (arguments[2].array, (3..<arguments.count).map { arguments[$0].array })
        let context = Rules.Context(
            table: execution.table, grantsChannels: execution.access.parameters.grantsChannels, version: execution.clusterVersion)
        var rules = execution.access.users[name: name]?.rules ?? UserRules(context)
        do throws(AccessError) {
            try Rules.checkName(name)
            try Rules.checkSize(words)
            for rule in try Rules.grouped(words) {
                do { try rules.apply(rule, context) } catch { throw Rules.failure(error, in: rule) }
            }
            let user = execution.user(name, with: rules)
            try execution.access.users.checkSizeLimits(for: user)
            execution.audit("ACL SETUSER", of: name)
            execution.keep(user)
            execution.reply.ok()
        } catch {
            execution.reply.error(text: "ERR \(error)")
        }
    }

    private static func deleteUsers(_ execution: Execution) {
        let names = (2..<execution.arguments.count).map { execution.arguments[$0].array }
        if names.contains(User.defaultName) { return execution.reply.error("ERR The 'default' user cannot be removed") }
        for name in names where execution.access.users[name: name] != nil { execution.audit("ACL DELUSER", of: name) }
        var count = 0
        for name in names where execution.access.users[name: name] != nil {
            execution.removeUser(name)
            count += 1
        }
        execution.reply.integer(count)
    }

    private static func getUser(_ execution: Execution) {
        let reply = execution.reply
        guard let rules = execution.access.users[name: execution.arguments[2].array]?.rules else { return reply.null() }
        reply.map(6)
        reply.bulk("flags")
        reply.set(rules.flags.count)
        for flag in rules.flags { flag.withView { reply.bulk($0) } }
        reply.bulk("passwords")
        write(rules.passwords, reply)
        write(rules.selectors[0], reply)
        reply.bulk("selectors")
        reply.array(rules.selectors.count - 1)
        for selector in rules.selectors.dropFirst() {
            reply.map(3)
            write(selector, reply)
        }
    }

    private static func list(_ execution: Execution) { write(execution.access.users.all.map(\.line), execution.reply) }

    private static func names(_ execution: Execution) { write(execution.access.users.all.map(\.name), execution.reply) }

    private static func dryRun(_ execution: Execution) {
        let (arguments, reply) = (execution.arguments, execution.reply)
        guard let user = execution.access.users[name: arguments[2].array] else {
            return reply.error(text: "ERR User '\(arguments[2].text)' not found")
        }
        let commandArguments = Arguments()
        commandArguments.take(arguments, from: 3, count: arguments.count - 3)
        switch execution.table.resolve(commandArguments) {
        case .unknownCommand, .unknownSubcommand: reply.error(text: "ERR Command '\(commandArguments[0].text)' not found")
        case .wrongArgumentCount(let command):
            reply.error(text: "ERR wrong number of arguments for '\(command.fullName)' command")
        case .command(let command):
            guard let denial = user.denial(of: command, commandArguments, execution.table) else { return reply.ok() }
            reply.bulk(text: denial.explanation)
        }
    }

    private static func write(_ texts: [[UInt8]], _ reply: ReplyWriter) {
        reply.array(texts.count)
        for text in texts { text.withView { reply.bulk($0) } }
    }

    private static func write(_ selector: Selector, _ reply: ReplyWriter) {
        for (name, rules) in [
            ("commands", selector.commandRules), ("keys", selector.keyRules), ("channels", selector.channelRules),
        ] {
            reply.bulk(text: name)
            Array(rules.joined(separator: [0x20])).withView { reply.bulk($0) }
        }
    }
}
