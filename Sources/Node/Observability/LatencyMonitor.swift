import Base

/// This node's latency spikes that reached `latency-monitor-threshold` (LATENCY). Keeps the last 160 samples per event, at most
/// one per second.
struct LatencyMonitor {
    /// The longest delay within one second.
    struct Sample {
        let seconds: Int64
        var milliseconds: Int64
    }

    /// The samples of one kind of event.
    struct Event {
        let name: String
        /// Oldest first, at most `samplesMax`.
        var samples: [Sample] = []
        /// The longest delay since the last reset.
        var longest: Int64 = 0
    }

    private static let samplesMax = 160

    /// In order of first appearance. There are only a few kinds.
    private(set) var events: [Event] = []

    /// Notes a delay. As in Redis, only the longest delay of each second is kept.
    mutating func note(_ name: StaticString, _ time: Nanoseconds, seconds: Int64) {
        let milliseconds = Int64(time.rawValue / 1_000_000)
        let name = name.description
        var position = events.firstIndex { $0.name.utf8.elementsEqual(name.utf8) }
        if position == nil {
            position = events.count
            events.append(Event(name: name))
        }
        guard let position else { return }
        events[position].longest = max(events[position].longest, milliseconds)
        if let last = events[position].samples.indices.last, events[position].samples[last].seconds == seconds {
            events[position].samples[last].milliseconds = max(events[position].samples[last].milliseconds, milliseconds)
            return
        }
        if events[position].samples.count == LatencyMonitor.samplesMax { events[position].samples.removeFirst() }
        events[position].samples.append(Sample(seconds: seconds, milliseconds: milliseconds))
    }

    /// Looks up an event by name.
    func event(_ name: ByteView) -> Event? { events.first { $0.name.utf8.elementsEqual(name.array) } }

    /// Resets the named events, or all of them if `names` is empty. Returns how many were reset.
    mutating func reset(_ names: [ByteView]) -> Int {
        let before = events.count
        if names.isEmpty {
            events = []
        } else {
            events.removeAll { event in names.contains { event.name.utf8.elementsEqual($0.array) } }
        }
        return before - events.count
    }
}
