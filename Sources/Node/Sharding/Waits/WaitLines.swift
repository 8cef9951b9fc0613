import Base
import Database
import Structures

/// A blocking command with keys in several shards, on the node that has its connection.
final class CrossShardWait {
    enum Phase {
        case sleeping
        /// It is listed for its next round of probes.
        case woken
        case probing
        /// Its attempt is in flight, as an ordinary command of the connection.
        case attempting
        case ended
    }

    /// The outcome of one key's probe.
    enum Finding: Equatable {
        case unanswered
        case nothing
        case data(clients: Int)
        /// The key is locked or has moved, so only an attempt can tell.
        case unknown
    }

    let connection: ConnectionID
    /// `RequestQueue.answeredCount` until the command is answered.
    let position: UInt64
    /// The header of its log item.
    let item: CommandBatch.Item
    let deadline: Instant
    let byteCount: Int
    var command: BlockingCommand
    var phase: Phase = .sleeping
    /// It has found no data at least once.
    var isBlocked: Bool = false
    /// A key has changed since its probes were sent.
    var isOutdated: Bool = false
    var retryAt: Instant = .never
    /// When XREADGROUP can claim an entry, by its last round of probes.
    var claimAt: Instant = .never
    /// Counts the rounds of probes, so that a late reply is ignored.
    var round: Int = 0
    var findings: [Finding] = []
    /// The attempts that got nothing since a round last found nothing.
    var misses: Int = 0
    /// The positions of the `unknown` keys that it has attempted since it last slept. They must not starve the later keys.
    var attempted: Set<Int> = []

    init(_ command: BlockingCommand, item: CommandBatch.Item, of client: ClientConnection, now: Instant) {
        self.command = command
        self.item = item
        byteCount = command.byteCount
        connection = client.id
        position = client.requests.answeredCount
        // The larger timeouts exceed 30 years, and could overflow.
        deadline = (1..<1 << 40).contains(command.milliseconds) ? now + .milliseconds(UInt64(command.milliseconds)) : .never
    }
}

/// For each key, the waits that compete for its data, in order of arrival. Only the first of a line follows the key's changes.
struct WaitLines {
    private struct Name: Hashable {
        let key: [UInt8]
        let database: Int
        let type: ValueType
        let group: GroupRead?
        let consumes: Bool

        init(_ key: [UInt8], _ wait: CrossShardWait) {
            (self.key, database, type) = (key, wait.item.database, wait.command.type)
            (group, consumes) = (wait.command.group, wait.command.consumes)
        }
    }

    private var lines: [Name: [CrossShardWait]] = [:]
    /// A reported change names only the key.
    private var names: [[UInt8]: [Name]] = [:]

    var isEmpty: Bool { lines.isEmpty }

    mutating func add(_ wait: CrossShardWait) {
        for key in wait.command.keys {
            let name: Name = Name(key, wait)
            if lines[name] == nil { names[key, default: []].append(name) }
            if lines[name]?.last !== wait { lines[name, default: []].append(wait) }
        }
    }

    /// Returns the waits that have become the first of a line.
    mutating func remove(_ wait: CrossShardWait) -> [CrossShardWait] {
        var successors: [CrossShardWait] = []
        for key in wait.command.keys {
            let name: Name = Name(key, wait)
            guard let place = lines[name]?.firstIndex(where: { $0 === wait }) else { continue }
            lines[name]?.remove(at: place)
            if let first = lines[name]?.first {
                if place == 0 && name.consumes { successors.append(first) }
                continue
            }
            lines[name] = nil
            names[key]?.removeAll { $0 == name }
            if names[key]?.isEmpty == true { names[key] = nil }
        }
        return successors
    }

    /// Whether it follows the changes of any key. Every XREAD does, because it leaves the data for the others.
    func isFirst(_ wait: CrossShardWait) -> Bool {
        !wait.command.consumes || wait.command.keys.contains { lines[Name($0, wait)]?.first === wait }
    }

    func followers(of key: [UInt8]) -> [CrossShardWait] {
        (names[key] ?? []).flatMap { lines[$0]?.prefix($0.consumes ? 1 : .max) ?? [] }
    }

    /// The first waits in one of a wait's lines.
    func first(_ count: Int, for key: [UInt8], like wait: CrossShardWait) -> [CrossShardWait] {
        Array(lines[Name(key, wait)]?.prefix(count) ?? [])
    }
}
