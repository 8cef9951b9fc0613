/// Faults that were drawn and now wait for the event that triggers them.
struct ArmedFaults {
    enum Trigger {
        /// A client gets a reply: its node crashes.
        case reply
        /// A leader has an uncommitted membership change: it is isolated.
        case uncommittedChange
        /// A node is a candidate: it is isolated.
        case candidacy
        /// A membership change or a state file transfer is half done: a minority goes down.
        case halfDoneChange
        /// A node logs something: a random fault strikes (`RunOptions.logTriggeredOneIn`).
        case logLine
    }

    private var triggers: [Trigger] = []
    private var readsUntilReset = 0

    func isArmed(_ trigger: Trigger) -> Bool { triggers.contains(trigger) }

    mutating func arm(_ trigger: Trigger) { if !isArmed(trigger) { triggers.append(trigger) } }

    mutating func disarm(_ disarmed: Trigger...) { triggers.removeAll(where: disarmed.contains) }

    /// Whether a leader's links will be reset while it reads its log for a lagging follower.
    var resetsAtLogRead: Bool { readsUntilReset > 0 }

    mutating func armReset(afterLogReads count: Int) { readsUntilReset = count }

    /// Counts one such read. Returns true if the links are to be reset now.
    mutating func countLogRead() -> Bool {
        readsUntilReset -= 1
        return readsUntilReset == 0
    }
}
