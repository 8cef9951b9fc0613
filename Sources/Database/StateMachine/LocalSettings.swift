import Base

/// What one node wants to hear from its state machine. These settings are not replicated, and no reply or state depends on them.
package struct LocalSettings {
    /// The node incarnation whose connections get `Deliveries`.
    let audience: (owner: NodeID, incarnation: Incarnation)
    /// Whether key changes are added to `Deliveries`, for clients with client-side caching.
    package var reportsChanges: Bool = false
    /// Whether the commands that scripts call are added to `Deliveries`, for MONITOR.
    package var showsCalls: Bool = false

    package init(owner: NodeID, incarnation: Incarnation) { audience = (owner, incarnation) }
}

// Other modules can change what is local to a state machine only through these methods and `scriptSlice`.
extension StateMachine {
    package func configure(_ settings: LocalSettings) {
        execution.deliveries.audience = settings.audience
        execution.deliveries.showsCalls = settings.showsCalls
        execution.changeTracker.set(.caches, isActive: settings.reportsChanges)
    }

    /// Sets the callbacks of `ScriptMeter`.
    package func meterScripts(willWork: @escaping () -> Void, isTurnLong: (() -> Bool)?) {
        execution.scripting.meter.willWork = willWork
        execution.scripting.meter.isTurnLong = isTurnLong
    }

    /// CONFIG RESETSTAT.
    package func resetStatistics() { execution.statistics = DatabaseStatistics() }
}
