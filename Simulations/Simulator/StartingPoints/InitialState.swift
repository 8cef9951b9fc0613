/// The values of the keys when the clients start. In a run that continues from a snapshot, they are known only once the new
/// leader has decided which inherited log entries are committed.
struct InitialState {
    /// The clients wait while this is true.
    private(set) var isUndecided: Bool
    /// The value of each modelled key.
    private(set) var values: [KeyValue]
    /// Whether the run inherited keys with a TTL, whose expiry times the checkers do not know.
    private(set) var hasExpiringKeys = false

    init(keys: Int, isInherited: Bool) {
        isUndecided = isInherited
        values = [KeyValue](repeating: .absent, count: keys)
    }

    mutating func decide(_ values: [KeyValue], hasExpiringKeys: Bool) {
        (isUndecided, self.values, self.hasExpiringKeys) = (false, values, hasExpiringKeys)
    }
}
