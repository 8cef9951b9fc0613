import Base

extension StateMachine {
    /// Whether key changes are added to `Deliveries`, for this node's clients with client-side caching. Not replicated.
    package var reportsChanges: Bool {
        get { execution.observers.contains(.caches) }
        set { if newValue { execution.observers.insert(.caches) } else { execution.observers.remove(.caches) } }
    }
}
