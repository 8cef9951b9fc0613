import Base
import Database

/// Checks that blocked clients are served in FIFO order: a client must not leave a key's queue with an element while an earlier
/// client stays. A client that blocks on several keys is exempt. When one key wakes it, it pops from the first non-empty key, as
/// in Redis 7.2.
///
/// It inspects a node's queues after each turn that applied exactly one entry. Over several entries, a node may be declared
/// absent and return. The clients of an absent node leave their queues but stay blocked.
struct WaitingOrder {
    private struct Seen {
        var generation: UInt64
        var appliedIndex: LogIndex
        var lines: [[ClientReference]]
    }

    private var seen: [Seen?]
    /// The number of clients seen leaving a queue.
    private(set) var left = 0

    init(machines: Int) { seen = [Seen?](repeating: nil, count: machines) }

    /// Compares a node's queues with the previous ones. Returns the clients that overtook another, each with the index of its
    /// key.
    ///
    /// - Parameter waits: whether a client is still blocked, even if it is in no queue.
    mutating func look(
        _ machine: Int, generation: UInt64, appliedIndex: LogIndex, _ lines: [[ClientReference]],
        _ waits: (ClientReference) -> Bool
    ) -> [(place: Int, client: ClientReference)] {
        defer { seen[machine] = Seen(generation: generation, appliedIndex: appliedIndex, lines: lines) }
        guard let before = seen[machine], before.generation == generation, before.appliedIndex.next == appliedIndex else {
            return []
        }
        var overtakers: [(place: Int, client: ClientReference)] = []
        for (place, line) in lines.enumerated() {
            var earlierClientStays = false
            for client in before.lines[place] {
                if line.contains(client) {
                    earlierClientStays = true
                } else if !waits(client) {
                    left += 1
                    let isElsewhere = before.lines.indices.contains { $0 != place && before.lines[$0].contains(client) }
                    if earlierClientStays && !isElsewhere { overtakers.append((place, client)) }
                }
            }
        }
        return overtakers
    }
}
