import Base

/// A connection's CLIENT TRACKING settings.
final class ClientTracking {
    struct Options: OptionSet {
        let rawValue: UInt8
        /// BCAST: the client gets invalidations for all keys with its prefixes, whether or not it has read them.
        static let broadcasts = Options(rawValue: 1)
        /// OPTIN: only keys read directly after CLIENT CACHING YES are tracked.
        static let optIn = Options(rawValue: 2)
        /// OPTOUT: keys read directly after CLIENT CACHING NO are not tracked.
        static let optOut = Options(rawValue: 4)
        /// NOLOOP: the client gets no invalidations for its own writes.
        static let noLoop = Options(rawValue: 8)
        /// GROUPS: a change to a stream's consumer groups invalidates its key, for all tracking clients of the node. With it,
        /// BCAST covers only the node's shard.
        static let groups = Options(rawValue: 128)
    }

    /// The command to which CLIENT CACHING applies.
    enum Caching {
        case none
        /// The next command to be dispatched.
        case next
        /// The command that was dispatched last.
        case present
    }

    var options: Options = []
    /// The REDIRECT target, which gets the invalidations instead; 0 for none.
    var redirection: UInt64 = 0
    /// The REDIRECT target has closed.
    var isBroken = false
    var caching = Caching.none
    /// The positions (`RequestQueue.answeredCount`) of the commands in flight to which CLIENT CACHING applies.
    private var cachingPositions: RingBuffer<UInt64> = RingBuffer()
    /// The BCAST prefixes, sorted.
    var prefixes: [[UInt8]] = []
    /// `KeyTracker.prefixChanges` when it last got a prefix; 0 if it has none.
    var prefixesAddedIn: UInt64 = 0
    var remoteReads: ReadsInFlight = ReadsInFlight()
    /// Its tracked scripts in other shards have positions before this one.
    var scriptsBefore: UInt64 = 0
    /// It is in `KeyTracker.remoteReaders`.
    var isRemoteReader: Bool = false

    /// The tracking flags in CLIENT LIST.
    var marks: String { "t" + (isBroken ? "R" : "") + (options.contains(.broadcasts) ? "B" : "") }

    /// Whether the keys that the command at this position reads are tracked.
    func notesKeys(at position: UInt64) -> Bool {
        if options.contains(.broadcasts) { return false }
        forgetCaching(before: position)
        let isGiven: Bool = cachingPositions.first == position
        return options.contains(.optIn) ? isGiven : !options.contains(.optOut) || !isGiven
    }

    /// Call after a local command. If it was CLIENT CACHING, that applies to the command at `position`.
    func applyCaching(at position: UInt64, answered: UInt64) {
        if caching != .next || cachingPositions.last == position { return }
        forgetCaching(before: answered)
        cachingPositions.append(position)
    }

    /// The command after CLIENT CACHING has been dispatched. If it was answered at once, it took no position and leaves none marked.
    func endCaching(nextPosition: UInt64) {
        caching = .none
        if cachingPositions.last == nextPosition { _ = cachingPositions.popLast() }
    }

    private func forgetCaching(before position: UInt64) {
        while let first = cachingPositions.first, first < position { _ = cachingPositions.popFirst() }
    }

    /// Call when a command is dispatched. A preceding CLIENT CACHING applies to that command only.
    func noteCommand() {
        if caching == .next { caching = .present }
    }
}
