import Base

/// Why a user was denied permission.
package struct Denial: Sendable {
    /// The missing permission, named as in ACL LOG. If selectors give different reasons, the highest is reported.
    package enum Reason: Int, Sendable {
        case command, key, auth, channel
    }

    /// Where the command was called, named as in ACL LOG.
    package enum Context: String, Sendable {
        case toplevel, multi, lua
    }

    package let reason: Reason
    /// The command name, key or channel, truncated to `bytesMax`.
    package let object: [UInt8]
    /// The user's name, truncated to `bytesMax`.
    package let user: [UInt8]

    private static let bytesMax = 1024

    /// Copies and truncates `object` and `user`.
    package init(_ reason: Reason, _ object: ByteView, user: [UInt8]) {
        self.reason = reason
        self.object = object.slice(0, min(object.count, Denial.bytesMax)).array
        self.user = Array(user.prefix(Denial.bytesMax))
    }

    /// The error message for the client, without the error code.
    package var message: String { reason == .command ? explanation : "No permissions to access a \(noun)" }

    /// The reply of ACL DRYRUN.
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
