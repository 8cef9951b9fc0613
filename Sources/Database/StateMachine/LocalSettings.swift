import Base

/// A node's settings for what its state machine reports to it. They are not replicated, and no state depends on them.
package struct LocalSettings {
    /// The node incarnation whose connections get `Deliveries`.
    let localIncarnation: (owner: NodeID, incarnation: Incarnation)
    /// Whether key changes, and the keys that scripts read, are added to `Deliveries`, for clients with client-side caching.
    package var reportsChanges: Bool = false
    /// Whether those include changes to a stream's consumer groups.
    package var reportsGroupChanges: Bool = false
    /// Whether the commands that scripts call are added to `Deliveries`, for MONITOR.
    package var isMonitored: Bool = false
    /// The limit for the feeds of all guests (`GuestFeeds`).
    package var feedBytesMax: Int = GuestFeeds.defaultBytesMax

    /// Is charged for feeds, deliveries and the copies that views hold.
    package var account: MemoryAccount = MemoryAccount()

    package init(owner: NodeID, incarnation: Incarnation) { localIncarnation = (owner, incarnation) }
}

// Other modules can change a state machine's node-local settings only through these methods and `scriptSlice`.
extension StateMachine {
    package func configure(_ settings: LocalSettings) {
        execution.deliveries.localIncarnation = settings.localIncarnation
        execution.deliveries.configure(isMonitored: settings.isMonitored, reportsReads: settings.reportsChanges)
        execution.changeTracker.set(.caches, isActive: settings.reportsChanges)
        execution.changeTracker.set(.groups, isActive: settings.reportsGroupChanges)
        feedBytesMax = settings.feedBytesMax
        feeds?.bytesMax = feedBytesMax
        charge(to: settings.account)
    }

    /// Limits the memory that applying entries takes beyond the data.
    package func charge(to account: MemoryAccount) {
        if account === execution.deliveries.account { return }
        execution.deliveries.account = account
        execution.deliveries.bytes.charge(to: account)
        execution.services.openViews.account = account
        feeds?.account = account
    }

    /// Sets the callbacks of `ScriptMeter`.
    package func meterScripts(willWork: @escaping () -> Void, isLongRunning: (() -> Bool)?) {
        execution.scripting.meter.willWork = willWork
        execution.scripting.meter.isLongRunning = isLongRunning
    }

    /// Resets this node's counters (CONFIG RESETSTAT).
    package func resetStatistics() { execution.local.statistics = DatabaseStatistics() }
}
