import Base
import Database
import RESP

/// Passwords stay in the input of the node that they were sent to: the log gets hashes, MONITOR and SLOWLOG nothing.
extension Node {
    /// What is shown in the place of a secret.
    static let redacted = "(redacted)"

    /// Indices of the arguments that are names and passwords of users, in their order. They are shown and kept nowhere.
    func secretArguments(_ index: Int, _ arguments: Arguments) -> [Int] {
        guard mayHoldSecrets[index], case .command(let command) = options.commands.resolve(arguments) else { return [] }
        func behind(_ words: [StaticString], count: Int = 1) -> [Int] {
            (2..<max(2, arguments.count)).filter { place in
                (max(1, place - count)..<place).contains { before in words.contains { arguments[before].equalsIgnoringCase($0) } }
            }
        }
        switch (localCommands[index], command.access) {
        case (.auth, _): return Array(1..<arguments.count)
        case (.hello, _): return behind(["auth"], count: 2)
        case (.migrate, _): return (behind(["auth"]) + behind(["auth2"], count: 2)).ordered()
        case (.configSet, _), (_, .setParameter):
            return behind(["requirepass", AccessParameters.passwordHash, "masterauth", "masteruser"])
        case (_, .setUser): return Array(2..<arguments.count)
        case (_, .once), (_, .dryRun): return wrapsSecrets(command, arguments) ? Array(3..<arguments.count) : []
        default: return []
        }
    }

    /// Whether the command within KV.ONCE or ACL DRYRUN is of those with passwords, whether or not its words fit.
    private func wrapsSecrets(_ command: Command, _ arguments: Arguments) -> Bool {
        let first = command.access == .once ? 2 : 3
        guard let outer = options.commands.find(arguments[first]), first + 1 < arguments.count else { return false }
        let inner = options.commands.find(arguments[first + 1], in: outer) ?? outer
        return mayHoldSecrets[inner.index] && inner.access != .setParameter && (inner.access != .once || command.access == .once)
    }

    /// Sees to it that the command in `arguments` brings no password into the log. Nil where it goes its usual way.
    func concealPasswords(_ connection: ClientConnection, _ command: Command) -> Taken? {
        if !mayHoldSecrets[command.index] { return nil }
        switch command.access {
        case .setUser:
            do {
                arguments.replace(with: try Rules.concealed((0..<arguments.count).map { arguments[$0].array }, table: table))
                return nil
            } catch {
                return refuse(connection, command, "ERR \(error)")
            }
        case .once:
            if !wrapsSecrets(command, arguments) { return nil }
            return refuse(
                connection, command,
                "ERR KV.ONCE is for commands on data, and for none that may hold a password; nothing was executed")
        case .setParameter:
            if !(1..<arguments.count).contains(where: { arguments[$0].equalsIgnoringCase("requirepass") }) { return nil }
            return refuse(connection, command, "ERR 'requirepass' is set with CONFIG SET")
        case .dryRun where connection.transaction == nil:
            // A read beside writes goes through the log. So this one stands alone.
            if !wrapsSecrets(command, arguments) { return nil }
            if !connection.isIdle { return .mustWait }
            connection.awaitsOutcome = true
            return nil
        default: return nil
        }
    }

    /// Whether the command in `arguments`, as it would be queued, has a password. All words of a transaction go into the log.
    func queuesPassword() -> Bool {
        guard case .command(let command) = table.resolve(arguments), command.scope != .write else { return false }
        return !secretArguments(command.index, arguments).isEmpty
    }

    /// For each `Command.index` of `table`: whether the command may have a password among its words, ends a login, or writes the users out.
    static func secretHolders(_ table: CommandTable) -> [Bool] {
        var map = [Bool](repeating: false, count: table.indexCount)
        for command in table.commands.flatMap({ [$0] + $0.subcommands }) {
            map[command.index] =
                command.flags.contains(.noAuth) || command.fullName == "acl|save" || command.fullName == "config|set"
                || [CommandAccess.migrate, .once, .setParameter, .setUser, .dryRun].contains(command.access)
        }
        return map
    }
}
