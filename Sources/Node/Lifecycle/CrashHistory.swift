import Base
import Health

/// Counts the recent incarnations that ended without a graceful shutdown, in memory that outlives the process (`ApplyMarker`).
///
/// A crash is noticed, and dated, at the next start. Nothing but the health report depends on it, so it need not survive a power loss.
struct CrashHistory {
    /// More crashes than this are counted as this many.
    static let crashesMax: Int = 63
    static let byteCount: Int = 8 * (1 + crashesMax)

    /// Word 0 is 1 from a start until a graceful shutdown begins. The others are Unix times of crashes in milliseconds, newest first.
    private let words: UnsafeMutablePointer<Int64>

    /// - Parameter memory: `byteCount` bytes, aligned to 8. They are zeros, or the history of an earlier process.
    init(memory: UnsafeMutableRawPointer) { words = memory.bindMemory(to: Int64.self, capacity: 1 + CrashHistory.crashesMax) }

    /// Call once the node has recovered. A start that fails before that leaves the node down, which is a finding of its own.
    func noteStart(at now: WallTime) {
        if words[0] != 0 {
            for index in (2...CrashHistory.crashesMax).reversed() { words[index] = words[index - 1] }
            words[1] = now.milliseconds
        }
        words[0] = 1
    }

    func noteShutdown() { words[0] = 0 }

    func recentCrashes(at now: WallTime) -> Int {
        // The clock may have been set back since, and the cluster's time may be behind this node's.
        let window: Int64 = Int64(NodeReport.crashWindowSeconds) * 1000
        let recent: Range<Int64> = (now.milliseconds - window)..<(now.milliseconds + window)
        return (1...CrashHistory.crashesMax).count { words[$0] != 0 && recent.contains(words[$0]) }
    }
}
