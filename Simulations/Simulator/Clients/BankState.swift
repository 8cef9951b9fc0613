/// The transaction in progress of a bank client (`BankWorkload`).
struct BankState {
    /// What it read from an account after WATCH.
    struct WatchedAccount {
        let account: Int
        var replies: [Reply] = []
    }

    /// A KV.ONCE transaction, which is retried with the same id until it gets a reply.
    struct Once {
        let commands: [String]
        var isSentAgain = false
    }

    var watchedAccount: WatchedAccount?
    var once: Once?
    /// The number of KV.ONCE transactions so far.
    var ordinal = 0

    /// Whether no transaction is in progress.
    var isIdle: Bool { watchedAccount == nil && once == nil }

    /// A WATCH ends with its connection.
    mutating func connectionIsLost() { watchedAccount = nil }
}

/// The step that a reply to a bank client belongs to.
enum BankStep {
    /// An unconditional transfer.
    case moved
    /// An atomic read of all accounts.
    case sum
    /// WATCH, and the reads after it.
    case watching, seen
    /// The transaction that depends on those reads.
    case committed
    /// A KV.ONCE transaction.
    case once
    /// SCRIPT KILL, whether or not a script is running.
    case ended
}
