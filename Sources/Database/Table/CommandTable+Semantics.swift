import Base

extension CommandTable {
    /// A hash of how this build interprets the entries of a cluster version. All nodes must agree on it, or one would reply with
    /// an error where the others write.
    package func semantics(at version: ClusterVersion) -> UInt64 {
        let text = ByteBuffer()
        text.append(text: "entries \(CommandBatch.version) state \(StateFormat.version) version \(version)")
        func describe(_ command: Command) {
            if command.definition.version > version { return }
            if command.body != nil { text.append(text: " \(command.fullName) \(command.arity) \(command.scope.rawValue)") }
            for subcommand in command.subcommands { describe(subcommand) }
        }
        for command in commands.ordered(by: { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }) { describe(command) }
        return hash(text.view, seed: 0)
    }
}
