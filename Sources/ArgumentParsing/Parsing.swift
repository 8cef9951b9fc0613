/// The state of parsing one command line.
struct Parsing<Action: Sendable> {
    /// The commands from the tool down to the innermost subcommand so far.
    private var path: [ToolCommand<Action>]
    private var words: ArraySlice<String>
    private var values = Values()
    /// The current command's positional arguments that have no value yet.
    private var positionals: ArraySlice<DeclarationDescription> = []

    private var current: ToolCommand<Action> { path[path.count - 1] }

    init(tool: ToolCommand<Action>, words: ArraySlice<String>) {
        path = [tool]
        self.words = words
        positionals = Parsing.positionals(of: tool)
    }

    private static func positionals(of command: ToolCommand<Action>) -> ArraySlice<DeclarationDescription> {
        command.declarations.filter { !$0.isNamed }[...]
    }

    /// A usage error for the current command.
    func error(_ message: String) -> UsageError {
        UsageError(message: message, usage: Help.usage(path), command: Help.title(path))
    }

    mutating func run() throws(Interruption) -> Invocation<Action> {
        while let word = words.popFirst() {
            if word == "--" {
                if let otherwise = current.otherwise, !words.isEmpty {
                    values.isLineQuoted = true
                    return takeLine(otherwise, from: words)
                }
                while let argument = words.popFirst() { try positional(argument) }
            } else if word == "-h" || word == "--help" {
                throw .message(Help.text(path))
            } else if word == "--version", let version = path[0].version {
                throw .message(version + "\n")
            } else if word == "--generate", let installation = current.installation {
                throw .message(try installation.generated(words.first, for: current))
            } else if word == "--complete" && current.installation != nil {
                throw .message(Completion.candidates(current, words))
            } else if word.utf8.count > 1 && word.hasPrefix("-") && (!Parsing.isNumber(word) || find(word) != nil) {
                try named(word)
            } else if !current.subcommands.isEmpty {
                if word == "help" { throw .message(try helpOnRest()) }
                if let found = current.subcommands.first(where: { $0.name == word }) {
                    path.append(found)
                    positionals = Parsing.positionals(of: found)
                } else if let otherwise = current.otherwise {
                    return takeLine(otherwise, from: [word] + words)
                } else {
                    let known = current.subcommands.map { $0.name }
                    throw .usage("Unknown subcommand '\(word)'" + suggestion(for: word, among: known))
                }
            } else {
                try positional(word)
            }
        }
        guard let action = current.action else {
            // Only a group's name was given, so show its help.
            throw values.words.isEmpty ? .message(Help.text(path)) : .usage("Missing expected subcommand")
        }
        try rejectUnusedOptions()
        try path[0].installation?.complete(&values, of: path[0].declarations)
        for command in path {
            for declared in command.declarations where declared.isRequired && !isGiven(declared) {
                throw .usage("Missing expected \(declared.kind == .option ? "option" : "argument") '\(declared.title)'")
            }
            for declared in command.declarations where values.has(declared.name) {
                if let other = declared.alternative, values.has(other) {
                    throw .usage("Use '--\(declared.name)' or '--\(other)', not both")
                }
            }
        }
        return .run(action, values)
    }

    /// Silently ignoring an option such as `--server` could run the command against the wrong target.
    private func rejectUnusedOptions() throws(Interruption) {
        for unusedOptions in current.unusedOptions where values.words["--" + unusedOptions.name] != nil {
            guard let reason = unusedOptions.reason else { continue }
            throw .usage("'\(Help.title(path))' does not take '--\(unusedOptions.name)': \(reason)")
        }
    }

    private func takeLine(_ otherwise: (rest: String, action: Action), from line: ArraySlice<String>) -> Invocation<Action> {
        var values = values
        values.words[otherwise.rest] = Array(line)
        return .run(otherwise.action, values)
    }

    private func isGiven(_ declared: DeclarationDescription) -> Bool {
        declared.kind == .option ? values.satisfies(declared) : values.words[declared.name] != nil
    }

