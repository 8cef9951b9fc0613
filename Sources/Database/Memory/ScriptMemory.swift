/// How the memory limits apply to the running script.
struct ScriptMemory {
    /// Whether the script has `allow-oom`, has written already, or is part of an admitted transaction. It then ignores
    /// `maxmemory`, so that it stays atomic.
    private(set) var ignoresMaxmemory: Bool = false
    /// The bytes that the script's calls keep in memory until the script ends.
    private(set) var heldBytes: Int = 0
    /// Whether memory was available when the latest transaction was admitted.
    var isTransactionAdmitted: Bool = false
    private(set) var mayAddData: Bool = false
    /// Whether the script pops, or removes elements after an earlier call, as with LRANGE and LTRIM. Set only while memory is tight.
    private(set) var isConsumer: Bool = false
    /// The values of the `MemoryBudget` when the script started.
    private(set) var charged: Int = 0
    private(set) var drainRemaining: Int = 0
    private var receivedBytes: Int = 0
    /// The replies that the script has received up to its last command that deletes data. They stand for the memory that it has freed.
    private(set) var takenBytes: Int = 0

    mutating func willCall(_ command: Command) {
        guard command.keyFlags.contains(.delete), command.definition.group != .generic else { return }
        if command.keyFlags.contains(.access) || receivedBytes > 0 { isConsumer = true }
    }

    mutating func noteCall(replyBytes: Int, removes: Bool) {
        receivedBytes &+= replyBytes
        if removes { takenBytes = receivedBytes }
    }

    mutating func begin(allowsOOM: Bool, mayAddData: Bool, _ budget: MemoryBudget) {
        self.mayAddData = mayAddData
        isConsumer = false
        charged = budget.charged
        drainRemaining = budget.drainRemaining
        receivedBytes = 0
        takenBytes = 0
        ignoresMaxmemory = allowsOOM
        heldBytes = 0
    }

    mutating func noteWrite() { ignoresMaxmemory = true }

    mutating func hold(bytes: Int) { heldBytes &+= bytes }
}
