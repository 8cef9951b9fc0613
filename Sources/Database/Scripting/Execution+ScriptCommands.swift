import Base
import RESP

/// The node on which a script runs as a read. No other node runs that script, so it may see node-local information.
package protocol ScriptNode: AnyObject {
    /// Replies to an informational command (INFO, COMMAND, …). Returns false for any other command.
    func answerScript(_ command: Command, _ arguments: Arguments, _ version: RESPVersion, into reply: ByteBuffer) -> Bool
}

extension Execution {
    /// Finds the command that a script calls. A script can store an error's text, so it must see the table of its cluster's
    /// version, even for node-local commands, which clients can use before the cluster version is raised. `ReleasedScriptTests`
    /// checks every name.
    package func resolveForScript(_ arguments: Arguments) -> CommandResolution {
        if clusterVersion < .topologyCommands, let kind = table.find(arguments[0])?.kind, kind == .cluster || kind == .sentinel {
            return Execution.beforeThirdVersion.resolve(arguments)
        }
        return table.resolve(arguments)
    }

    /// The table that scripts see before cluster version 3, when CLUSTER had no subcommands and SENTINEL did not exist.
    private static let beforeThirdVersion = CommandTable(families: [
        [CommandDefinition("cluster", arity: -2, [.noScript], group: .cluster, since: "3.0.0", complexity: "", summary: "")]
    ])
}
