import Structures

/// Counts the streams of a keyspace that need a newer RDB version, because a file names its version before its keys.
///
/// It is not replicated. A stream whose last released entry is trimmed away counts until its groups change again.
struct NewerStreams {
    private var withProducers: Int = 0
    private var withReleasedEntries: Int = 0

    /// The lowest version that can store them all.
    var rdbVersion: UInt16 {
        let type: RDBType =
            withReleasedEntries > 0 ? .streamListpacks5 : withProducers > 0 ? .streamListpacks4 : .streamListpacks2
        return type.version
    }

    /// Call when a stream has arrived, or may have got newer state.
    @inline(__always)
    mutating func count(_ stream: StreamValue) {
        if stream.hasRedis8State || stream.countedRDBVersion != 0 { recount(stream) }
    }

    @inline(never)
    private mutating func recount(_ stream: StreamValue) {
        remove(stream)
        if stream.hasRedis8State { stream.countedRDBVersion = stream.rdbType(versionMax: .max).version }
        add(1, for: stream)
    }

    mutating func remove(_ stream: StreamValue) {
        add(-1, for: stream)
        stream.countedRDBVersion = 0
    }

    private mutating func add(_ change: Int, for stream: StreamValue) {
        if stream.countedRDBVersion == RDBType.streamListpacks4.version { withProducers += change }
        if stream.countedRDBVersion == RDBType.streamListpacks5.version { withReleasedEntries += change }
    }
}
