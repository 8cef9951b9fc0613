/// Counts the changes to keys, and tracks which observers must be notified of them (`Execution.noteChange`).
struct ChangeTracker {
    private(set) var count: UInt64 = 0
    private(set) var observers: Observers = []
    private(set) var audit: ChangeAudit?
    var barriers: VersionBarriers = VersionBarriers()

    @inline(__always)
    mutating func countChange() { count += 1 }

    /// Continues the count of a state that is being loaded.
    mutating func restore(count: UInt64) { self.count = count }

    mutating func set(_ observer: Observers, isActive: Bool) {
        if isActive { observers.insert(observer) } else { observers.remove(observer) }
    }

    mutating func attach(_ audit: ChangeAudit) {
        self.audit = audit
        observers.insert(.audit)
    }
}

extension Execution {
    /// The number of changes to keys since the cluster began, which is also the newest key version.
    @inline(__always) package var changes: UInt64 { changeTracker.count }
    @inline(__always) var isObserved: Bool { changeTracker.observers.rawValue != 0 }
}
