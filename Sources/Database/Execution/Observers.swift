/// The consumers of key changes (`Execution.noteChange`). Each sets and clears only its own bit.
struct Observers: OptionSet {
    let rawValue: UInt16

    /// Blocked commands.
    static let waiters = Observers(rawValue: 1)
    /// Clients that watch keys for their transactions.
    static let watches = Observers(rawValue: 2)
    /// This node's clients that use client-side caching. Not replicated.
    static let caches = Observers(rawValue: 4)
    /// A test checker (`ChangeAudit`).
    static let audit = Observers(rawValue: 8)
    /// A move of slots (`SlotMoves`).
    static let moves: Observers = Observers(rawValue: 16)
    /// A change of the placement rules (`RuleChanger`).
    static let ruleChange: Observers = Observers(rawValue: 32)
    /// The gathered commands of a transaction across shards (`Gathering`).
    static let gathering: Observers = Observers(rawValue: 64)
    /// `caches` also gets changes to consumer groups, for `kvctl export --follow`. Not replicated.
    static let groups = Observers(rawValue: 128)
    /// `KeyUsage` has lookups to count when the item ends. Not replicated.
    static let lookups: Observers = Observers(rawValue: 256)
    /// `ChangeCapture` has entries to commit when the item ends.
    static let changeEntries: Observers = Observers(rawValue: 512)
}
