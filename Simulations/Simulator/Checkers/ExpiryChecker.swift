import Base
import Database

/// Tracks the keys with a TTL and checks every read of them.
struct ExpiryChecker {
    private struct Entry {
        var value: [UInt8]
        var lifetime: Nanoseconds
        var sentAt: Instant
        var setAt: Instant?
        /// When a reader first learnt that the key was gone after it had been set.
        var goneAt: Instant?
        var mayExist = true
        /// Nil if it is unknown, because slots move.
        var shard: ShardID?
        /// The last PTTL reply, when it arrived, and which leader's clock it used.
        var left: (milliseconds: Int64, at: Instant, clock: Int)?
    }

    private var entries: [Entry] = []
    /// The last acknowledged SET in each shard.
    private var lastWrites: [ShardID: (sentAt: Instant, setAt: Instant)] = [:]

    var count: Int { entries.count }

    /// When the last key expires, ignoring clock differences.
    private(set) var lastEnd = Instant(nanoseconds: 0)

    /// The key prefix. A run that continues an earlier one uses a different prefix.
    private let prefix: String

    init(prefix: String = "expiring:") { self.prefix = prefix }

    func name(_ number: Int) -> [UInt8] { Array("\(prefix)\(number)".utf8) }

    /// Notes that a key is being set. Returns its number.
    mutating func set(value: [UInt8], lifetime: Nanoseconds, at time: Instant) -> Int {
        entries.append(Entry(value: value, lifetime: lifetime, sentAt: time))
        lastEnd = max(lastEnd, time + lifetime)
        return entries.count - 1
    }

    /// The key was set.
    mutating func acknowledged(_ number: Int, by shard: ShardID?, at time: Instant) {
        (entries[number].setAt, entries[number].shard) = (time, shard)
        if let shard { lastWrites[shard] = (entries[number].sentAt, time) }
    }

    /// The key was certainly not set.
    mutating func refused(_ number: Int) { entries[number].mayExist = false }

    /// Whether the key's SET was acknowledged before `time`.
    func wasSet(_ number: Int, before time: Instant) -> Bool { entries[number].setAt.map { $0 < time } ?? false }

    /// Whether the key's TTL has certainly ended by the real time.
    func isDue(_ number: Int, at time: Instant) -> Bool {
        entries[number].setAt.map { $0 + entries[number].lifetime < time } ?? false
    }

    /// Checks a reply to PTTL: it must follow the real time, and not exceed the key's TTL or an earlier reply from any node.
    ///
    /// - Parameter clock: identifies the leader whose clock the reply uses; nil if that is unknown.
    mutating func lifetime(_ number: Int, _ reply: Reply, sentAt: Instant, at time: Instant, clock: Int?, slack: Nanoseconds?)
        throws(Violation)
    {
        let entry = entries[number]
        guard case .integer(let left) = reply, left != -1, left <= entry.lifetime.rawValue / 1_000_000 else {
            throw Violation(.expiry, "PTTL of \(abbreviated(name(number))) is answered with \(reply)")
        }
        if left >= 0, let slack, let setAt = entry.setAt {
            let (span, margin): (Nanoseconds, Nanoseconds) = (
                .milliseconds(UInt64(left)), Nanoseconds(slack.rawValue + 2_000_000)
            )
            let isTooShort: Bool = time + span + margin < entry.sentAt + entry.lifetime
            if isTooShort || left > 1 && sentAt + span > setAt + entry.lifetime + margin {
                throw Violation(
                    .expiry,
                    "\(abbreviated(name(number))) was set at \(seconds(setAt)) for \(entry.lifetime.rawValue / 1_000_000) ms, "
                        + "and has \(left) ms left at \(seconds(time))")
            }
        }
        guard left >= 0, let clock else { return }
        if let before = entry.left, before.clock == clock, before.at < sentAt, left > before.milliseconds {
            throw Violation(
                .expiry,
                "\(abbreviated(name(number))) had \(before.milliseconds) ms left at \(seconds(before.at)), and has \(left) now")
        }
        entries[number].left = (left, time, clock)
    }

    /// Checks a read that was sent at `sentAt` and answered at `time`.
    ///
    /// - Parameters:
    ///   - slack: how much wall clocks may differ; nil once one has jumped.
    ///   - lateness: how long a read may still return an expired key; nil for no limit.
    mutating func read(
        _ number: Int, _ reply: Reply, sentAt: Instant, at time: Instant, slack: Nanoseconds?, lateness: Nanoseconds? = nil
    ) throws(Violation) {
        let entry = entries[number]
        let name = String(decoding: self.name(number), as: UTF8.self)
        switch reply {
        case .bulk(let bytes):
            if bytes != entry.value || !entry.mayExist {
                throw Violation(.expiry, "\(name) holds \(abbreviated(bytes)), which was never written to it")
            }
            // The log's time decides whether a key exists, and every write to that log advances it to its leader's clock.
            if let slack, let setAt = entry.setAt, let write = entry.shard.flatMap({ lastWrites[$0] }), write.setAt < sentAt,
                write.sentAt > setAt + entry.lifetime + slack + .milliseconds(2)
            {
                throw Violation(
                    .expiry,
                    "\(name) was set before \(seconds(setAt)) for \(entry.lifetime.rawValue / 1_000_000) ms, and outlives a write "
                        + "sent at \(seconds(write.sentAt))")
            }
            if let slack, let lateness, let setAt = entry.setAt, sentAt > setAt + entry.lifetime + slack + lateness {
                throw Violation(
                    .expiry,
                    "\(name) was set before \(seconds(setAt)) for \(entry.lifetime.rawValue / 1_000_000) ms, and a read that was "
                        + "sent at \(seconds(sentAt)) returns it")
            }
            if let gone = entry.goneAt, gone < sentAt {
                throw Violation(.expiry, "\(name) was gone at \(seconds(gone)) and is back at \(seconds(time))")
            }
        case .null:
            guard let setAt = entry.setAt, setAt < sentAt else { return }
            if let slack, time + slack + .milliseconds(2) < entry.sentAt + entry.lifetime {
                throw Violation(
                    .expiry,
                    "\(name) was set after \(seconds(entry.sentAt)) for \(entry.lifetime.rawValue / 1_000_000) ms and is gone at "
                        + seconds(time))
            }
            entries[number].goneAt = min(entry.goneAt ?? time, time)
        default: throw Violation(.reply, "a read of \(name) is answered with \(reply)")
        }
    }
}
