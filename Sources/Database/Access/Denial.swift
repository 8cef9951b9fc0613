import Base

/// Why a user may not do something.
package struct Denial: Sendable {
    /// What the right is missing for, by the names of ACL LOG. Of several selectors' reasons the highest is told.
    package enum Reason: Int, Sendable {
        case command, key, auth, channel
    }

    /// Where the command stood, by the names of ACL LOG.
    package enum Context: String, Sendable {
        case toplevel, multi, lua
    }

    package let reason: Reason
    /// The command's name, the key or the channel; cut, as it is kept and shown.
    package let object: [UInt8]
    /// The user's name; cut likewise.
    package let user: [UInt8]

    private static let bytesMax = 1024

    /// Copies what it keeps.
    package init(_ reason: Reason, _ object: ByteView, user: [UInt8]) {
        self.reason = reason
        self.object = object.slice(0, min(object.count, Denial.bytesMax)).array
        self.user = Array(user.prefix(Denial.bytesMax))
    }

    /// What the client is told, without the error's code.
    package var message: String { reason == .command ? explanation : "No permissions to access a \(noun)" }

    /// What ACL DRYRUN tells.
    package var explanation: String {
        "User \(user.text) has no permissions to \(reason == .command ? "run" : "access") the '\(object.text)' \(noun)"
    }

    /// The error in the reply of EXEC.
    var errorInTransaction: String {
        let what =
            switch reason {
            case .key: "touch the specified keys"
            case .channel: "access one of the channels used as arguments"
            case .command, .auth: "execute the command or subcommand"
            }
        return "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. "
            + "This command is no longer allowed for the following reason: no permission to \(what)"
    }

    /// The reason as a word.
    package var noun: String { ["command", "key", "auth", "channel"][reason.rawValue] }
}
