import Base
import RESP

/// Remembers which commands keep changing nothing, so that they are tried as polls (docs/internals/read-path.md).
///
/// It is not replicated, and no reply depends on it. A wrong prediction costs a write one read round, so each miss doubles the
/// number of unchanged runs that the next attempt needs. All connections of a node share it, which suits connection pools.
package final class PollPredictor {
    /// Identifies a command together with its database and first key.
    package struct Key {
        /// Never 0, which marks an unused slot.
        fileprivate let hash: UInt32

        fileprivate init(_ hash: UInt64) { self.hash = UInt32(truncatingIfNeeded: hash) | 1 << 31 }

        /// - Parameter command: nil for a `TransactionItem`, whose first command stands for it.
        package init(_ command: Command?, _ arguments: Arguments, database: Int) {
            var index: Int = 1
            if let command, arguments.count > 2, command.placement != .firstKey {
                index = command.routingKeys(in: arguments).first ?? 1
            }
            self.init(Base.hash(arguments[index], seed: UInt64((command?.index ?? 0) << 4 | database)))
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

    /// Nil if the key has no slot.
    private func place(of key: Key) -> Int? {
        let place: Int = Int(key.hash) & (PollPredictor.slotCount - 1)
        return place < slots.count && slots[place].hash == key.hash ? place : nil
    }

    package func expectsNoChange(_ key: Key) -> Bool {
        place(of: key).map { slots[$0].expectsNoChange } ?? false
    }

    /// The command goes through the log, although it changes nothing.
    package func noteUnchanged(_ key: Key) {
        if slots.isEmpty { slots = [Slot](repeating: Slot(), count: PollPredictor.slotCount) }
        let place: Int = Int(key.hash) & (PollPredictor.slotCount - 1)
        if slots[place].hash != key.hash { slots[place] = Slot(hash: key.hash) }
        slots[place].extendStreak()
    }

    package func noteChanged(_ key: Key) {
        if let place = place(of: key), slots[place].streak > 0 { slots[place].endStreak() }
    }

    /// A poll was answered, or has missed and goes through the log.
    package func notePoll(_ key: Key, isHit: Bool) {
        guard let place = place(of: key) else { return }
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

    // MARK: scripts

    // A script has two slots. The one for all its calls finds a script that only reads, whatever its keys. The one for its first
    // key or argument finds a limiter that refuses one user and admits the others.

    private static func key(ofScript arguments: Arguments.Views) -> Key { Key(hash(arguments[1], seed: .max)) }

    private static func key(ofCall arguments: Arguments.Views, _ script: Key) -> Key {
        Key(hash(arguments.count > 3 ? arguments[3] : .empty, seed: UInt64(script.hash)))
    }

    package func expectsNoChange(ofScript arguments: Arguments.Views) -> Bool {
        let script: Key = PollPredictor.key(ofScript: arguments)
        return place(of: script) != nil
            && (expectsNoChange(script) || expectsNoChange(PollPredictor.key(ofCall: arguments, script)))
    }

    /// A script has run through the log.
    func noteScript(_ arguments: Arguments.Views, hasChanged: Bool) {
        let script: Key = PollPredictor.key(ofScript: arguments)
        if hasChanged && place(of: script) == nil { return }
        let call: Key = PollPredictor.key(ofCall: arguments, script)
        if hasChanged {
            noteChanged(call)
            noteChanged(script)
        } else {
            knowsScripts = true
            noteUnchanged(call)
            noteUnchanged(script)
        }
    }

    package func notePoll(ofScript arguments: Arguments.Views, isHit: Bool) {
        let script: Key = PollPredictor.key(ofScript: arguments)
        // Only the slot that has made the prediction answers for it.
        for key in [script, PollPredictor.key(ofCall: arguments, script)] where expectsNoChange(key) {
            notePoll(key, isHit: isHit)
        }
    }
}
