import Database

/// docs/reference/commands.md and a page for each family under docs/reference/commands, made from the command table, the known
/// differences and the examples of `CommandFamily`.
package struct CommandPages {
    /// A page and its text.
    package struct Page: Sendable {
        /// Relative to docs/reference.
        package let path: String
        package let text: String
    }

    /// The index page, then one page per family.
    package let pages: [Page]

    /// Writes the pages for a table.
    package init(_ table: CommandTable) {
        var families: [(family: CommandFamily, commands: [Command])] = []
        for family in CommandFamily.all {
            let commands = table.commands.filter { $0.definition.group == family.group }.sorted { $0.name < $1.name }
            if !commands.isEmpty { families.append((family, commands)) }
        }
        pages =
            [Page(path: "commands.md", text: CommandPages.index(families))]
            + families.map { Page(path: "commands/\($0.family.file)", text: CommandPages.page($0.family, $0.commands)) }
    }

    private static func index(_ families: [(family: CommandFamily, commands: [Command])]) -> String {
        var lines = [
            "# Commands", "",
            "Every command of this build. Replies are Redis 7.2's, byte for byte, except where a page names a row of",
            "[differences.md](differences.md). These pages are made from the command table; a test keeps them current and runs their examples.",
            "", "| Family | Commands |", "|---|---|",
        ]
        for (family, commands) in families {
            let names = commands.map { "`\(CommandPages.name(of: $0))`" }.joined(separator: " ")
            lines.append("| [\(family.title)](commands/\(family.file)) | \(names) |")
        }
        lines += [
            "", "## Not here", "",
            "What Redis 7.2 has beyond these is answered with `ERR unknown command` or `ERR unknown subcommand`, as Redis answers words that it",
            "does not know. A command stands for all its subcommands.", "", "| About | Commands | Why |", "|---|---|---|",
        ]
        for absent in AbsentCommands.all {
            let names = absent.names.map { "`" + words(of: $0) + "`" }
            lines.append("| \(absent.topic) | \(names.joined(separator: ", ")) | \(absent.reason) |")
        }
        return lines.joined(separator: "\n") + "\n"
    }

    private static func page(_ family: CommandFamily, _ commands: [Command]) -> String {
        var lines = ["# \(family.title)", ""]
        if !family.example.isEmpty { lines += ["```", family.example, "```", ""] }
        lines += [
            "*Where*: a `write` goes through the log, a `read` is linearizable on every node, `local` is answered by the node that has the",
            "connection. *Since* is the version that brought the command. *Arity* counts the command's own words; a negative one is the",
            "least number.", "",
            "| Command | What it does | Where | Complexity | Since | Arity | Differs |", "|---|---|---|---|---|---|---|",
        ]
        for command in commands {
            lines.append(row(command))
            lines += command.subcommands.sorted { $0.name < $1.name }.map(row)
        }
        if !family.notes.isEmpty { lines += [""] + family.notes }
        lines += ["", "[All commands](../commands.md)"]
        return lines.joined(separator: "\n") + "\n"
    }

    private static func row(_ command: Command) -> String {
        let without = command.definition.readsWithout.map { "\($0)".uppercased() }
        let places: [String] =
            switch command.scope {
            case .write: ["write"] + (without.isEmpty ? [] : ["read without " + without.joined(separator: " and ")])
            case .read: ["read"]
            case .local: command.isContainer ? [] : ["local"]
            }
        let differences = KnownDifference.all.filter { !$0.isOfVersions && $0.commands.contains(command.fullName) }
            .map { "[\($0.name)](../differences.md)" }.joined(separator: ", ")
        let definition = command.definition
        let syntax = ArgumentSyntax.text(command.syntax)
        let cells = [
            "`\(name(of: command))`" + (syntax.isEmpty ? "" : " `" + escaped(syntax) + "`"), escaped(definition.summary),
            places.joined(separator: ", "), escaped(definition.complexity), definition.since, "\(command.arity)", differences,
        ]
        return "| " + cells.joined(separator: " | ") + " |"
    }

    /// The name as a user types it, such as "OBJECT ENCODING".
    package static func name(of command: Command) -> String { words(of: command.fullName) }

    private static func words(of name: String) -> String {
        name.split(separator: "|").joined(separator: " ").uppercased()
    }

    private static func escaped(_ text: String) -> String {
        text.split(separator: "|", omittingEmptySubsequences: false).joined(separator: "\\|")
    }
}
