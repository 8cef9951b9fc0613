import Base

/// When each part of the log was committed. Only runs with a latency bound fill it.
struct CommitTimes {
    private var commits: [(at: Instant, index: LogIndex)] = []

    var first: Instant? { commits.first?.at }

    mutating func note(committedThrough index: LogIndex, at time: Instant) {
        if commits.last?.index != index { commits.append((time, index)) }
    }

    func time(of index: LogIndex) -> Instant? { commits.first { $0.index >= index }?.at }
}
