// Commands that a node answers from what it alone knows: when it was asked for a key last, how much memory its value takes. What the state keeps of a reply
// has to be the same on every node.

extension Command {
    /// Whether each node has its own answer.
    package var isNodesOwn: Bool { Command.nodesOwn.contains(fullName) }

    private static let nodesOwn: Set<String> = ["object|idletime", "object|freq", "memory|usage", "debug|object"]
}

extension Execution {
    /// The error for one of them where all nodes must answer alike.
    package static let notTheSame: StaticString =
        "ERR each node has its own answer to this command, and here all must have the same"
}
