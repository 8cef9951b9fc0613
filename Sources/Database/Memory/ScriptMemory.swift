/// How the memory limits apply to the running script.
struct ScriptMemory {
    /// Whether the script has `allow-oom`, has written already, or is part of an admitted transaction. It then ignores
    /// `maxmemory`, so that it stays atomic.
    private(set) var ignoresMaxmemory: Bool = false
    /// The bytes that the script's calls keep in memory until the script ends.
    private(set) var heldBytes: Int = 0
    /// Whether memory was available when the latest transaction was admitted.
    var isTransactionAdmitted: Bool = false

    mutating func begin(allowsOOM: Bool) {
        ignoresMaxmemory = allowsOOM
        heldBytes = 0
    }

    mutating func noteWrite() { ignoresMaxmemory = true }

    mutating func hold(bytes: Int) { heldBytes &+= bytes }
}
