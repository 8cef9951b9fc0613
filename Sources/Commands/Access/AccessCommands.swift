import Base
import Database
import RESP

// The subcommands of ACL that change or read the users. The others are the node's.
extension AccessCommands {
    static func setUser(_ execution: Execution) {
        let arguments = execution.arguments
        let (name, words) = (arguments[2].array, (3..<arguments.count).map { arguments[$0].array })
        let context = Rules.Context(table: execution.table, grantsChannels: execution.access.parameters.grantsChannels)
        var rules = execution.access.users[name: name]?.rules ?? UserRules(context)
        do throws(AccessError) {
            try Rules.checkName(name)
            try Rules.checkSize(words)
            for rule in try Rules.grouped(words) {
                do { try rules.apply(rule, context) } catch { throw Rules.failure(error, in: rule) }
            }
            let user = execution.user(name, with: rules)
            try execution.access.users.checkRoom(for: user)
            execution.keep(user)
            execution.reply.ok()
        } catch {
            execution.reply.error(text: "ERR \(error)")
        }
    }

    static func deleteUsers(_ execution: Execution) {
        let names = (2..<execution.arguments.count).map { execution.arguments[$0].array }
        if names.contains(User.defaultName) { return execution.reply.error("ERR The 'default' user cannot be removed") }
        var count = 0
        for name in names where execution.access.users[name: name] != nil {
            execution.removeUser(name)
            count += 1
        }
        execution.reply.integer(count)
    }

    static func getUser(_ execution: Execution) {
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

    static func list(_ execution: Execution) { write(execution.access.users.all.map(\.line), execution.reply) }

    static func names(_ execution: Execution) { write(execution.access.users.all.map(\.name), execution.reply) }

    static func dryRun(_ execution: Execution) {
        let (arguments, reply) = (execution.arguments, execution.reply)
        guard let user = execution.access.users[name: arguments[2].array] else {
            return reply.error(text: "ERR User '\(arguments[2].text)' not found")
        }
        let words = Arguments()
        words.take(arguments, from: 3, count: arguments.count - 3)
        switch execution.table.resolve(words) {
        case .unknownCommand, .unknownSubcommand: reply.error(text: "ERR Command '\(words[0].text)' not found")
        case .wrongArgumentCount(let command):
            reply.error(text: "ERR wrong number of arguments for '\(command.fullName)' command")
        case .command(let command):
            guard let denial = user.denial(of: command, words, execution.table) else { return reply.ok() }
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
