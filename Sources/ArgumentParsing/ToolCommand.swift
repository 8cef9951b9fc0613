/// The result of parsing a command line.
package enum Invocation<Action: Sendable>: Sendable {
    /// Run this action.
    case run(Action, Values)
    /// `--help` or `--version`: print this to standard output, exit with 0.
    case message(String)
    /// Print `text` to standard error, exit with 64.
    case failure(UsageError)
}

/// An invalid command line or configuration file.
package struct UsageError: Error, Equatable, Sendable {
    /// The error message: one line per error, without a full stop.
    package var message: String
    /// The command's usage line; empty if the error is in the configuration file or the environment.
    package var usage: String
    /// The command as it was called: "kvctl cluster up".
    package var command: String

    /// The complete error output.
    package var text: String {
        (usage.isEmpty ? message.split(separator: "\n").map { "Error: \($0)\n" }.joined() : "Error: \(message)\n")
            + (usage.isEmpty ? "" : "Usage: \(usage)\n") + "  See '\(command) --help' for more information.\n"
    }
}

/// A tool or one of its subcommands. `Action` is what `parse` returns for the selected command, usually a closure or an enum
/// case.
package struct ToolCommand<Action: Sendable>: Sendable {
    package var name: String
    package var abstract: String
    package var discussion: String
    /// The output of `--version`. Only the outermost command's value is used.
    package var version: String?
    var declarations: [DeclarationDescription]
    /// Inherited options that this command rejects or ignores.
    var unusedOptions: [UnusedOption]
    var subcommands: [ToolCommand]
    /// The command's action. Nil for a command that only groups subcommands.
    var action: Action?
    /// The fallback for a word that is not a subcommand. That word and all following ones become the `RestOfLine`.
    var otherwise: (rest: String, action: Action)?
    var installation: Installation?

    /// A command with an action.
    ///
    /// - Parameters:
    ///   - name: one word.
    ///   - abstract: one sentence.
    ///   - discussion: details for the command's own help. Paragraphs are kept, and indented lines are not wrapped.
    ///   - version: for `--version`.
    ///   - declares: options, flags and arguments, in help order. Positional arguments are filled in this order.
    ///   - unusedOptions: inherited options that the command rejects or ignores.
    ///   - action: returned by `parse` when this command is selected.
    package init(
        _ name: String, abstract: String, discussion: String = "", version: String? = nil,
        declares: [any Declaration] = [], unusedOptions: [UnusedOption] = [], action: Action
    ) {
        self.init(name, abstract, discussion, version, declares, unusedOptions, [], action, nil)
    }

    /// A command that groups subcommands. They inherit its options, except those they list in `unusedOptions`.
    ///
    /// - Parameters:
    ///   - otherwise: receives the rest of the line if its first word is not a subcommand.
    package init(
        _ name: String, abstract: String, discussion: String = "", version: String? = nil,
        declares: [any Declaration] = [], subcommands: [ToolCommand],
        otherwise: (rest: RestOfLine, action: Action)? = nil
    ) {
        self.init(name, abstract, discussion, version, declares, [], subcommands, nil, otherwise)
    }

    private init(
        _ name: String, _ abstract: String, _ discussion: String, _ version: String?, _ declares: [any Declaration],
        _ unusedOptions: [UnusedOption], _ subcommands: [ToolCommand], _ action: Action?,
        _ otherwise: (rest: RestOfLine, action: Action)?
    ) {
        self.name = name
        self.abstract = abstract
        self.discussion = discussion
        self.version = version
        declarations = declares.map { $0.description }
        self.unusedOptions = unusedOptions
        self.subcommands = subcommands
        self.action = action
        self.otherwise = otherwise.map { ($0.rest.description.name, $0.action) }
    }

    /// The path of every command with an action, in help order: ["cluster", "up"].
    package var actions: [[String]] {
        (action == nil ? [] : [[]]) + subcommands.flatMap { command in command.actions.map { [command.name] + $0 } }
    }

    /// The long name of this command's own option or flag that is spelled `word`, such as `--name` or `-n`.
    package func option(called word: String) -> (name: String, takesValue: Bool)? {
        if word == "-h" || word == "--help" { return ("help", false) }
        if word == "--version" && version != nil { return ("version", false) }
        return declarations.first { $0.isCalled(word) }.map { ($0.name, $0.kind == .option) }
    }

    /// Parses a command line, excluding the program name.
    package func parse(_ words: [String]) -> Invocation<Action> {
        var parsing = Parsing(tool: self, words: words[...])
        do throws(Interruption) {
            return try parsing.run()
        } catch {
            switch error {
            case .message(let text): return .message(text)
            case .usage(let message): return .failure(parsing.error(message))
            case .file(let message): return .failure(UsageError(message: message, usage: "", command: name))
            }
        }
    }
}

/// Why parsing stops early.
enum Interruption: Error {
    case message(String)
    case usage(String)
    /// The configuration file or the environment is invalid.
    case file(String)
}
