import Base

/// A parameter of CONFIG SET that takes effect on one node. `kvd` offers each of them as a start-up option.
package struct NodeParameter: Sendable {
    /// What a name means to CONFIG SET.
    package enum Scope: Sendable {
        case node
        /// Replicated through the log.
        case cluster
        /// Accepted for compatibility with Redis.
        case noEffect
        /// Only CONFIG GET knows it.
        case readOnly
    }

    package let name: String
    package let alias: String?
    package let defaultValue: String
    package let placeholder: String
    package let help: String
    private let position: Int

    package static let all: [NodeParameter] = ServerConfiguration().parameters.enumerated().compactMap { position, parameter in
        parameter.option.map {
            NodeParameter(
                name: parameter.name, alias: parameter.alias, defaultValue: parameter.value, placeholder: $0.placeholder,
                help: $0.help, position: position)
        }
    }

    /// Nil if no parameter has this name or alias.
    package static func scope(of name: String) -> Scope? {
        let configuration: ServerConfiguration = ServerConfiguration()
        return configuration.position(name).map { configuration.parameters[$0].scope }
    }

    /// Describes the valid values, such as "an integer from 0 to 10"; nil if `value` is one of them.
    package func expectation(insteadOf value: String) -> String? {
        let configuration: ServerConfiguration = ServerConfiguration()
        if configuration.normalized(value, at: position) != nil { return nil }
        switch configuration.parameters[position].kind {
        case .integer(let range) where range.upperBound == .max: return "an integer of at least \(range.lowerBound)"
        case .integer(let range): return "an integer from \(range.lowerBound) to \(range.upperBound)"
        case .memory(let range) where range.upperBound == .max:
            return "a size of at least \(range.lowerBound) bytes, such as 64mb"
        case .memory(let range): return "a size from \(range.lowerBound) to \(range.upperBound) bytes, such as 64mb"
        case .boolean: return "'yes' or 'no'"
        case .choice(let choices): return "one of " + choices.map { "'\($0)'" }.joined(separator: ", ")
        case .outputLimits: return "a client class, a hard limit, a soft limit and seconds, such as 'pubsub 32mb 8mb 60'"
        case .text, .password, .events, .immutable: unreachable("a node parameter is a number, a keyword or output limits")
        }
    }

    /// Whether the parameter may be given several times, each time for a part of its value.
    package var isRepeatable: Bool {
        if case .outputLimits = ServerConfiguration().parameters[position].kind { true } else { false }
    }
}

extension LogLine.Level {
    /// The level for a value of `loglevel`: one of Redis's names or of ours.
    package init?(parameter: String) {
        switch parameter {
        case "debug": self = .debug
        case "verbose", "info": self = .info
        case "notice": self = .notice
        case "warning": self = .warning
        case "error": self = .error
        default: return nil
        }
    }
}
