/// How the memory limits apply to the running script.
struct ScriptMemory {
    /// Whether the script has `allow-oom` or has written already. It then ignores `maxmemory`, so that it stays atomic.
    private(set) var ignoresMaxmemory: Bool = false
    /// The bytes that the script's calls keep in memory until the script ends.
    private(set) var heldBytes: Int = 0

    mutating func begin(allowsOOM: Bool) {
        ignoresMaxmemory = allowsOOM
        heldBytes = 0
    }

    mutating func noteWrite() { ignoresMaxmemory = true }

    mutating func hold(bytes: Int) { heldBytes &+= bytes }
}
