/// Who is to hear of changed keys (`Execution.noteChange`). Each turns on and off its own alone.
struct Observers: OptionSet {
    let rawValue: UInt8

    /// Commands that wait for data.
    static let waiters = Observers(rawValue: 1)
    /// Clients that watch keys for their transactions.
    static let watches = Observers(rawValue: 2)
    /// Clients of this node that keep what they have read. Not replicated.
    static let caches = Observers(rawValue: 4)
    /// A checker (`ChangeAudit`).
    static let audit = Observers(rawValue: 8)
}
