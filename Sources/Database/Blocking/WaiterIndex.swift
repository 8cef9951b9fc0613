import Base
import Structures

/// The clients blocked on one key for one value type, in arrival order.
///
/// XREADGROUP clients have one queue per `GroupRead`. If a group has nothing for its first waiter, it has nothing for the
/// others. So with thousands of blocked readers, an XADD pays only for those that get the entry.
final class KeyWaitList {
    /// A queue of waiters that compete for the same data in the key.
    final class Queue {
        /// Nil for waiters other than XREADGROUP.
        let group: GroupRead?
        /// The waiters' sequence numbers, ascending.
        fileprivate(set) var sequences: OrderedSet<UInt64> = OrderedSet()

        fileprivate init(group: GroupRead?) { self.group = group }
    }

    let database: Int
    let key: [UInt8]
    let type: ValueType
    /// The non-empty queues.
    fileprivate var queues: [GroupRead?: Queue] = [:]
    /// The number of waiters, including those of absent nodes.
    fileprivate var members = 0
    /// How many of them have the option CLAIM.
    fileprivate(set) var claimers: Int = 0
    /// The sequence number of the waiter added last. It detects a command that names a key twice.
    fileprivate var lastAdded: UInt64?
    /// The key has changed since its waiters were last tried.
    fileprivate var isReady = false

    init(database: Int, key: [UInt8], type: ValueType) {
        self.database = database
        self.key = key
        self.type = type
    }

    fileprivate var isEmpty: Bool { queues.isEmpty }
    fileprivate var firstSequence: UInt64 { queues.values.reduce(.max) { min($0, $1.sequences.first ?? .max) } }

    /// What the queued XREADGROUP clients read, in no particular order.
    var groupReads: [GroupRead] { queues.keys.compactMap { $0 } }

    /// The sequence numbers of all queued waiters, ascending.
    fileprivate var sequences: [UInt64] { queues.values.flatMap(\.sequences).ordered() }

    fileprivate func enter(_ waiter: Waiter) {
        let queue = queues[waiter.group] ?? Queue(group: waiter.group)
        if queue.sequences.isEmpty { queues[waiter.group] = queue }
        queue.sequences.insert(waiter.sequence)
    }

    fileprivate func leave(_ waiter: Waiter) {
        guard let queue = queues[waiter.group], queue.sequences.remove(waiter.sequence) else { return }
        if queue.sequences.isEmpty { queues[waiter.group] = nil }
    }

    /// Iterates over the waiters of all queues in arrival order.
    struct Walk {
        private struct Head: Comparable {
            let sequence: UInt64
            let queue: Queue

            static func == (a: Head, b: Head) -> Bool { a.sequence == b.sequence }
            static func < (a: Head, b: Head) -> Bool { a.sequence < b.sequence }
        }

        /// The next waiter of each queue.
        private var heads: OrderedSet<Head> = OrderedSet()

        fileprivate init(_ line: KeyWaitList) {
            for queue in line.queues.values {
                if let first = queue.sequences.first { heads.insert(Head(sequence: first, queue: queue)) }
            }
        }

        /// The next waiter, which may have been removed in the meantime.
        mutating func step() -> (sequence: UInt64, queue: Queue)? {
            guard let head = heads.first else { return nil }
            heads.remove(head)
            return (head.sequence, head.queue)
        }

        /// Continues with the waiter after `sequence` in `queue`.
        mutating func advance(in queue: Queue, after sequence: UInt64) {
            if let next = queue.sequences.first(skipping: { $0 <= sequence }) { heads.insert(Head(sequence: next, queue: queue)) }
        }
    }

    var walk: Walk { Walk(self) }
}

