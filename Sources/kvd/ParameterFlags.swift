import ArgumentParsing
import Node

/// One option for each node parameter of CONFIG SET.
enum ParameterFlags {
    /// `Options` declares these under their older option names, because `kvd` needs them before it creates the node.
    private static let declaredElsewhere: [String] = ["maxclients", "loglevel"]

    private static let options: [(name: String, option: Option<String>)] =
        NodeParameter.all.filter { !declaredElsewhere.contains($0.name) }.map { parameter in
            let option: Option<String> = Option(
                parameter.name, alias: parameter.alias, default: parameter.defaultValue, isRepeatable: parameter.isRepeatable,
                placeholder: parameter.placeholder, help: parameter.help, problem: { parameter.expectation(insteadOf: $0) })
            return (parameter.name, option)
        }

    static let all: [any Declaration] = options.map(\.option)

    /// The values that were given, in the order in which the node must set them.
    static func given(_ values: Values) -> [(name: String, value: String)] {
        options.flatMap { name, option in values[all: option].map { (name, $0) } }
    }
}
