import Base
import Consensus
import Database
import RESP

/// One call of a command that the node answers itself.
struct LocalCall {
    let arguments: Arguments
    let connection: ClientConnection
    let node: NodeView
}

/// A group of related local commands. A value lives for one call, and holds the components that its commands may change.
protocol LocalCommandFamily {
    var call: LocalCall { get }
}

extension LocalCommandFamily {
    var arguments: Arguments { call.arguments }
    var connection: ClientConnection { call.connection }
    var node: NodeView { call.node }
    var context: NodeContext { node.context }
    var machine: StateMachine { node.replica.machine }
    var raft: Raft { node.replica.raft }
    var ownSlots: SlotSet { context.topology.isSharded ? context.topology.slots.slots(of: context.id.shard) : .all }

    func replyError(_ text: String) { node.replyError(connection, text) }

    /// Replies with human-readable text.
    func reply(_ text: String) {
        var text: String = text
        text.withUTF8 { connection.writer.verbatim(ByteView(UnsafeRawBufferPointer($0))) }
    }
}
