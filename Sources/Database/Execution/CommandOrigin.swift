import Base

/// The log entry or the read that the running command belongs to, and its time.
@usableFromInline package struct CommandOrigin {
    /// The log item being executed. A read sets only its user, its connection and `tracksAccess`.
    @usableFromInline package private(set) var item: StateMachine.Item = StateMachine.Item()
    /// The index and `CommandBatch` format of its entry.
    package private(set) var entryIndex: LogIndex = .zero
    private(set) var entryFormat: UInt8 = CommandBatch.version
    @usableFromInline package private(set) var isRead: Bool = false
    /// Whether the read only measures a reply for a log entry (`ReplyForecaster`).
    var isForecast: Bool = false
    /// The running transaction consists of commands that were sent one by one (`Share.isRun`).
    var isRun: Bool = false
    @inline(__always) var tracksAccess: Bool { item.tracksAccess }
    private(set) var now: WallTime = WallTime(microseconds: 0)
    private(set) var observedTime: WallTime = WallTime(microseconds: 0)
    /// The time that TIME reports.
    @usableFromInline package var clock: CommandClock = CommandClock()

    @inline(__always)
    mutating func beginEntry(_ index: LogIndex, format: UInt8, time: WallTime) {
        (entryIndex, entryFormat) = (index, format)
        (now, observedTime) = (time, time)
        isRead = false
        item.tracksAccess = true
    }

    /// The log's time decides which keys exist. `readTime` only shortens their remaining TTLs.
    @inline(__always)
    mutating func beginRead(logTime: WallTime, readTime: WallTime, user: UInt64, connection: UInt64, tracksAccess: Bool) {
        now = logTime
        observedTime = max(logTime, readTime)
        isRead = true
        item.tracksAccess = tracksAccess
        item.user = user
        item.connection = connection
    }

    /// Sets the item that the following commands belong to: the entry's next item, or the item of a blocked command being
    /// retried.
    @inline(__always)
    mutating func setItem(_ item: StateMachine.Item) { self.item = item }

    /// Runs the following commands at an earlier time than their entry's, or returns to that.
    mutating func setTime(_ time: WallTime) { (now, observedTime) = (time, time) }

    /// Runs the following commands on behalf of another client, with the current item's permissions.
    mutating func setClient(_ client: ClientReference) {
        (item.owner, item.incarnation, item.connection) = (client.owner, client.incarnation, client.connection)
    }

    package mutating func scriptBegins() { clock.scriptBegins() }
}

extension Execution {
    /// The log item being executed.
    @inline(__always) package var item: StateMachine.Item { origin.item }
    /// Whether the command runs outside the log, and so may only read.
    @inlinable @inline(__always) package var isRead: Bool { origin.isRead }
    /// Whether only this node runs the command, so that the reply may depend on its history.
    package var isLocalRead: Bool { isRead && !origin.isForecast }
    /// The time of the entry or, for a read, of the last entry applied. It decides which keys have expired.
    @inline(__always) package var now: WallTime { origin.now }
    /// `now` in milliseconds since 1970.
    @inline(__always) package var nowMilliseconds: Int64 { origin.now.milliseconds }
    /// The time that TTLs are counted from: `now`, or later for a read.
    @inline(__always) package var observedTime: WallTime { origin.observedTime }
}
