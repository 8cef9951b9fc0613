import Base
import Database
import RESP

/// A command of more than a piece on its way into the log. Its bytes stay at the front of its connection's input until the last piece
/// is there; the connection is kept by this, so that what was received whole is executed though its client may leave.
struct LargeCommand {
    let connection: ClientConnection
    /// Where its arguments lie.
    let arguments: Arguments
    /// What they lie in: the connection's input, or what was queued for a transaction.
    let source: ByteBuffer
    var item: CommandBatch.LargeItem
    /// Bytes of the command in the input.
    var inputBytes = 0
    /// Its reply is not written (CLIENT REPLY SKIP).
    let skipsReply: Bool
    /// Number of its last piece so far.
    var lastNumber: UInt64 = 0
}

/// Large commands (docs/ARCHITECTURE.md). A few pieces are on their way at a time, and the commands of this node's other clients go between them:
/// all commands of a node are numbered in one order, so they would wait for the whole of it otherwise.
extension Group {
    /// Begins to send a command or a transaction.
    ///
    /// - Parameter source: what its words lie in, if not in the connection's input.
    func beginLargeCommand(
        _ kind: CommandBatch.ItemKind, _ connection: ClientConnection, _ arguments: Arguments, source: ByteBuffer? = nil
    ) {
        announceReadTime()
        let lasting = Arguments()
        lasting.takeOffsets(of: arguments)
        largeCommand = LargeCommand(
            connection: connection, arguments: lasting, source: source ?? connection.input,
            item: CommandBatch.LargeItem(
                kind, database: connection.database, connection: connection.id.rawValue, version: connection.version,
                user: connection.login.user,
                arguments: arguments),
            skipsReply: connection.skipsNextReply)
        connection.skipsNextReply = false
        connection.proposalsInFlight += 1
    }

    /// Adds pieces while there is room for them on the way, one at least when none is under way.
    func continueLargeCommand() {
        guard var large = largeCommand else { return }
        let connection = large.connection
        large.arguments.rebase(large.source.view)
        let pieceBytes = min(node.options.limits.pieceBytesMax, node.options.limits.wholeBytesMax)
        while !large.item.isComplete {
            let isUnderWay = large.lastNumber > proposals.appliedThrough
            if isUnderWay && proposals.bytes >= node.options.limits.pieceWindowBytes { break }
            large.item.appendPiece(large.arguments, bytesMax: pieceBytes, to: proposals.gathering)
            large.lastNumber = proposals.nextNumber
            node.itemGathered()
        }
        if !large.item.isComplete {
            largeCommand = large
            return
        }
        largeCommand = nil
        if large.skipsReply { connection.skippedProposal = large.lastNumber }
        connection.input.consume(large.inputBytes)
        if connection.input.isEmpty { connection.input.removeAll(keeping: 1024) }
        if node.clients[connection.id.rawValue] == nil { return node.tellGone(connection) }
        node.resumable.append(connection.id)
    }
}