/// The in-memory index of blocked commands: which clients block on which keys, and which of those keys have changed. It is
/// rebuilt from the system keys when a state is loaded. No result depends on dictionary order.
package final class WaiterIndex {
    private let seed: UInt64
    private var waiters: [UInt64: Waiter] = [:]
    private var byClient: [ClientReference: UInt64] = [:]
    private var countByNode: [NodeID: Int] = [:]
    /// Waiters with a KV.ONCE id, by id and `User.id`.
    private var byOnceID: [[UInt8]: [UInt64: OrderedSet<UInt64>]] = [:]
    /// The wait lists, by a hash of database and key.
    private var lines: [UInt64: [KeyWaitList]] = [:]
    private var ready = RingBuffer<KeyWaitList>()
    /// The total stored size of all waiters.
    private(set) var byteCount = 0
    /// Unreachable nodes, whose clients are skipped.
    private(set) var absent: [NodeID] = []

    init(seed: UInt64) { self.seed = seed }

    var count: Int { waiters.count }
    var isEmpty: Bool { waiters.isEmpty }
    var hasReady: Bool { !ready.isEmpty }

    subscript(sequence: UInt64) -> Waiter? { waiters[sequence] }

    /// The client's blocked command, if any.
    package func waiter(of client: ClientReference) -> Waiter? { byClient[client].flatMap { waiters[$0] } }

    /// The waiters with a KV.ONCE id. There are several if a client has retried the command.
    ///
    /// - Parameter user: nil for all users.
    func waiting(with id: [UInt8], user: UInt64?) -> [Waiter] {
        queues(with: id, user: user).flatMap { $0 }.ordered().compactMap { waiters[$0] }
    }

    /// The digest of the command blocked with this KV.ONCE id. All waiters with one id have the same digest.
    func blockedCommandDigest(with id: [UInt8], user: UInt64?) -> Digest? {
        queues(with: id, user: user).compactMap(\.first).min().flatMap { waiters[$0]?.once?.digest }
    }

    private func queues(with id: [UInt8], user: UInt64?) -> [OrderedSet<UInt64>] {
        guard let users = byOnceID[id] else { return [] }
        guard let user else { return Array(users.values) }
        return users[user].map { [$0] } ?? []
    }

    /// Whether a node has blocked clients.
    func hasAny(of node: NodeID) -> Bool { countByNode[node] != nil }

    /// The number of keys that clients are blocked on, for INFO. Keys with the same hash count once.
    var keyCount: Int { lines.values.count { $0.contains { !$0.isEmpty } } }

    /// The number of keys whose deletion would unblock a client (XREADGROUP).
    var unblockOnDeleteKeyCount: Int {
        lines.values.reduce(0) { count, found in
            count + found.count { line in line.queues.keys.contains { $0 != nil } }
        }
    }

    /// The number of a node's blocked clients that have a timeout.
    func countWithTimeout(of node: NodeID) -> Int {
        waiters.values.count { $0.expiryTime != nil && $0.client.owner == node }
    }

    /// All waiters in arrival order.
    var inOrder: [Waiter] { waiters.values.ordered { $0.sequence < $1.sequence } }

    // MARK: adding and removing

    /// Adds a waiter. It may be older than existing waiters, for example while the index is rebuilt.
    func add(_ waiter: Waiter, keys: [ByteView]) {
        check(waiters[waiter.sequence] == nil && byClient[waiter.client] == nil, "a client has at most one blocked command")
        waiters[waiter.sequence] = waiter
        byClient[waiter.client] = waiter.sequence
        countByNode[waiter.client.owner, default: 0] += 1
        if let once = waiter.once { byOnceID[once.id, default: [:]][once.user, default: OrderedSet()].insert(waiter.sequence) }
        byteCount += waiter.byteCount
        for key in keys {
            let line = line(key, database: waiter.database, type: waiter.type)
            if line.lastAdded == waiter.sequence { continue }
            line.lastAdded = waiter.sequence
            waiter.lines.append(line)
            line.members += 1
            if waiter.group?.idleMin != nil { line.claimers += 1 }
        }
        if !absent.contains(waiter.client.owner) { enqueueWaiter(waiter) }
    }

    func remove(_ waiter: Waiter) {
        check(waiters[waiter.sequence] === waiter, "only a blocked client is removed from the index")
        leave(waiter)
        for line in waiter.lines {
            line.members -= 1
            if waiter.group?.idleMin != nil { line.claimers -= 1 }
            if line.members == 0 { drop(line) }
        }
        waiters[waiter.sequence] = nil
        byClient[waiter.client] = nil
        if let count = countByNode[waiter.client.owner] { countByNode[waiter.client.owner] = count == 1 ? nil : count - 1 }
        if let once = waiter.once {
            byOnceID[once.id]?[once.user]?.remove(waiter.sequence)
            if byOnceID[once.id]?[once.user]?.isEmpty == true { byOnceID[once.id]?[once.user] = nil }
            if byOnceID[once.id]?.isEmpty == true { byOnceID[once.id] = nil }
        }
        byteCount -= waiter.byteCount
    }

    private func enqueueWaiter(_ waiter: Waiter) { for line in waiter.lines { line.enter(waiter) } }

    private func leave(_ waiter: Waiter) { for line in waiter.lines { line.leave(waiter) } }

    private func hash(_ key: ByteView, _ database: Int) -> UInt64 { Base.hash(key, seed: seed &+ UInt64(database)) }

    private func line(_ key: ByteView, database: Int, type: ValueType) -> KeyWaitList {
        let hash = hash(key, database)
        if let known = lines[hash]?.first(where: {
            $0.type == type && $0.database == database && $0.key.withView { $0.equals(key) }
        }) {
            return known
        }
        let line = KeyWaitList(database: database, key: key.array, type: type)
        lines[hash, default: []].append(line)
        return line
    }

    /// The clients blocked on a key, in arrival order.
    func line(for key: ByteView, _ type: ValueType, in database: Int) -> [ClientReference] {
        let line = lines[hash(key, database)]?.first { line in
            line.type == type && line.database == database && line.key.withView { $0.equals(key) }
        }
        return line?.sequences.compactMap { waiters[$0]?.client } ?? []
    }

    /// Whether a client is blocked on a key, for a value of any type.
    func hasWaiters(on key: ByteView, in database: Int) -> Bool {
        lines[hash(key, database)]?.contains { $0.database == database && $0.key.withView { $0.equals(key) } } ?? false
    }

    /// Removes a wait list that has no members.
    private func drop(_ line: KeyWaitList) {
        let hash = line.key.withView { self.hash($0, line.database) }
        lines[hash]?.removeAll { $0 === line }
        if lines[hash]?.isEmpty == true { lines[hash] = nil }
    }

    // MARK: changed keys

    /// Notes that a key has changed. Its waiters are retried at the end of the item.
    func changed(_ key: ByteView, _ database: Int, at version: ClusterVersion) {
        guard var found = lines[hash(key, database)] else { return }
        // They are stored in the order of their creation, which a state file does not keep.
        if found.count > 1 && version >= .historyIndependence { found = found.ordered { $0.firstSequence < $1.firstSequence } }
        for line in found where line.database == database && line.key.withView({ $0.equals(key) }) { markReady(line) }
    }

    /// The same for a change of a stream's pending entries, which concerns only the waiters with CLAIM.
    func pendingEntriesChanged(_ key: ByteView, _ database: Int) {
        for line in lines[hash(key, database)] ?? []
        where line.claimers > 0 && line.database == database && line.key.withView({ $0.equals(key) }) {
            markReady(line)
        }
    }

    /// Notes that all keys of a database may have changed.
    func changedAll(_ database: Int) {
        for waiter in inOrder where waiter.database == database { waiter.lines.forEach(markReady) }
    }

    private func markReady(_ line: KeyWaitList) {
        if line.isReady || line.isEmpty { return }
        line.isReady = true
        ready.append(line)
    }

    /// The next wait list whose key has changed, in the order of the changes.
    func takeReady() -> KeyWaitList? {
        let line = ready.popFirst()
        line?.isReady = false
        return line
    }

    // MARK: invariants

    /// Checks the tables against each other between entries.
    func checkInvariants() {
        let all: [Waiter] = inOrder
        let lists: [KeyWaitList] = lines.values.flatMap { $0 }
        check(byClient.count == all.count && countByNode.values.reduce(0, +) == all.count, "each blocked client counts once")
        check(byteCount == all.reduce(0) { $0 + $1.byteCount }, "the bytes of blocked commands are counted")
        let withID: Int = byOnceID.values.flatMap(\.values).reduce(0) { $0 + $1.count }
        check(withID == all.count { $0.once != nil }, "the blocked commands with a KV.ONCE id are found by it")
        check(
            lists.reduce(0) { $0 + $1.members } == all.reduce(0) { $0 + $1.lines.count },
            "the index has the wait lists of the blocked commands")
        for list in lists {
            let members: [Waiter] = all.filter { $0.lines.contains { $0 === list } }
            check(!members.isEmpty && list.members == members.count, "a wait list counts its members")
            check(list.claimers == members.count { $0.group?.idleMin != nil }, "a wait list counts its members with CLAIM")
            check(
                list.sequences == members.filter { !absent.contains($0.client.owner) }.map(\.sequence),
                "exactly the clients of present nodes are queued")
            check(!list.isReady || list.isEmpty, "the clients of a changed key are tried before the entry ends")
        }
    }

    // MARK: absent nodes

    /// Skips a node's clients until `unpark`. They keep their places in the order.
    func park(_ node: NodeID) {
        if absent.contains(node) { return }
        absent.append(node)
        for waiter in inOrder where waiter.client.owner == node { leave(waiter) }
    }

    /// Puts a node's clients back into their queues and schedules a retry, since data may have arrived.
    func unpark(_ node: NodeID) {
        guard let position = absent.firstIndex(of: node) else { return }
        absent.remove(at: position)
        for waiter in inOrder where waiter.client.owner == node {
            enqueueWaiter(waiter)
            waiter.lines.forEach(markReady)
        }
    }
}