    /// Handles `tool help sub command`: returns the help of the command that the remaining words name.
    private mutating func helpOnRest() throws(Interruption) -> String {
        while let word = words.popFirst() {
            guard let found = current.subcommands.first(where: { $0.name == word }) else {
                throw .usage("Unknown subcommand '\(word)'" + suggestion(for: word, among: current.subcommands.map { $0.name }))
            }
            path.append(found)
        }
        return Help.text(path)
    }

    private static func isNumber(_ word: String) -> Bool {
        let rest = word.utf8.dropFirst()
        return rest.first.map { $0 >= 0x30 && $0 <= 0x39 } ?? false
    }

    private mutating func positional(_ word: String) throws(Interruption) {
        guard let argument = positionals.first else { throw .usage("Unexpected argument '\(word)'") }
        if argument.kind == .rest {
            values.words[argument.name] = [word] + words
            words = []
        } else {
            try accept(word, argument, key: argument.name)
        }
        if !argument.isRepeatable { positionals = positionals.dropFirst() }
    }

    private mutating func accept(_ word: String, _ declared: DeclarationDescription, key: String) throws(Interruption) {
        if let expected = declared.validate(word) {
            throw .usage("The value '\(word)' is invalid for '\(declared.title)': expected \(expected)")
        }
        values.words[key, default: []].append(word)
    }

    /// Parses an option or flag: `--name`, `--name value`, `--name=value`, `-n` or `-n value`.
    private mutating func named(_ word: String) throws(Interruption) {
        let parts = word.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        let given = parts[0]
        guard let declared = find(given) else {
            var known = ["--help"]
            known += Help.named(path).flatMap { $0 }.map { "--" + $0.name }
            var hint: String = suggestion(for: given, among: known)
            // Required trailing arguments are operands, such as directories, so an option is unlikely to be one of them.
            if hint.isEmpty, let rest = positionals.first, rest.kind == .rest, !rest.isRequired {
                hint = ". If it belongs to <\(rest.name)>, put '--' before it"
            }
            throw .usage("Unknown option '\(given)'" + hint)
        }
        let key = "--" + declared.name
        if declared.kind == .flag {
            if parts.count > 1 { throw .usage("The flag '\(given)' takes no value") }
            values.words[key] = []
        } else if parts.count > 1 {
            try accept(parts[1], declared, key: key)
        } else {
            guard let next = words.first, !next.hasPrefix("-") || next == "-" || Parsing.isNumber(next) else {
                throw .usage("Missing value for '\(declared.title)'")
            }
            words = words.dropFirst()
            try accept(next, declared, key: key)
        }
    }

    private func find(_ given: String) -> DeclarationDescription? {
        path.reversed().flatMap(\.declarations).first { $0.isCalled(given) }
    }
}

/// Returns ". Did you mean '…'?" if one of `known` is close to `word`, otherwise an empty string.
package func suggestion(for word: String, among known: [String]) -> String {
    let mine = Array(word.utf8)
    var best: (name: String, distance: Int)?
    for name in known {
        let distance = editDistance(mine, Array(name.utf8))
        if distance <= max(1, min(3, mine.count / 3)) && distance < best?.distance ?? .max { best = (name, distance) }
    }
    return best.map { ". Did you mean '\($0.name)'?" } ?? ""
}

/// The number of insertions, deletions, substitutions and adjacent transpositions that turn `a` into `b`.
func editDistance(_ a: [UInt8], _ b: [UInt8]) -> Int {
    var before = [Int](repeating: 0, count: b.count + 1)
    var above = Array(0...b.count)
    for i in 0..<a.count {
        var row = [i + 1]
        for j in 0..<b.count {
            var cost = min(above[j + 1] + 1, row[j] + 1, above[j] + (a[i] == b[j] ? 0 : 1))
            if i > 0 && j > 0 && a[i] == b[j - 1] && a[i - 1] == b[j] { cost = min(cost, before[j - 1] + 1) }
            row.append(cost)
        }
        before = above
        above = row
    }
    return above[b.count]
}
