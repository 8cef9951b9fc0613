import Base

/// Those who wait for one key to hold a value of one type, first come first served.
///
/// Readers of a stream's groups stand in a queue for each group: what there is nothing of for the first, there is not for those behind it. So thousands of
/// them cost an XADD nothing but for who gets the entry.
final class WaitingLine {
    /// Those that a key has the same for.
    final class Queue {
        /// The name of a stream's group; nil for all who are no readers of one.
        let group: [UInt8]?
        /// The numbers of the waiters, ascending.
        fileprivate(set) var sequences: OrderedSet<UInt64> = OrderedSet()

        fileprivate init(group: [UInt8]?) { self.group = group }
    }

    let database: Int
    let key: [UInt8]
    let type: ValueType
    /// Those in which anybody stands.
    fileprivate var queues: [[UInt8]?: Queue] = [:]
    /// Waiters that belong here, those of absent nodes included.
    fileprivate var members = 0
    /// The waiter that was added last: a command may name a key twice.
    fileprivate var lastAdded: UInt64?
    /// The key has changed since its waiters were last tried.
    fileprivate var isReady = false

    init(database: Int, key: [UInt8], type: ValueType) {
        self.database = database
        self.key = key
        self.type = type
    }

    fileprivate var isEmpty: Bool { queues.isEmpty }

    /// The numbers of all who stand here, ascending.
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

    /// The walk through those who stand here, in the order in which they came.
    struct Walk {
        private struct Head: Comparable {
            let sequence: UInt64
            let queue: Queue

            static func == (a: Head, b: Head) -> Bool { a.sequence == b.sequence }
            static func < (a: Head, b: Head) -> Bool { a.sequence < b.sequence }
        }

        /// The next waiter of each queue.
        private var heads: OrderedSet<Head> = OrderedSet()

        fileprivate init(_ line: WaitingLine) {
            for queue in line.queues.values {
                if let first = queue.sequences.first { heads.insert(Head(sequence: first, queue: queue)) }
            }
        }

        /// The next one, who may have gone meanwhile.
        mutating func step() -> (sequence: UInt64, queue: Queue)? {
            guard let head = heads.first else { return nil }
            heads.remove(head)
            return (head.sequence, head.queue)
        }

        /// Goes on in a queue, behind one who stood in it.
        mutating func goOn(in queue: Queue, behind sequence: UInt64) {
            if let next = queue.sequences.first(skipping: { $0 <= sequence }) { heads.insert(Head(sequence: next, queue: queue)) }
        }
    }

    var walk: Walk { Walk(self) }
}

