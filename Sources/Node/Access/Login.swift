import Base
import Database
import RESP

/// A name, and the hash of the password that came with it.
struct Credentials {
    let name: [UInt8]
    let hash: [UInt8]

    /// What AUTH or HELLO logs in with; the last of several. Nil for other commands.
    init?(in arguments: Arguments, of local: LocalCommand?) {
        if local == .auth && arguments.count <= 3 {
            name = arguments.count == 2 ? User.defaultName : arguments[1].array
            hash = Rules.hash(arguments[arguments.count - 1])
            return
        }
        if local != .hello { return nil }
        var (index, last) = (2, 0)
        while index + 2 < arguments.count {
            if arguments[index].equalsIgnoringCase("auth") { last = index }
            index += last == index ? 3 : 2
        }
        if last == 0 { return nil }
        (name, hash) = (arguments[last + 1].array, Rules.hash(arguments[last + 2]))
    }
}

/// Who a connection is, and how sure its node is of that. Places are counts of its input's bytes.
struct Login {
    /// The cluster's users have let it in. Only then do its commands reach the data.
    var isAccepted = false
    /// It is not accepted, or its user is restricted: its commands need a look.
    var isGuarded = true
    /// `User.id`, once it is accepted.
    var user: UInt64 = 0
    /// What it has logged in with by users that may be out of date. It is tried again with the present ones.
    var claim: Credentials?
    /// Where the command begins that made it what it is.
    var since: UInt64 = 0
    /// Where the command in hand begins, and when it was first looked at.
    var command = (place: UInt64.max, seenAt: Instant(nanoseconds: 0))
    /// The input that had come when a read index was asked for; nil when none is awaited.
    var asked: UInt64?
    /// For commands that begin before this place, the node has all changes of users that were done when they were sent.
    var confirmed: UInt64 = 0
    /// It is in the `Authenticator`'s waiting list.
    var isWaiting = false
}
