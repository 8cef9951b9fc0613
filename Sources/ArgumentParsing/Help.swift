/// Generates help texts in the layout of swift-argument-parser.
enum Help {
    static let width = 80
    static let column = 26

    /// The full command name, such as "kvctl cluster up".
    static func title<Action>(_ path: [ToolCommand<Action>]) -> String { path.map { $0.name }.joined(separator: " ") }

    /// The options and flags that the last command of `path` uses, grouped by the declaring command, outermost first.
    static func named<Action>(_ path: [ToolCommand<Action>]) -> [[DeclarationDescription]] {
        let unusedOptions = Set(path[path.count - 1].unusedOptions.map(\.name))
        return path.enumerated().map { depth, command in
            command.declarations.filter { $0.isNamed && (depth == path.count - 1 || !unusedOptions.contains($0.name)) }
        }
    }

    /// The usage line, such as "kvctl cluster up [--nodes <nodes>] <name>".
    static func usage<Action>(_ path: [ToolCommand<Action>]) -> String {
        let command = path[path.count - 1]
        var parts = [title(path)]
        let named = named(path).flatMap { $0 }
        let optional = named.filter { !$0.isRequired }
        // Abbreviate a long list.
        if optional.count > 4 {
            parts.append("[<options>]")
        } else {
            parts += optional.map { "[\($0.title)]" }
        }
        parts += named.filter { $0.isRequired }.map { $0.title }
        if !command.subcommands.isEmpty { parts.append("<subcommand>") }
        for argument in command.declarations where !argument.isNamed {
            parts.append(argument.isRequired ? argument.title : "[\(argument.title)]")
        }
        return parts.joined(separator: " ")
    }

    /// The `--help` text for the last command of `path`.
    static func text<Action>(_ path: [ToolCommand<Action>]) -> String {
        let command = path[path.count - 1]
        var text = wrap("OVERVIEW: " + command.abstract, indent: 0) + "\n"
        if !command.discussion.isEmpty {
            text += "\n"
            for line in command.discussion.split(separator: "\n", omittingEmptySubsequences: false) {
                text += (line.hasPrefix(" ") ? String(line) : wrap(String(line), indent: 0)) + "\n"
            }
        }
        text += "\n" + wrap("USAGE: " + usage(path), indent: 7) + "\n"
        let positionals = command.declarations.filter { !$0.isNamed }
        text += section("ARGUMENTS", positionals.map(row))
        text += section("OPTIONS", named(path).reversed().joined().map(row) + builtIn(path))
        let subcommands = command.subcommands
        text += section("SUBCOMMANDS", subcommands.map { ($0.name, $0.abstract) })
        if !subcommands.isEmpty {
            let first = path[0].name
            let middle = path.dropFirst().map { $0.name + " " }.joined()
            text += "\n  See '\(first) help \(middle)<subcommand>' for detailed help.\n"
        }
        return text
    }

    /// The syntax and description of a declaration.
    static func row(_ declared: DeclarationDescription) -> (String, String) {
        ((declared.short.map { "-\($0), " } ?? "") + declared.title, help(declared))
    }

    /// The rows for the built-in options.
    static func builtIn<Action>(_ path: [ToolCommand<Action>]) -> [(String, String)] {
        var rows: [(String, String)] = []
        if let installation = path[path.count - 1].installation { rows.append(("--generate <kind>", installation.help)) }
        if path[0].version != nil { rows.append(("--version", "Show the version.")) }
        return rows + [("-h, --help", "Show help information.")]
    }

    private static func help(_ declared: DeclarationDescription) -> String {
        declared.defaultText.map { $0.isEmpty ? declared.help : "\(declared.help) (default: \($0))" } ?? declared.help
    }

    private static func section(_ title: String, _ rows: [(String, String)]) -> String {
        if rows.isEmpty { return "" }
        var text = "\n\(title):\n"
        for (left, right) in rows {
            let start = "  " + left
            if start.count + 2 > column {
                text += start + "\n" + String(repeating: " ", count: column) + wrap(right, indent: column) + "\n"
            } else {
                text += start + String(repeating: " ", count: column - start.count) + wrap(right, indent: column) + "\n"
            }
        }
        return text
    }

    /// Wraps text that starts at column `indent`. Every line but the first is indented.
    static func wrap(_ text: String, indent: Int) -> String {
        var lines: [String] = []
        var line = ""
        for word in text.split(separator: " ") {
            if !line.isEmpty && line.count + 1 + word.count > width - indent {
                lines.append(line)
                line = ""
            }
            line += (line.isEmpty ? "" : " ") + word
        }
        lines.append(line)
        return lines.joined(separator: "\n" + String(repeating: " ", count: indent))
    }
}
