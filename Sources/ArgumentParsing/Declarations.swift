/// A type whose values can be written on a command line.
package protocol ArgumentValue: Sendable {
    /// Parses an argument; nil if it is invalid.
    init?(argument: String)
    /// Describes a valid value, to complete the sentence "expected …".
    static var expectation: String { get }
    /// How a default is shown in help.
    var argumentText: String { get }
    /// The values offered by shell completion; empty if they can't be listed.
    static var choices: [String] { get }
}

extension ArgumentValue {
    package var argumentText: String { "\(self)" }
    package static var choices: [String] { [] }
}

extension String: ArgumentValue {
    package init?(argument: String) { self = argument }
    package static var expectation: String { "a string" }
}

extension Int: ArgumentValue {
    package init?(argument: String) { self.init(argument) }
    package static var expectation: String { "an integer" }
}

extension UInt64: ArgumentValue {
    package init?(argument: String) { self.init(argument) }
    package static var expectation: String { "a non-negative integer" }
}

extension UInt16: ArgumentValue {
    package init?(argument: String) { self.init(argument) }
    package static var expectation: String { "an integer from 0 to 65535" }
}

extension Double: ArgumentValue {
    package init?(argument: String) {
        guard let value = Double(argument), value.isFinite else { return nil }
        self = value
    }
    package static var expectation: String { "a number" }
}

/// Supports string enums: declare `enum Mode: String, CaseIterable, ArgumentValue`.
extension ArgumentValue where Self: RawRepresentable & CaseIterable, RawValue == String {
    package init?(argument: String) { self.init(rawValue: argument) }
    package static var expectation: String { "one of " + allCases.map { "'\($0.rawValue)'" }.joined(separator: ", ") }
    package var argumentText: String { rawValue }
    package static var choices: [String] { allCases.map(\.rawValue) }
}

/// An option, flag or argument of a command. Only the types in this file conform.
package protocol Declaration: Sendable {
    var description: DeclarationDescription { get }
}

/// A type-erased declaration, used by parsing and help.
package struct DeclarationDescription: Sendable {
    enum Kind { case option, flag, argument, rest }
    var kind: Kind
    var name: String
    var short: Character?
    var placeholder: String
    var help: String
    var defaultText: String?
    var isRequired: Bool
    var choices: [String] = []
    /// Another name of the option.
    var alias: String?
    /// The name of a flag that can be given instead of this option.
    var alternative: String?
    /// Whether the option may be given several times, and all its values count.
    var isRepeatable: Bool = false
    /// Returns nil for a valid value, otherwise a description of what was expected.
    var validate: @Sendable (String) -> String?

    /// True for options and flags, false for positional arguments.
    var isNamed: Bool { kind == .option || kind == .flag }

    /// The long names, without dashes.
    var names: [String] { [name] + (alias.map { [$0] } ?? []) }

    /// Whether `word` is the declaration's long or short name.
    func isCalled(_ word: String) -> Bool { isNamed && (names.contains { word == "--" + $0 } || word == short.map { "-\($0)" }) }

    /// The form used in messages: "--port <port>", "<node>".
    var title: String {
        switch kind {
        case .option: "--\(name) <\(placeholder)>"
        case .flag: "--\(name)"
        case .argument: isRepeatable ? "<\(name)> ..." : "<\(name)>"
        case .rest: "<\(name)> ..."
        }
    }
}

/// A named value: `--name value` or `--name=value`. If it is given twice, the last value wins.
package struct Option<Value: ArgumentValue>: Declaration {
    package let description: DeclarationDescription
    let fallback: Value?

    /// Declares an option.
    ///
    /// - Parameters:
    ///   - name: without the dashes.
    ///   - short: a one-letter alias.
    ///   - alias: another long name.
    ///   - fallback: the value when the option is not given. Without one, read it with `values[ifGiven:]`.
    ///   - isRequired: whether it is an error to leave it out.
    ///   - alternative: a flag that can be given instead, but not together with the option.
    ///   - isRepeatable: whether all values count. Read them with `values[all:]`.
    ///   - placeholder: the value's name in help; defaults to the option's name. If it has several words, so may a value in the
    ///     configuration file, without quotes.
    ///   - help: one sentence.
    ///   - problem: validates a parsed value. Returns what was expected ("a port above 1023"), or nil if it is valid.
    package init(
        _ name: String, short: Character? = nil, alias: String? = nil, default fallback: Value? = nil, isRequired: Bool = false,
        alternative: Flag? = nil, isRepeatable: Bool = false,
        placeholder: String? = nil, help: String, problem: (@Sendable (Value) -> String?)? = nil
    ) {
        self.fallback = fallback
        description = DeclarationDescription(
            kind: .option, name: name, short: short, placeholder: placeholder ?? name, help: help,
            defaultText: fallback?.argumentText, isRequired: isRequired, choices: Value.choices, alias: alias,
            alternative: alternative?.description.name, isRepeatable: isRepeatable,
            validate: { word in
                guard let value = Value(argument: word) else { return Value.expectation }
                return problem?(value)
            })
    }
}

