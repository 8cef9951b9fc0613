import Base
import Database
import Structures

/// Checks after each entry that every blocked client wakes on time: none has data, and the state asks its leader for an entry
/// when the first one times out or can claim a stream entry (docs/internals/blocking.md).
final class WaiterAudit: Component {
    /// A blocked command, decoded from its system key.
    private struct Blocked {
        let node: NodeID
        let database: Int
        let type: ValueType?
        let keys: Range<Int>
        var words: [[UInt8]] = []

        init?(_ record: ByteView) {
            var reader: ByteReader = ByteReader(record)
            guard let owner = reader.integer(UInt32.self), reader.bytes(16) != nil, let head = reader.bytes(12),
                let first = reader.variable(),
                let count = reader.variable()
            else { return nil }
            node = NodeID(owner.bigEndian)
            database = Int(head[8])
            type = ValueType(rawValue: head[10])
            keys = Int(first)..<Int(first + count)
            // The user, and the KV.ONCE id.
            if head[11] & 4 != 0 { _ = reader.variable() }
            if head[11] & 2 != 0, reader.bytes(16) != nil, let length = reader.variable() { _ = reader.bytes(Int(length)) }
            for _ in 0..<(reader.variable() ?? 0) {
                guard let length = reader.variable(), let word = reader.bytes(Int(length)) else { return nil }
                words.append(word.array)
            }
        }

        /// The argument after one of XREADGROUP's keywords.
        func option(_ name: StaticString) -> [UInt8]? {
            var place: Int = 1
            while place < keys.lowerBound - 1 {
                func matches(_ name: StaticString) -> Bool { words[place].withView { $0.equalsIgnoringCase(name) } }
                if matches(name) { return words[place + 1] }
                place += matches("group") ? 3 : matches("noack") ? 1 : 2
            }
            return nil
        }

        var text: String { words.map(abbreviated).joined(separator: " ") }
    }

    private let state: StateMachine
    /// When the first client was due after the previous entry, in milliseconds.
    private var firstWakeTime: Int64 = .max
    /// By database and key: the newest entry of a stream when XGROUP SETID had left a reader blocked.
    private var rewound: [[UInt8]: StreamID] = [:]

    init(_ world: World, _ state: StateMachine) {
        self.state = state
        super.init(world)
    }

    func check() throws(Violation) {
        if let bound = options.latencyBound, let slack = world.wallSlack, firstWakeTime < state.time.milliseconds,
            case let delay = state.time.milliseconds - firstWakeTime, delay > (bound.rawValue + 2 * slack.rawValue) / 1_000_000
        {
            throw Violation(.latency, "a blocked client wakes \(delay) ms late")
        }
        firstWakeTime = .max
        if state.waitingCommands == 0 { return rewound.removeAll() }
        for (command, timeout) in waiters {
            guard let command else { throw Violation(.delivery, "a blocked command is malformed") }
            var wakeTime: Int64 = timeout ?? .max
            for key in command.keys where !state.isAbsent(command.node) {
                guard let time = dataTime(command, key: key), !isSkipped(command.words[key], command.database) else { continue }
                if time == .min { throw Violation(.delivery, "\(command.text) stays blocked although it has data") }
                wakeTime = min(wakeTime, time)
            }
            if wakeTime > .max / 1_000 { continue }
            let due: WallTime = WallTime(microseconds: max(wakeTime * 1_000, state.time.microseconds))
            firstWakeTime = min(firstWakeTime, due.milliseconds)
            if state.nextUrgentExpiryTime(upTo: due) == nil || state.nextExpiryTime.map({ $0 > due }) ?? true {
                throw Violation(.delivery, "\(command.text) is due at \(wakeTime), but no entry is planned by then")
            }
        }
    }

    private var waiters: [(command: Blocked?, timeout: Int64?)] {
        var all: [(command: Blocked?, timeout: Int64?)] = []
        state.internals.forEachSystemKey(.waiter) { (_, record: ByteView, timeout: Int64?) in
            all.append((Blocked(record), timeout))
        }
        return all
    }

    /// The streams that have entries for a blocked XREADGROUP: new ones after XGROUP SETID, or pending ones whose claim timer
    /// expires at the end of this log entry.
    var streamsWithUnservedReaders: [KeyContents.Key] {
        waiters.compactMap(\.command).flatMap { (command: Blocked) -> [KeyContents.Key] in
            guard command.type == .stream, let name = command.option("group") else { return [] }
            return command.words[command.keys].compactMap { (key: [UInt8]) in
                guard let entry = key.withView({ state.entry(of: $0, command.database) }), entry.type == .stream,
                    let stream = entry.collection as? StreamValue, let group = name.withView({ stream.group($0) }),
                    stream.entries.lastID ?? .zero > group.lastID
                        || claimTime(command, stream, group) ?? .max <= state.time.milliseconds
                else { return nil }
                return KeyContents.Key(entry, in: command.database)
            }
        }
    }

    /// When a key will have data for the command without another write: `.min` if it has now, and nil for never.
    private func dataTime(_ command: Blocked, key place: Int) -> Int64? {
        let groupName: [UInt8]? = command.type == .stream ? command.option("group") : nil
        guard let entry = command.words[place].withView({ state.entry(of: $0, command.database) }), entry.type == command.type
        else {
            // XREADGROUP fails once its stream is gone.
            return groupName == nil ? nil : .min
        }
        if entry.expiryTime ?? .max <= state.time.milliseconds { return nil }
        guard let stream = entry.collection as? StreamValue else { return .min }
        let newest: StreamID = stream.entries.lastID ?? .zero
        guard let groupName else {
            let after: StreamID? = command.words[place + command.keys.count].withView { StreamID.parse($0)?.id }
            return newest > after ?? .zero ? .min : nil
        }
        guard let group = groupName.withView({ stream.group($0) }) else { return .min }
        if newest > group.lastID {
            // A rollback gives the key a new version, so the stream is remembered until it gets another entry.
            let name: [UInt8] = [UInt8(command.database)] + command.words[place]
            let isRewound: Bool = stream.metadataVersion > entry.version || rewound[name] == newest
            if isRewound { rewound[name] = newest }
            return world.tolerates(.rewoundGroupWakesNoReader, if: isRewound) ? nil : .min
        }
        return claimTime(command, stream, group)
    }

    /// When the command can claim its first pending entry; nil for never.
    private func claimTime(_ command: Blocked, _ stream: StreamValue, _ group: StreamGroup) -> Int64? {
        guard let idleMin = command.option("claim").flatMap({ Int64(String(decoding: $0, as: UTF8.self)) }) else { return nil }
        var first: Int64?
        group.forEachPending { (id: StreamID, pending: StreamPending) in
            if stream.entries.find(id) != nil { first = min(first ?? .max, pending.claimTime(idleMin: max(idleMin, 0))) }
            return true
        }
        return first.map { max($0, 0) }
    }

    /// Whether a lock has kept the key's clients from being served, so that the next unlock retries them.
    private func isSkipped(_ key: [UInt8], _ database: Int) -> Bool {
        var (isListed, hasLocks): (Bool, Bool) = (false, false)
        state.internals.forEachSystemKey(.skippedKey) { (name: ByteView, _, _) in
            isListed = isListed || name.array == [UInt8(database)] + key
        }
        state.internals.forEachSystemKey(.share) { _, _, _ in hasLocks = true }
        return isListed && hasLocks
    }
}
