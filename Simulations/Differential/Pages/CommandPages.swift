import Database

/// docs/reference/commands.md and a page for each family under docs/reference/commands, generated from the command table, the known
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
            "Coracle supports the commands below. Replies match Redis 7.2 byte for byte, except as listed in",
            "[Differences from Redis](differences.md). These pages are generated from the command table.",
            "", "| Family | Commands |", "|---|---|",
        ]
        for (family, commands) in families {
            let names = commands.map { "`\(CommandPages.name(of: $0))`" }.joined(separator: " ")
            lines.append("| [\(family.title)](commands/\(family.file)) | \(names) |")
        }
        lines += [
            "", "## Unsupported commands", "",
            "These commands of Redis 8.8 and Valkey 9.1 return `ERR unknown command` or `ERR unknown subcommand`, and the options a syntax error.",
            "A few others, such as MIGRATE and REPLICAOF, appear above but are marked as not supported on their pages. The commands of",
            "the modules for time series, cuckoo filters and other sketches are missing too.", "",
            "| Topic | Commands | Reason |", "|---|---|---|",
        ]
        for absent in AbsentCommands.all {
            let names =
                absent.names.map { "`" + words(of: $0) + "`" }
                + absent.options.map { "`\(words(of: $0.command)) ... \($0.keyword)`" }
            lines.append("| \(absent.topic) | \(names.joined(separator: ", ")) | \(absent.reason) |")
        }
        return lines.joined(separator: "\n") + "\n"
    }

    private static func page(_ family: CommandFamily, _ commands: [Command]) -> String {
        var lines = ["# \(family.title)", ""]
        if !family.example.isEmpty { lines += ["```", family.example, "```", ""] }
        lines += [
            "- *Type*: a `write` goes through the Raft log. A `read` is linearizable by default. A `local` command is handled by the node",
            "  that the client is connected to, called \"this node\" below.",
            "- *Since*: the \(family.group == .coracle ? "" : "Redis ")version that introduced the command.",
            "- *Arity*: the number of arguments, including the command's name. A negative arity is a minimum.", "",
            "| Command | Description | Type | Complexity | Since | Arity | Differences from Redis |",
            "|---|---|---|---|---|---|---|",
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
        let types: [String] =
            switch command.scope {
            case .write: ["write"] + (without.isEmpty ? [] : ["or read without " + without.joined(separator: " and ")])
            case .read: ["read"]
            case .local: command.isContainer ? [] : ["local"]
            }
        let differences = KnownDifference.all.filter { !$0.isOfVersions && $0.commands.contains(command.fullName) }
            .map { "[\($0.name)](../differences.md#edge-cases-in-replies)" }.joined(separator: ", ")
        let definition = command.definition
        let syntax = ArgumentSyntax.text(command.syntax)
        let cells = [
            "`\(name(of: command))`" + (syntax.isEmpty ? "" : " `" + escaped(syntax) + "`"), escaped(definition.summary),
            types.joined(separator: ", "), escaped(definition.complexity), definition.since, "\(command.arity)", differences,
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
