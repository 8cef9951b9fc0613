import Base

/// The clock behind TIME. Each TIME call gets a distinct microsecond, although a whole log entry or batch of reads has one
/// timestamp.
///
/// It can run ahead of the entry's time by one microsecond for each such command. Expiry never uses it, so a flood of TIME can't
/// expire keys early.
@usableFromInline package struct CommandClock {
    /// The earliest time for the next command in the log. Replicated.
    private var nextInLog: Int64 = 0
    /// The earliest time for this node's next read. Not replicated.
    private var nextRead: Int64 = 0
    /// The running script's time, fixed by its first TIME call.
    private var scriptTime: Int64?
    /// Whether a read returned a time that this node has not proposed to the log yet.
    package private(set) var hasUnannouncedRead: Bool = false

    /// The name of `nextInLog` in a serialized state.
    static let serializedName: StaticString = "next-command-time"

    /// Whether the running script has called TIME.
    package var hasScriptTime: Bool { scriptTime != nil }

    /// A script keeps one time from its start to its end.
    mutating func scriptBegins() { scriptTime = nil }

    /// The time of the running command, at or after `earliest`.
    mutating func time(from earliest: Int64, isRead: Bool, isInScript: Bool) -> Int64 {
        if isInScript, let scriptTime { return scriptTime }
        var time = max(earliest, nextInLog)
        if isRead {
            time = max(time, nextRead)
            nextRead = time + 1
            hasUnannouncedRead = true
        } else {
            nextInLog = time + 1
        }
        if isInScript { scriptTime = time }
        return time
    }

    /// The argument of `InternalCommand.readTime`, which the node proposes ahead of its next write so that the write gets a later
    /// time than its reads.
    package mutating func announceReads() -> UInt64 {
        hasUnannouncedRead = false
        return UInt64(nextRead)
    }

    /// Ensures that later commands in the log get a time of at least `floor`. Returns false if `floor` is out of range.
    @discardableResult mutating func raise(to floor: UInt64) -> Bool {
        if floor >= StateLoader.counterLimit { return false }
        nextInLog = max(nextInLog, Int64(floor))
        return true
    }

    /// The value that a serialized state must store; nil once the state's own time has caught up.
    func serializedValue(at time: WallTime) -> Int? { nextInLog > time.microseconds ? Int(nextInLog) : nil }

    /// Copies the read clock from the state that this one replaces, so that TIME does not go backwards on this node.
    package mutating func continueReads(of earlier: CommandClock) {
        (nextRead, hasUnannouncedRead) = (earlier.nextRead, earlier.hasUnannouncedRead)
    }
}

extension Execution {
    /// The reply of TIME. Before cluster version 4, all commands of a log entry got the entry's time.
    package func commandTime() -> WallTime {
        if !isRead && clusterVersion < .distinctCommandTimes { return observedTime }
        let isInScript = isInScript
        return WallTime(
            microseconds: origin.clock.time(from: observedTime.microseconds, isRead: isLocalRead, isInScript: isInScript))
    }
}
