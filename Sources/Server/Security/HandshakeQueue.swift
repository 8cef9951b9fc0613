import Base

/// Handshakes whose input waits for a turn with time left.
///
/// The oldest connection goes first, so a handshake that has begun is finished before more work is started.
struct HandshakeQueue {
    private let turnTime: Nanoseconds
    private var spentNanoseconds: UInt64 = 0
    /// Newest first.
    private var waiting: [Handshake] = []

    init(turnTime: Nanoseconds) { self.turnTime = turnTime }

    var isEmpty: Bool { waiting.isEmpty }
    var hasTime: Bool { spentNanoseconds < turnTime.rawValue }

    mutating func beginTurn() { spentNanoseconds = 0 }
    mutating func spend(_ time: Nanoseconds) { spentNanoseconds += time.rawValue }

    mutating func add(_ handshake: Handshake) {
        if handshake.isQueued { return }
        handshake.isQueued = true
        waiting.insert(handshake, at: place(of: handshake))
    }

    mutating func remove(_ handshake: Handshake) {
        if !handshake.isQueued { return }
        handshake.isQueued = false
        let removed: Handshake = waiting.remove(at: place(of: handshake))
        check(removed === handshake, "a queued handshake is at the place of its number")
    }

    /// Nil if none waits, or the turn has no time left.
    mutating func takeNext() -> Handshake? {
        guard hasTime, let handshake = waiting.popLast() else { return nil }
        handshake.isQueued = false
        return handshake
    }

    private func place(of handshake: Handshake) -> Int {
        var (low, high): (Int, Int) = (0, waiting.count)
        while low < high {
            let middle: Int = (low + high) / 2
            if waiting[middle].number > handshake.number { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
