/// Generates one man(7) page for a tool and all its commands.
enum ManualPage {
    static func text<Action>(_ tool: ToolCommand<Action>, _ installation: Installation) -> String {
        let release = (tool.version ?? "").split(separator: " ").prefix(2).joined(separator: " ")
        var lines = [".TH \(tool.name.uppercased()) 1 \"\" \"\(release)\"", ".nh", ".ad l"]
        lines += [".SH NAME", escaped("\(tool.name) - \(tool.abstract)"), ".SH SYNOPSIS", escaped(Help.usage([tool]))]
        lines += [".SH DESCRIPTION"] + paragraphs(tool.discussion)
        lines += [".SH OPTIONS"] + items(tool.declarations.map(Help.row) + Help.builtIn([tool]))
        if installation.configuration != nil { lines += [".SH CONFIGURATION FILE", escaped(ConfigurationFile.syntax)] }
        if let environment = installation.environment { lines += [".SH ENVIRONMENT", escaped(environment.syntax)] }
        if !tool.subcommands.isEmpty { lines += [".SH COMMANDS"] + commands(below: [tool]) }
        for section in installation.manualSections { lines += [".SH \(section.title)"] + paragraphs(section.text) }
        return lines.joined(separator: "\n") + "\n"
    }

    private static func commands<Action>(below path: [ToolCommand<Action>]) -> [String] {
        var lines: [String] = []
        for command in path[path.count - 1].subcommands {
            let refused = command.unusedOptions.filter { $0.reason != nil }.map { "--" + $0.name }.joined(separator: ", ")
            let texts = [command.abstract, command.discussion, refused.isEmpty ? "" : "Does not take \(refused)."]
            lines.append(".SS " + escaped(Help.usage(path + [command])))
            lines += paragraphs(texts.joined(separator: "\n\n")) + items(command.declarations.map(Help.row))
            lines += commands(below: path + [command])
        }
        return lines
    }

    private static func items(_ rows: [(String, String)]) -> [String] {
        rows.flatMap { [".TP", "\\fB\(escaped($0.0))\\fR", escaped($0.1)] }
    }

    /// Blank lines separate paragraphs. Indented lines are not reflowed.
    private static func paragraphs(_ text: String) -> [String] {
        var lines: [String] = []
        for paragraph in text.split(separator: "\n", omittingEmptySubsequences: false).split(whereSeparator: \.isEmpty) {
            if !lines.isEmpty { lines.append(".PP") }
            let body = paragraph.map { escaped(String($0)) }
            lines += paragraph.allSatisfy { $0.hasPrefix(" ") } ? [".nf"] + body + [".fi"] : body
        }
        return lines
    }

    private static func escaped(_ text: String) -> String {
        var result = text.hasPrefix(".") ? "\\&" : ""
        for character in text {
            switch character {
            case "\\": result += "\\e"
            case "-": result += "\\-"
            case "'": result += "\\(aq"
            case "\"": result += "\\(dq"
            default: result.append(character)
            }
        }
        return result
    }
}
