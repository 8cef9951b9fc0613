import Base
import Database
import RESP
import Structures

/// Checks each request of the log against the budget before it (docs/guides/memory.md): growth is charged and stops at the limits, a
/// refusal has a cause, and a full store can be drained.
final class MemoryAudit: Component {
    private struct Request {
        var names: [String] = []
        var keys: [[UInt8]] = []
        /// Every argument of its writes, with the overhead that it is charged.
        var argumentBytes: Int = 0
        /// The largest offset at which a command writes into a string.
        var offset: Int = 0
        var hasScript: Bool = false
        var onlyDrains: Bool = true
    }

    private struct Before {
        let request: Request
        let budget: MemoryBudget
        let bytes: Int
        let otherWork: UInt64
    }

    /// They work at the limits although they may store a name or a pending entry.
    private static let growsWhenFull: Set<String> = [
        "rename", "renamenx", "xreadgroup", "xclaim", "xautoclaim", "xnack", "smove", "lmove", "blmove", "rpoplpush",
        "brpoplpush",
    ]
    /// "Commands that delete, pop, move a list element or set a TTL".
    private static let drains: Set<String> = [
        "del", "unlink", "getdel", "delex", "flushdb", "flushall", "hdel", "hgetdel", "srem", "zrem", "zremrangebyrank",
        "zremrangebyscore", "zremrangebylex", "lrem", "ltrim", "xdel", "xdelex", "xtrim", "xack", "xackdel", "json.del",
        "json.forget", "json.clear", "json.arrpop", "json.arrtrim", "lpop", "rpop", "lmpop", "blpop", "brpop", "blmpop", "spop",
        "zpopmin", "zpopmax", "zmpop", "bzpopmin", "bzpopmax", "bzmpop", "xreadgroup", "lmove", "blmove", "rpoplpush",
        "brpoplpush", "expire", "pexpire", "expireat", "pexpireat", "persist", "getex", "hexpire", "hpexpire", "hexpireat",
        "hpexpireat", "hpersist",
    ]
    /// An admitted command may add this much beyond its arguments, whatever is left.
    private static let smallGrowthBytes: Int = 64 << 10
    private static let overheadBytes: Int = 32

    private let state: StateMachine
    private let inner: Arguments = Arguments()
    private var before: Before?

    init(_ world: World, _ state: StateMachine) {
        self.state = state
        super.init(world)
    }

    func willExecute() {
        before = nil
        guard !state.isResumed, let request = currentRequest() else { return }
        before = Before(request: request, budget: state.internals.budget, bytes: size(of: request.keys), otherWork: otherWork)
    }

    func didExecute(reply: ByteView) throws(Violation) {
        guard let before else { return }
        if !reply.isEmpty && reply[0] == UInt8(ascii: "-") {
            try checkRefusal(String(decoding: reply.rawBuffer.dropLast(2), as: UTF8.self), before)
        }
        // A script may use keys that it doesn't name.
        if !before.request.hasScript && otherWork == before.otherWork { try checkGrowth(before) }
    }

    /// Expiry and the blocked clients that the item serves change the budget too.
    private var otherWork: UInt64 {
        let statistics: DatabaseStatistics = state.internals.local.statistics
        return statistics.expiredKeys + statistics.expiredFields + statistics.waitersTried
    }

    // MARK: rules

    private func checkGrowth(_ before: Before) throws(Violation) {
        let (request, budget): (Request, MemoryBudget) = (before.request, before.budget)
        let growth: Int = size(of: request.keys) - before.bytes
        let charge: Int = state.internals.budget.charged - budget.charged
        let storesName: Bool = request.names.contains(where: Self.growsWhenFull.contains)
        // A string that is no argument, such as an empty HyperLogLog, is charged without its overhead.
        if growth > charge + Self.overheadBytes * request.keys.count + (storesName ? request.argumentBytes : 0) {
            throw Violation(.memory, "changes the data by \(growth) bytes, but the budget by \(charge)")
        }
        let remaining: Int = min(budget.maxmemoryRemaining, budget.nodeRemaining)
        if remaining <= 0 && growth > 0 && !storesName {
            throw Violation(.memory, "adds \(growth) bytes although the budget is used up")
        }
        // `maxmemory` stops no transaction midway.
        if state.current.kind == .command && growth - 2 * request.argumentBytes > max(Self.smallGrowthBytes, remaining) {
            throw Violation(.memory, "adds \(growth) bytes although only \(remaining) are left")
        }
    }

