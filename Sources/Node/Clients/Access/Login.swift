import Base
import Database
import RESP

/// A user name and the hash of the password that a client sent with it.
struct Credentials {
    let name: [UInt8]
    let hash: [UInt8]

    /// Extracts the credentials of AUTH or HELLO (the last ones, if HELLO has several). Nil for other commands.
    init?(in arguments: Arguments, of local: LocalCommand?) {
        guard let index = Credentials.passwordIndex(in: arguments, of: local) else { return nil }
        name = index == 1 ? User.defaultName : arguments[index - 1].array
        hash = Rules.hash(arguments[index])
    }

    /// Finds the password without hashing it. The user name, if there is one, precedes it.
    static func passwordIndex(in arguments: Arguments, of local: LocalCommand?) -> Int? {
        if local == .auth && arguments.count <= 3 { return arguments.count - 1 }
        if local != .hello { return nil }
        var (index, last) = (2, 0)
        while index + 2 < arguments.count {
            if arguments[index].equalsIgnoringCase("auth") { last = index }
            index += last == index ? 3 : 2
        }
        if last == 0 { return nil }
        return last + 2
    }
}

/// A connection's authentication state. Positions are byte offsets in the connection's input stream.
struct Login {
    /// The connection is authenticated against the cluster's users. Only then can its commands access data.
    var isAccepted = false
    /// Its commands need an access check, because it is not authenticated, its user is restricted, or it is on
    /// the Sentinel port or over the limit.
    var needsAccessCheck = true
    /// It was opened above `maxclients` (`ClientReserve`).
    var isOverLimit: Bool = false
    /// `User.id`, once it is authenticated.
    var user: UInt64 = 0
    /// Credentials that were accepted against a possibly stale copy of the users. They are checked again against the current
    /// users.
    var claim: Credentials?
    /// The position of the last command that set `claim` or logged the connection out.
    var since: UInt64 = 0
    /// The position of the current command, and when the node first saw it.
    var command = (place: UInt64.max, seenAt: Instant(nanoseconds: 0))
    /// The end of the input at the time a read index was requested; nil if no request is pending.
    var requestedThrough: UInt64?
    /// For commands that begin before this position, the node has applied every ACL change that completed before they were sent.
    var confirmed: UInt64 = 0
    /// The read index behind `confirmed`, if the connection was not logged in before it. Its next dispatch takes it.
    var confirmation: ReadQueue.Confirmation?
    /// Commands that begin before this position have waited too long for a leader to confirm that.
    var overdue: UInt64 = 0
    /// It is in the `Authenticator`'s waiting list.
    var isWaiting = false
    /// Its user is gone or has lost permissions, and the connection closes after the reply that it waits for.
    var isRevoked: Bool = false
}