/// The index over the records of waiting commands: who waits for which key, and which keys have changed. Made anew from the records when a
/// state is loaded. The order of its dictionaries decides nothing.
package final class WaitingLines {
    private let seed: UInt64
    private var waiters: [UInt64: Waiter] = [:]
    private var byClient: [ClientReference: UInt64] = [:]
    private var countByNode: [NodeID: Int] = [:]
    /// Those with an id of KV.ONCE, by id and `User.id`.
    private var byOnceID: [[UInt8]: [UInt64: OrderedSet<UInt64>]] = [:]
    /// By a hash of database and key.
    private var lines: [UInt64: [WaitingLine]] = [:]
    private var ready = RingBuffer<WaitingLine>()
    /// Bytes of all waiters' records.
    private(set) var byteCount = 0
    /// Nodes whose clients are passed over, as nothing is heard of them.
    private(set) var absent: [NodeID] = []

    init(seed: UInt64) { self.seed = seed }

    var count: Int { waiters.count }
    var isEmpty: Bool { waiters.isEmpty }
    var hasReady: Bool { !ready.isEmpty }

    subscript(sequence: UInt64) -> Waiter? { waiters[sequence] }

    /// What a client waits with.
    package func waiter(of client: ClientReference) -> Waiter? { byClient[client].flatMap { waiters[$0] } }

    /// Who waits with an id of KV.ONCE: more than one, when a client has sent it again.
    ///
    /// - Parameter user: nil for all users.
    func waiting(with id: [UInt8], user: UInt64?) -> [Waiter] {
        queues(with: id, user: user).flatMap { $0 }.ordered().compactMap { waiters[$0] }
    }

    /// The digest of the command that waits with an id. All that wait with it have the same one.
    func digestWaiting(with id: [UInt8], user: UInt64?) -> Digest? {
        queues(with: id, user: user).compactMap(\.first).min().flatMap { waiters[$0]?.once?.digest }
    }

    private func queues(with id: [UInt8], user: UInt64?) -> [OrderedSet<UInt64>] {
        guard let users = byOnceID[id] else { return [] }
        guard let user else { return Array(users.values) }
        return users[user].map { [$0] } ?? []
    }

    /// Whether clients of a node wait.
    func hasAny(of node: NodeID) -> Bool { countByNode[node] != nil }

    /// Keys that somebody waits for, as whatever type. For INFO: two with one hash count once.
    var keyCount: Int { lines.values.count { $0.contains { !$0.isEmpty } } }

    /// Keys whose end somebody waits for, too (XREADGROUP).
    var keysThatAreNeeded: Int {
        lines.values.reduce(0) { count, found in
            count + found.count { line in line.queues.keys.contains { $0 != nil } }
        }
    }

    /// Clients of a node whose wait ends by itself.
    func countWithDeadline(of node: NodeID) -> Int {
        waiters.values.count { $0.deadline != nil && $0.client.owner == node }
    }

    /// All waiters in the order in which they came.
    var inOrder: [Waiter] { waiters.values.ordered { $0.sequence < $1.sequence } }

    // MARK: standing in line

    /// Adds a waiter, who may have come before others that are there (when an index is made anew, or a node is back).
    func add(_ waiter: Waiter, keys: [ByteView]) {
        check(waiters[waiter.sequence] == nil && byClient[waiter.client] == nil, "a client waits with one command")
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
        }
        if !absent.contains(waiter.client.owner) { lineUp(waiter) }
    }

    func remove(_ waiter: Waiter) {
        check(waiters[waiter.sequence] === waiter, "who is removed waits")
        leave(waiter)
        for line in waiter.lines {
            line.members -= 1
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

    private func lineUp(_ waiter: Waiter) { for line in waiter.lines { line.enter(waiter) } }

    private func leave(_ waiter: Waiter) { for line in waiter.lines { line.leave(waiter) } }

    private func hash(_ key: ByteView, _ database: Int) -> UInt64 { Base.hash(key, seed: seed &+ UInt64(database)) }

    private func line(_ key: ByteView, database: Int, type: ValueType) -> WaitingLine {
        let hash = hash(key, database)
        if let known = lines[hash]?.first(where: {
            $0.type == type && $0.database == database && $0.key.withView { $0.equals(key) }
        }) {
            return known
        }
        let line = WaitingLine(database: database, key: key.array, type: type)
        lines[hash, default: []].append(line)
        return line
    }

    /// Who stands in line for a key, first come first.
    func line(for key: ByteView, _ type: ValueType, in database: Int) -> [ClientReference] {
        let line = lines[hash(key, database)]?.first { line in
            line.type == type && line.database == database && line.key.withView { $0.equals(key) }
        }
        return line?.sequences.compactMap { waiters[$0]?.client } ?? []
    }

    /// Forgets a line that nobody belongs to.
    private func drop(_ line: WaitingLine) {
        let hash = line.key.withView { self.hash($0, line.database) }
        lines[hash]?.removeAll { $0 === line }
        if lines[hash]?.isEmpty == true { lines[hash] = nil }
    }

    // MARK: changed keys

    /// Notes that a key has changed: who waits for it is tried again when the item is done.
    func changed(_ key: ByteView, _ database: Int) {
        guard let found = lines[hash(key, database)] else { return }
        for line in found where line.database == database && line.key.withView({ $0.equals(key) }) { markReady(line) }
    }

    /// Notes that all keys of a database may have changed.
    func changedAll(_ database: Int) {
        for waiter in inOrder where waiter.database == database { waiter.lines.forEach(markReady) }
    }

    private func markReady(_ line: WaitingLine) {
        if line.isReady || line.isEmpty { return }
        line.isReady = true
        ready.append(line)
    }

    /// The next line whose key has changed, in the order of the changes.
    func takeReady() -> WaitingLine? {
        let line = ready.popFirst()
        line?.isReady = false
        return line
    }

    // MARK: nodes that are not heard of

    /// Passes the clients of a node over until it is back. They keep their places.
    func park(_ node: NodeID) {
        if absent.contains(node) { return }
        absent.append(node)
        for waiter in inOrder where waiter.client.owner == node { leave(waiter) }
    }

    /// Lets the clients of a node into their places again; what they wait for may be there.
    func unpark(_ node: NodeID) {
        guard let place = absent.firstIndex(of: node) else { return }
        absent.remove(at: place)
        for waiter in inOrder where waiter.client.owner == node {
            lineUp(waiter)
            waiter.lines.forEach(markReady)
        }
    }
}
