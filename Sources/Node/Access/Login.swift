import Base
import Database

/// A name, and the hash of the password that came with it.
struct Credentials {
    let name: [UInt8]
    let hash: [UInt8]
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
    /// It is in `NodeAccess.waiting`.
    var isWaiting = false
}

/// What a node keeps for access control besides the replicated users.
struct NodeAccess {
    /// Connections whose next command is looked at again, at the latest at `lookAt`.
    var waiting: [ConnectionID] = []
    var lookAt = Instant.never
    /// One of them could ask nobody.
    var awaitsLeader = false
    var log = DenialLog()
    var throttle = LoginThrottle()
    /// This node has led the cluster before anything happened in it.
    var sawBeginning = false
    var hasProposedFirstUsers = false
    /// The node has had the cluster's users in this run.
    var hasBegun = false
    var hasWarned = false
    /// When a refused login was last logged.
    var loggedAt: Instant?
    var passwordsMade: UInt64 = 0
}
