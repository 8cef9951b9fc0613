import Base

/// Decides from recent write latencies whether log writes run inline or on the disk thread.
///
/// Inline is faster while a write takes a fraction of a millisecond; on a slow disk it would delay heartbeats and reads. A few
/// slow writes, such as a journal commit, change nothing: most of a window must be slow.
struct DiskModeChooser {
    /// Whether writes run inline now.
    private(set) var isInline: Bool
    /// The operator chose a mode other than `auto`, so latencies never change it.
    private let isFixed: Bool
    /// One bit for each of the last 32 writes, set if it was slow.
    private var slow: UInt32 = 0
    /// The number of writes until the mode may change again.
    private var untilDecision = 32

    /// A write that takes longer is slow.
    static let threshold = Nanoseconds.milliseconds(1)

    init(mode: DiskMode, probed: Nanoseconds) {
        isFixed = mode != .auto
        isInline = mode == .inline || (mode == .auto && probed <= DiskModeChooser.threshold)
    }

    /// Records a write's latency. True if the mode changed.
    mutating func note(_ time: Nanoseconds) -> Bool {
        if isFixed { return false }
        slow = slow << 1 | (time > DiskModeChooser.threshold ? 1 : 0)
        untilDecision -= 1
        // A full window must pass between two changes, so that the mode does not flap.
        if untilDecision > 0 { return false }
        let count = slow.nonzeroBitCount
        if isInline ? count <= 20 : count >= 4 {
            untilDecision = 1
            return false
        }
        isInline.toggle()
        untilDecision = 32
        return true
    }
}
