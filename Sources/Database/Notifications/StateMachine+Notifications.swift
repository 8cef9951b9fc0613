import Base

extension StateMachine {
    /// Whether key changes are added to `Deliveries`, for this node's clients with client-side caching. Not replicated.
    package var reportsChanges: Bool {
        get { execution.changeTracker.observers.contains(.caches) }
        set { execution.changeTracker.set(.caches, isActive: newValue) }
    }
}