/// A switch: `--name`.
package struct Flag: Declaration {
    package let description: DeclarationDescription

    /// Declares a flag.
    ///
    /// - Parameters:
    ///   - name: without the dashes.
    ///   - short: a one-letter alias.
    ///   - help: one sentence.
    package init(_ name: String, short: Character? = nil, help: String) {
        description = DeclarationDescription(
            kind: .flag, name: name, short: short, placeholder: "", help: help, defaultText: nil, isRequired: false,
            validate: { _ in nil })
    }
}

/// A positional argument.
package struct Argument<Value: ArgumentValue>: Declaration {
    package let description: DeclarationDescription

    /// Declares an argument.
    ///
    /// - Parameters:
    ///   - name: as shown in help.
    ///   - isRequired: whether it is an error to leave it out.
    ///   - isRepeatable: whether it takes all further positional words. Read them with `values[all:]`.
    ///   - help: one sentence.
    ///   - problem: validates a parsed value. Returns what was expected, or nil if it is valid.
    package init(
        _ name: String, isRequired: Bool = true, isRepeatable: Bool = false, help: String,
        problem: (@Sendable (Value) -> String?)? = nil
    ) {
        description = DeclarationDescription(
            kind: .argument, name: name, short: nil, placeholder: name, help: help, defaultText: nil, isRequired: isRequired,
            isRepeatable: isRepeatable,
            validate: { word in
                guard let value = Value(argument: word) else { return Value.expectation }
                return problem?(value)
            })
    }
}

/// All remaining arguments after the other positional ones, verbatim, including any that start with a dash.
package struct RestOfLine: Declaration {
    package let description: DeclarationDescription

    package init(_ name: String, isRequired: Bool = false, help: String) {
        description = DeclarationDescription(
            kind: .rest, name: name, short: nil, placeholder: name, help: help, defaultText: nil, isRequired: isRequired,
            validate: { _ in nil })
    }
}

/// An inherited option that a subcommand does not use. A subcommand accepts every inherited option that it does not list this
/// way.
package struct UnusedOption: Sendable {
    let name: String
    /// Why the option is rejected. Nil if the option is ignored.
    let reason: String?

    /// Giving the option is an error.
    ///
    /// - Parameter reason: completes the message "'tool command' does not take '--option': ".
    package static func rejected(_ declaration: any Declaration, _ reason: String) -> UnusedOption {
        UnusedOption(name: declaration.description.name, reason: reason)
    }

    /// The option is accepted but has no effect, and help does not list it.
    package static func ignored(_ declaration: any Declaration) -> UnusedOption {
        UnusedOption(name: declaration.description.name, reason: nil)
    }
}

/// The parsed values of one invocation, looked up by their declarations.
package struct Values: Sendable {
    /// The unparsed values. The key is "--name" for an option or flag, and the plain name for a positional argument.
    var words: [String: [String]] = [:]
    /// The flags that the environment has turned off, so that the configuration file doesn't turn them on.
    var flagsTurnedOff: [String] = []
    /// Whether `--` came before the words that name no subcommand.
    package internal(set) var isLineQuoted: Bool = false
    /// What was ignored although the user may have meant it. The program should log these.
    package internal(set) var warnings: [String] = []

    /// The option's value, or its default. The option must have a default or be required.
    package subscript<Value>(option: Option<Value>) -> Value {
        guard let value = self[ifGiven: option] ?? option.fallback else {
            fatalError("option --\(option.description.name) is read without a default: it must be declared and required")
        }
        return value
    }

    /// The option's value if it was given (its default does not count).
    package subscript<Value>(ifGiven option: Option<Value>) -> Value? {
        words["--" + option.description.name]?.last.flatMap { Value(argument: $0) }
    }

    /// All values of a repeatable option, in order.
    package subscript<Value>(all option: Option<Value>) -> [Value] {
        (words["--" + option.description.name] ?? []).compactMap { Value(argument: $0) }
    }

    /// Whether the flag was given.
    package subscript(flag: Flag) -> Bool { words["--" + flag.description.name] != nil }

    /// The value of a required argument.
    package subscript<Value>(argument: Argument<Value>) -> Value {
        guard let value = self[ifGiven: argument] else {
            fatalError("argument <\(argument.description.name)> is read without a value: it must be declared and required")
        }
        return value
    }

    /// The argument's value if it was given.
    package subscript<Value>(ifGiven argument: Argument<Value>) -> Value? {
        words[argument.description.name]?.last.flatMap { Value(argument: $0) }
    }

    /// All values of a repeatable argument, in order.
    package subscript<Value>(all argument: Argument<Value>) -> [Value] {
        (words[argument.description.name] ?? []).compactMap { Value(argument: $0) }
    }

    /// The rest of the line.
    package subscript(rest: RestOfLine) -> [String] { words[rest.description.name] ?? [] }
}
