/// The state of CLIENT REPLY. A command whose reply is skipped is in flight alone, so no request needs a mark of its own.
struct ReplyMode {
    private(set) var isOff: Bool = false
    /// Set while CLIENT REPLY SKIP itself runs.
    private var skipsNext: Bool = false
    private(set) var skipsCurrent: Bool = false

    @inline(__always) var discards: Bool { isOff || skipsCurrent }

    mutating func turnOff() { isOff = true }
    mutating func skipNext() { skipsNext = !isOff }

    mutating func turnOn() {
        isOff = false
        skipsCurrent = false
    }

    /// For RESET, whose own reply may still be skipped.
    mutating func reset() { isOff = false }

    @inline(__always)
    mutating func commandEnded() {
        skipsCurrent = skipsNext
        skipsNext = false
    }
}
