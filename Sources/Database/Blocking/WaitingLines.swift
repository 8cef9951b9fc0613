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
        fileprivate(set) var sequences: [UInt64] = []

        fileprivate init(group: [UInt8]?) { self.group = group }

        /// The place of a waiter, or where it belongs.
        func place(of sequence: UInt64) -> Int {
            var (low, high) = (0, sequences.count)
            while low < high {
                let middle = (low + high) / 2
                if sequences[middle] < sequence { low = middle + 1 } else { high = middle }
            }
            return low
        }
    }

    let database: Int
    let key: [UInt8]
    let type: ValueType
    /// Those in which anybody stands.
    fileprivate var queues: [[UInt8]?: Queue] = [:]
    /// Waiters that belong here, those of absent nodes included.
    fileprivate var members = 0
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
        queue.sequences.insert(waiter.sequence, at: queue.place(of: waiter.sequence))
    }

    fileprivate func leave(_ waiter: Waiter) {
        guard let queue = queues[waiter.group] else { return }
        let place = queue.place(of: waiter.sequence)
        guard place < queue.sequences.count, queue.sequences[place] == waiter.sequence else { return }
        queue.sequences.remove(at: place)
        if queue.sequences.isEmpty { queues[waiter.group] = nil }
    }

    /// The walk through those who stand here, in the order in which they came.
    struct Walk {
        /// Who is next in each queue; the one who came first is last.
        private var next: [(sequence: UInt64, queue: Queue)]

        fileprivate init(_ line: WaitingLine) {
            next = line.queues.values.map { ($0.sequences[0], $0) }
            if next.count > 1 { next.sort { $0.sequence > $1.sequence } }
        }

        /// The next one, who may have gone meanwhile.
        mutating func step() -> (sequence: UInt64, queue: Queue)? { next.popLast() }

        /// Goes on in a queue, behind one who stood in it.
        mutating func goOn(in queue: Queue, behind sequence: UInt64) {
            let place = queue.place(of: sequence + 1)
            if place == queue.sequences.count { return }
            let found = queue.sequences[place]
            next.insert((found, queue), at: (next.firstIndex { $0.sequence < found }) ?? next.count)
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
    /// Those with an id of KV.ONCE, in the order in which they came.
    private var byOnceID: [[UInt8]: [UInt64]] = [:]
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
    func waiting(with id: [UInt8]) -> [Waiter] { byOnceID[id]?.compactMap { waiters[$0] } ?? [] }
    func waiting(with id: ByteView) -> [Waiter] { byOnceID.isEmpty ? [] : waiting(with: id.array) }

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
        if let once = waiter.once { byOnceID[once.id, default: []].append(waiter.sequence) }
        byteCount += waiter.byteCount
        for key in keys {
            let line = line(key, database: waiter.database, type: waiter.type)
            if waiter.lines.contains(where: { $0 === line }) { continue }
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
            byOnceID[once.id]?.removeAll { $0 == waiter.sequence }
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
