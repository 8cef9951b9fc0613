import Base
import RESP

/// Remembers which commands keep changing nothing, so that they are tried as polls (docs/internals/read-path.md).
///
/// It is not replicated, and no reply depends on it. A wrong prediction costs a write one read round, so each miss doubles the
/// number of unchanged runs that the next attempt needs. All connections of a node share it, which suits connection pools.
package final class PollPredictor {
    /// Identifies a command together with its database and first key.
    ///
    /// A script has two slots. The one for all its calls finds a script that only reads, whatever its keys. The one for its first
    /// key or argument finds a limiter that refuses one user and admits the others.
    package struct Key {
        /// Never 0, which marks an unused slot.
        fileprivate let hash: UInt32
        /// For a script, the slot of this call; otherwise 0.
        fileprivate let call: UInt32

        /// - Parameter command: nil for a `TransactionItem`, whose first command stands for it.
        package init(_ command: Command?, _ arguments: Arguments, database: Int) {
            if command?.runsScript == true {
                self.init(script: arguments.views)
                return
            }
            var index: Int = 1
            if let command, arguments.count > 2, command.placement != .firstKey {
                index = command.routingKeys(in: arguments).first ?? 1
            }
            self.init(hash: Key.hash(arguments[index], seed: UInt64((command?.index ?? 0) << 4 | database)), call: 0)
        }

        init(script arguments: Arguments.Views) {
            let script: UInt32 = Key.hash(arguments[1], seed: .max)
            self.init(hash: script, call: Key.hash(arguments.count > 3 ? arguments[3] : .empty, seed: UInt64(script)))
        }

        private init(hash: UInt32, call: UInt32) { (self.hash, self.call) = (hash, call) }

        private static func hash(_ bytes: ByteView, seed: UInt64) -> UInt32 {
            UInt32(truncatingIfNeeded: Base.hash(bytes, seed: seed)) | 1 << 31
        }
    }

    private struct Slot {
        var hash: UInt32 = 0
        /// The runs that have changed nothing, since the last change or miss.
        var streak: UInt16 = 0
        /// The length of the last streak, and how many in a row had that length. An idle worker looks for work a fixed number of
        /// times after each job, and then blocks.
        var lastStreak: UInt16 = 0
        var repeats: UInt16 = 0
        var backoff: UInt8 = 0
        var hits: UInt8 = 0

        var expectsNoChange: Bool {
            repeats >> backoff >= 2 && streak <= lastStreak ? streak < lastStreak : streak >> backoff >= 2
        }

        mutating func extendStreak() { if streak < .max { streak += 1 } }

        mutating func endStreak() {
            repeats = streak == lastStreak ? min(repeats, .max - 1) + 1 : 1
            lastStreak = streak
            streak = 0
        }
    }

    /// A new command takes its slot from any other, which then needs two runs to get it back.
    private static var slotCount: Int { 4096 }
    /// At most one run in 256 is a miss.
    private static var backoffMax: UInt8 { 7 }
    /// This many hits undo a miss.
    private static var hitsPerMiss: UInt8 { 16 }

    private var slots: [Slot] = []
    /// Until a script has changed nothing, the others need no lookup.
    package private(set) var knowsScripts: Bool = false

    package init() {}

    /// Nil if the hash has no slot.
    private func place(of hash: UInt32) -> Int? {
        let place: Int = Int(hash) & (PollPredictor.slotCount - 1)
        return hash != 0 && place < slots.count && slots[place].hash == hash ? place : nil
    }

    package func expectsNoChange(_ key: Key) -> Bool {
        guard let place = place(of: key.hash) else { return false }
        return slots[place].expectsNoChange || self.place(of: key.call).map { slots[$0].expectsNoChange } == true
    }

    /// The command goes through the log, although it changes nothing.
    package func noteUnchanged(_ key: Key) {
        if slots.isEmpty { slots = [Slot](repeating: Slot(), count: PollPredictor.slotCount) }
        if key.call != 0 {
            knowsScripts = true
            extendStreak(of: key.call)
        }
        extendStreak(of: key.hash)
    }

    private func extendStreak(of hash: UInt32) {
        let place: Int = Int(hash) & (PollPredictor.slotCount - 1)
        if slots[place].hash != hash { slots[place] = Slot(hash: hash) }
        slots[place].extendStreak()
    }

    package func noteChanged(_ key: Key) {
        guard let first = place(of: key.hash) else { return }
        if slots[first].streak > 0 { slots[first].endStreak() }
        if let call = place(of: key.call), slots[call].streak > 0 { slots[call].endStreak() }
    }

    /// A poll was answered, or has missed and goes through the log.
    package func notePoll(_ key: Key, isHit: Bool) {
        // Of a script's slots, only one that has made the prediction answers for it.
        if let place = place(of: key.hash), key.call == 0 || slots[place].expectsNoChange { notePoll(at: place, isHit: isHit) }
        if let place = place(of: key.call), slots[place].expectsNoChange { notePoll(at: place, isHit: isHit) }
    }

    private func notePoll(at place: Int, isHit: Bool) {
        if !isHit {
            slots[place].endStreak()
            slots[place].backoff = min(slots[place].backoff + 1, PollPredictor.backoffMax)
            slots[place].hits = 0
            return
        }
        slots[place].extendStreak()
        if slots[place].backoff > 0 {
            slots[place].hits = (slots[place].hits + 1) % PollPredictor.hitsPerMiss
            if slots[place].hits == 0 { slots[place].backoff -= 1 }
        }
    }
}