    private func checkRefusal(_ error: String, _ before: Before) throws(Violation) {
        guard error.hasPrefix("-OOM ") || error.hasPrefix("-\(TransactionItem.abortPrefix)OOM ") else { return }
        let (request, budget): (Request, MemoryBudget) = (before.request, before.budget)
        let isAtMaxmemory: Bool = error.hasSuffix("used memory > 'maxmemory'.")
        if isAtMaxmemory || error.has("writes stop at 80 %") {
            let remaining: Int = isAtMaxmemory ? budget.maxmemoryRemaining : budget.nodeRemaining
            let isUsedUp: Bool = request.names.contains("geosearchstore") && remaining <= 2 * request.argumentBytes
            if remaining > 0 && !world.tolerates(.argumentsUseUpBudget, if: isUsedUp) {
                throw Violation(.memory, "gets \(error), but the budget is \(budget)")
            }
            if request.onlyDrains {
                throw Violation(.memory, "adds no data, but gets \(error)")
            }
            return
        }
        // The other errors depend on a script's source, or on other clients' replies and commands.
        let hasLimits: Bool = budget.workBytes != MemoryBudget.unlimited
        if request.hasScript || hasLimits && (!error.has("needs about") || request.names.contains("lcs")) { return }
        // A result may keep each member twice, and a reply has a header for each element.
        let needed: Int = 16 * request.names.count * (request.argumentBytes + before.bytes + request.offset)
        if needed >= min(budget.maxmemoryRemaining, budget.nodeRemaining, budget.workBytes) { return }
        if world.toleratesRareRefusal(in: state.current.database) { return }
        throw Violation(.memory, "needs at most \(needed) bytes, but gets \(error) with the budget \(budget)")
    }

    // MARK: measuring

    /// Nil if it only reads.
    private func currentRequest() -> Request? {
        let all: Arguments = state.arguments
        var request: Request = Request()
        var isWrite: Bool = false
        for var range in state.current.kind == .transaction ? TransactionItem.Reader(all)?.ranges ?? [] : [0..<all.count] {
            if range.count > 2 && all[range.lowerBound].equalsIgnoringCase("kv.once") { range = range.dropFirst(2) }
            inner.take(all.views, from: range.lowerBound, count: range.count)
            guard case .command(let command) = state.internals.table.resolve(inner) else { continue }
            request.names.append(command.fullName)
            request.hasScript = request.hasScript || command.runsScript
            for key in command.keys(in: inner) ?? [] where key.index < inner.count {
                if !request.keys.contains(inner[key.index].array) { request.keys.append(inner[key.index].array) }
            }
            if command.scope(of: inner) != .write && !command.runsScript { continue }
            isWrite = true
            request.onlyDrains = request.onlyDrains && Self.drains.contains(command.fullName)
            request.argumentBytes += range.reduce(0) { $0 + all[$1].count + Self.overheadBytes }
            guard ["setrange", "setbit", "bitfield"].contains(command.fullName) else { continue }
            for index in 2..<inner.count {
                request.offset = max(request.offset, Int(min(parseInteger(inner[index]) ?? 0, 1 << 32)))
            }
        }
        return isWrite ? request : nil
    }

    /// In all databases, because MOVE, COPY and SELECT reach others.
    private func size(of keys: [[UInt8]]) -> Int {
        var bytes: Int = 0
        for keyspace in state.internals.databases where keyspace.count > 0 {
            for key in keys { bytes += key.withView(keyspace.find).map(size) ?? 0 }
        }
        return bytes
    }

    /// What docs/internals/memory.md charges for a string, and a lower bound for a collection. Neither depends on the encoding.
    private func size(_ entry: StoredKey) -> Int {
        if entry.isString {
            return entry.key.count + Self.overheadBytes + (entry.integer == nil ? entry.stringCount + Self.overheadBytes : 0)
        }
        var bytes: Int = 0
        func add(_ element: PackedElement) -> Bool {
            // Up to 20 bytes may be the text of an integer.
            bytes += 8 + (element.isInteger || element.bytes.count <= 20 ? 0 : element.bytes.count)
            return true
        }
        switch entry.collection.typed {
        case .list(let list): list.forEach { add($0) }
        case .set(let set): set.forEach { add($0) }
        case .sortedSet(let set): set.forEach { (member: PackedElement, _) in add(member) && add(member) }
        case .hash(let hash): hash.forEachStored { _ = add($0) && add($1) }
        case .json(let document): bytes = document.encodedBytes
        case .filter(let filter): bytes = filter.byteCount
        case .stream(let stream):
            stream.forEachNode { bytes += $0.elements.count }
            stream.forEachGroup { bytes += 2 * Self.overheadBytes * $0.pendingCount }
            bytes += stream.producers.map { $0.bytes - StreamProducers.emptyBytes } ?? 0
        }
        return bytes
    }
}

extension World {
    /// Call for an `OOM` or a stopped script that no limit explains.
    func toleratesRareRefusal(in database: Int) -> Bool {
        tolerates(.rareRefusal, if: options.enablesRareRefusals && database == Execution.rareRefusalDatabase)
    }
}

extension RunOptions {
    /// Whether memory may be short, or `RollbackWorkload` may roll back a flush.
    var mayAbandonViews: Bool { enablesRareRefusals || memoryLimit != nil || wrapsGenerated }

    var enablesRareRefusals: Bool { RareBranch.refusals.contains { enables(rareBranch: $0.name) } }
}
