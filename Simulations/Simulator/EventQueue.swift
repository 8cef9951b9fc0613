import Base

/// The pending events, ordered by time and then by insertion. The order is total, so it is the same in every run of a seed.
///
/// It is a binary heap, and events are never cancelled. An event that may become obsolete carries the number of its incarnation,
/// connection or phase, and its handler ignores it if that has ended.
package struct EventQueue<Event: Sendable>: Sendable {
    private struct Item: Sendable {
        var time: Instant
        var sequence: UInt64
        var event: Event

        /// A single number, so that comparison needs no branch.
        private var rank: UInt128 { UInt128(time.nanoseconds) << 64 | UInt128(sequence) }

        func precedes(_ other: Item) -> Bool {
            rank < other.rank
        }
    }

    private var heap: [Item] = []
    /// Events scheduled so far; the number of the last one.
    package private(set) var scheduled: UInt64 = 0

    package init() {}

    /// The number of pending events.
    package var count: Int { heap.count }

    /// When the next event is due, or nil when there is none.
    package var nextTime: Instant? { heap.first?.time }

    /// Adds an event.
    package mutating func schedule(_ event: Event, at time: Instant) {
        scheduled += 1
        let item = Item(time: time, sequence: scheduled, event: event)
        var hole = heap.count
        heap.append(item)
        while hole > 0, item.precedes(heap[(hole - 1) / 2]) {
            heap[hole] = heap[(hole - 1) / 2]
            hole = (hole - 1) / 2
        }
        heap[hole] = item
    }

    /// Removes and returns the next event.
    package mutating func next() -> (time: Instant, sequence: UInt64, event: Event)? {
        guard let first = heap.first, let last = heap.popLast() else { return nil }
        if !heap.isEmpty { sink(last) }
        return (first.time, first.sequence, first.event)
    }

    /// Fills the hole at the root.
    private mutating func sink(_ item: Item) {
        var hole = 0
        while 2 * hole + 1 < heap.count {
            var child = 2 * hole + 1
            if child + 1 < heap.count { child += heap[child + 1].precedes(heap[child]) ? 1 : 0 }
            if item.precedes(heap[child]) { break }
            heap[hole] = heap[child]
            hole = child
        }
        heap[hole] = item
    }
}
