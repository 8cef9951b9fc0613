/// Generates a Markdown reference for a tool and all its commands. The tool is a second-level heading, so one page can hold
/// several tools.
enum MarkdownReference {
    static func text<Action>(_ tool: ToolCommand<Action>, _ installation: Installation) -> String {
        var blocks: [String] = ["## \(tool.name)"] + description(of: [tool], builtIn: Help.builtIn([tool]))
        if installation.configuration != nil {
            blocks += ["### \(tool.name) configuration file", escaped(ConfigurationFile.syntax)]
        }
        if let environment = installation.environment { blocks += ["### \(tool.name) environment", escaped(environment.syntax)] }
        blocks += commands(below: [tool])
        return blocks.joined(separator: "\n\n") + "\n"
    }

    private static func commands<Action>(below path: [ToolCommand<Action>]) -> [String] {
        var blocks: [String] = []
        for command in path[path.count - 1].subcommands {
            let commandPath: [ToolCommand<Action>] = path + [command]
            if command.action != nil { blocks += ["### " + Help.title(commandPath)] + description(of: commandPath) }
            blocks += commands(below: commandPath)
        }
        return blocks
    }

    /// The abstract, usage line, discussion and option table of the last command of `path`.
    private static func description<Action>(of path: [ToolCommand<Action>], builtIn: [(String, String)] = []) -> [String] {
        let command: ToolCommand<Action> = path[path.count - 1]
        var blocks: [String] = [escaped(command.abstract), "```\n\(Help.usage(path))\n```"] + paragraphs(command.discussion)
        // Command groups have no section of their own, so their options are listed with each of their commands.
        let declarations: [DeclarationDescription] = (path.count == 1 ? path[...] : path.dropFirst()).flatMap(\.declarations)
        let rows: [String] = declarations.map(row) + builtIn.map { "| `\($0.0)` | | \(escaped($0.1)) |" }
        if !rows.isEmpty {
            blocks.append((["| Option | Default | Description |", "|---|---|---|"] + rows).joined(separator: "\n"))
        }
        let rejected: [String] = command.unusedOptions.filter { $0.reason != nil }.map { "`--\($0.name)`" }
        if !rejected.isEmpty { blocks.append("Does not take \(rejected.joined(separator: ", ")).") }
        return blocks
    }

    private static func row(_ declared: DeclarationDescription) -> String {
        func code(_ text: String) -> String {
            text.isEmpty ? "" : "`" + text.map { $0 == "|" ? "\\|" : String($0) }.joined() + "`"
        }
        let fallback: String = declared.isRequired ? "required" : code(declared.defaultText ?? "")
        let choices: String = declared.choices.isEmpty ? "" : " Values: \(declared.choices.map(code).joined(separator: ", "))."
        return "| \(code(Help.row(declared).0)) | \(fallback) | \(escaped(declared.help))\(choices) |"
    }

    /// Blank lines separate paragraphs. An indented paragraph stays indented, which makes it a code block.
    private static func paragraphs(_ text: String) -> [String] {
        text.split(separator: "\n", omittingEmptySubsequences: false).split(whereSeparator: \.isEmpty).map { lines in
            let paragraph: String = lines.joined(separator: "\n")
            return lines.allSatisfy { $0.hasPrefix("    ") } ? paragraph : escaped(paragraph)
        }
    }

    private static func escaped(_ text: String) -> String {
        text.map { "\\*<[|".contains($0) ? "\\\($0)" : String($0) }.joined()
    }
}
