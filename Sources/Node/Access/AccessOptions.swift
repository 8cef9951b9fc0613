import Base
import Database

/// What a node is told at its start about who may use it.
package struct AccessOptions: Sendable {
    /// Whether a cluster that begins with this node as its leader is in protected mode. For drivers whose clients have real addresses.
    package var protectsNewCluster = false
    /// Protected mode on this node, whatever the cluster's parameter is.
    package var protectedMode: Bool?
    /// Random bytes that ACL GENPASS makes passwords from. The node's own generator would not do: the log shows what it draws.
    package var secret: [UInt8] = []
    /// The file of ACL LOAD and ACL SAVE.
    private(set) var filePath: String?
    /// The users of a cluster in which none was ever set, and those that this node goes by until it has the cluster's.
    private(set) var firstUsers: Users?

    /// Bytes of a file of users, with its comments.
    package static let fileBytesMax = 2 * Users.bytesMax

    /// Makes the users of a file the first ones; throws what is wrong with it.
    package mutating func begin(withUsers text: [UInt8], path: String, commands: CommandTable) throws {
        firstUsers = try text.withView { try Users(text: $0, path: path, table: commands) }
        filePath = path
    }

    /// Gives `default` its first password.
    package mutating func begin(withPassword password: [UInt8], commands: CommandTable) {
        firstUsers = password.withView { Users(password: $0, table: commands) }
    }
}

/// What a driver is to do with the file of users. It answers with `NodeEvent.usersFile`.
package struct UsersFileJob: Sendable {
    /// How it ended.
    package enum Outcome: Sendable {
        case read([UInt8])
        case written
        case failed(String)
    }

    /// Who waits for it.
    package let connection: ConnectionID
    package let path: String
    /// What takes the place of the file; nil: it is read.
    package let text: [UInt8]?
}
