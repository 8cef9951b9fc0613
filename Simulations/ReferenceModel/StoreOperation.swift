/// A connection, as the log identifies it.
package struct ClientID: Hashable, Sendable {
    package var node: UInt64
    package var incarnation: UInt64
    /// 0 for a node's internal commands.
    package var connection: UInt64

    package init(node: UInt64, incarnation: UInt64, connection: UInt64) {
        (self.node, self.incarnation, self.connection) = (node, incarnation, connection)
    }
}

/// A command with its arguments.
package typealias Words = [String]

/// A unit of work that the store executes atomically: a command or a transaction.
package struct StoreOperation: Equatable, Sendable {
    package enum Content: Equatable, Sendable {
        case command(Words)
        case transaction([Words], watches: Bool, onceID: String?)
    }

    package var content: Content
    package var database: Int
    package var usesRESP3: Bool
    /// The model's id of the user that it runs as.
    package var userID: UInt64 = 0
}

/// Something that a connection must receive.
package enum Output: Sendable {
    /// The connection's next operation in the log, and its reply; nil if it blocks.
    case executed(StoreOperation, Answer?)
    /// The reply to its blocked operation.
    case unblocked(Answer)
    case pushed(Push)
}
