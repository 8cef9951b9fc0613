import Base
import RESP
import Structures

/// Bounds the stored data that the writes of one log entry return, since cluster version 6 (docs/internals/memory.md).
///
/// A node can't refuse a committed write by its own measurement, and dropping the reply of a pop would lose data. So every replica
/// adds up the sizes of these replies, which depend only on content, and refuses the same writes before they change anything.
///
/// Since cluster version 7 the `UnconfirmedReplies` of earlier entries count too, a write waits if that would help, and no admitted reply
/// is dropped.
final class ReplyAllowances {
    struct Allowance {
        /// Replies up to this size are admitted after larger ones have been refused.
        fileprivate static let smallBytes: Int = 4 << 10

        var limitBytes: Int
        var usedBytes: Int = 0

        /// The largest reply that fits. Earlier replies count twice, so one reply may take all, but many together only half.
        var remainingBytes: Int { limitBytes - 2 * usedBytes }

        func fits(_ bytes: Int) -> Bool {
            bytes <= remainingBytes || bytes <= Allowance.smallBytes && usedBytes < limitBytes + limitBytes / 4
        }

        /// `remainingBytes` since cluster version 7. A few small replies don't keep the largest one waiting.
        func room(removes: Bool) -> Int {
            usedBytes <= limitBytes / 16 ? ReplyAllowances.bytesMax(limit: limitBytes, removes: removes) : remainingBytes
        }
    }

    private var entry: LogIndex = .zero
    /// For the clients of all nodes together.
    private var shared: Allowance = Allowance(limitBytes: MemoryBudget.unlimited)
    /// For the clients of nodes that have less memory than this shard (`InternalCommand.replyAllowance`).
    private var nodes: [(node: NodeID, allowance: Allowance)] = []

    /// While a `ShareRun` has a limit for replies with stored data: what is left of it.
    var shareBytesRemaining: Int = .max
    /// Set while replies go to no client.
    fileprivate var isSuspended: Bool = false

    /// Set while a transaction runs whose replies were admitted together.
    var transaction: TransactionReplies?
    let forecaster: ReplyForecaster = ReplyForecaster()
    /// The writer to which the running KV.ONCE command will copy its reply.
    var onceWriter: ReplyWriter?

    /// The largest reply.
    static func bytesMax(limit: Int, removes: Bool) -> Int {
        max(Allowance.smallBytes, removes ? WorkLimits(workBytes: limit).poppedBytes : limit)
    }

    func limitBytes(of node: NodeID) -> Int? { nodes.first { $0.node == node }?.allowance.limitBytes }

    fileprivate func setLimit(_ bytes: Int?, of node: NodeID) {
        let used: Int = nodes.first { $0.node == node }?.allowance.usedBytes ?? 0
        nodes.removeAll { $0.node == node }
        if let bytes { nodes.append((node, Allowance(limitBytes: bytes, usedBytes: used))) }
    }

    @inline(__always)
    private func followEntry(_ execution: Execution) {
        if entry != execution.origin.entryIndex {
            entry = execution.origin.entryIndex
            shared.usedBytes = 0
            for index in nodes.indices { nodes[index].allowance.usedBytes = 0 }
        }
        shared.limitBytes = execution.budget.workBytes
    }

    /// The allowance of the running item that has less left.
    @inline(__always)
    fileprivate func tightest(in execution: Execution) -> Allowance { tightest(for: execution.item.owner, execution) }

    fileprivate func tightest(for node: NodeID, _ execution: Execution) -> Allowance {
        followEntry(execution)
        let unconfirmed: UnconfirmedReplies = execution.indexes.unconfirmedReplies
        if nodes.isEmpty && unconfirmed.isEmpty { return shared }
        var all: Allowance = shared
        all.usedBytes += unconfirmed.bytes(competingWith: node, execution)
        guard var own = nodes.first(where: { $0.node == node })?.allowance else { return all }
        own.usedBytes += unconfirmed.bytes(of: node)
        return own.remainingBytes < all.remainingBytes ? own : all
    }

    /// The largest reply that a node's client can get now.
    func room(for node: NodeID, removes: Bool, _ execution: Execution) -> Int {
        let room: Int = tightest(for: node, execution).room(removes: removes)
        return max(room, shared.usedBytes < 2 * shared.limitBytes ? Allowance.smallBytes : 0)
    }

    /// Whether the rules of cluster version 7 apply to the running command. Gathered commands don't need them: they can be undone.
    @inline(__always)
    func countsWholeReplies(_ execution: Execution) -> Bool {
        execution.clusterVersion >= .wholeReplies && !isSuspended && (transaction != nil || execution.item.kind == .command)
    }

    /// Counts a reply to the running item until its node has confirmed it.
    ///
    /// - Parameter isPart: it is one of many in a reply, and so counts however small it is.
    func count(_ bytes: Int, isPart: Bool = false, _ execution: Execution) {
        followEntry(execution)
        use(bytes, by: execution.item.owner)
        if isPart || bytes > Allowance.smallBytes { execution.indexes.unconfirmedReplies.add(bytes, for: execution.item.owner) }
    }

    /// A transaction starts only while something remains, and then has the whole working memory for itself. So the replies of
    /// other clients don't split it.
    @inline(__always)
    fileprivate func fits(_ bytes: Int, in execution: Execution) -> Bool {
        let allowance: Allowance = tightest(in: execution)
        if execution.item.kind != .transaction { return allowance.fits(bytes) }
        if bytes > max(shareBytesRemaining, Allowance.smallBytes) { return false }
        return shared.usedBytes + bytes <= shared.limitBytes + shared.limitBytes / 2
    }

    /// Call after `tightest` or `fits`.
    @inline(__always)
    fileprivate func use(_ bytes: Int, by node: NodeID) {
        shared.usedBytes += bytes
        if !nodes.isEmpty, let index = nodes.firstIndex(where: { $0.node == node }) { nodes[index].allowance.usedBytes += bytes }
    }
}

extension PackedElement {
    /// An upper bound for the element in a reply, with its header and a score.
    @inline(__always) package var replyBytes: Int { (isInteger ? 20 : bytes.count) + Execution.replyOverheadBytes }
}

extension Execution {
    @inlinable package static var replyOverheadBytes: Int { 64 }

    /// Admits a write that is about to reply with stored data. Call it before changing anything. Returns false after replying with `OOM`,
    /// or if the write will be retried.
    ///
    /// - Parameters:
    ///   - bytes: must depend only on the content of the data.
    ///   - isOnlyCopy: the write removes the data, so its reply must not be dropped later, however short of memory the node is.
    package func admitsReply(bytes: Int, isOnlyCopy: Bool) -> Bool {
        if indexes.replyAllowances.isSuspended { return true }
        if indexes.replyAllowances.countsWholeReplies(self) && !isInScript {
            if indexes.replyAllowances.transaction != nil { return transactionAdmits(bytes: bytes, reply) }
            if !hasRoom(forReply: bytes, removes: isOnlyCopy) { return false }
            count(replyBytes: bytes, reply)
            reply.reserve(bytes)
            return true
        }
        if !takeReplyAllowance(bytes: bytes) || isInScript && takesRareRefusal("replyRefused") {
            return !refuse(replyRefusal(bytes: bytes), reply)
        }
        if isOnlyCopy && !isReplyReplicated { reply.raiseLimit(by: bytes + Execution.replyOverheadBytes) }
        return true
    }

    /// Returns false after replying with `OOM`, or if the write will be retried.
    private func hasRoom(forReply bytes: Int, removes: Bool) -> Bool {
        let isTooLarge: Bool = takesRareRefusal("replyRefused")
        let mustWait: Bool = isTooLarge || takesRareRefusal("replyWaits")
        if !mustWait && bytes <= indexes.replyAllowances.room(for: item.owner, removes: removes, self) { return true }
        let limit: Int = ReplyAllowances.bytesMax(limit: budget.workBytes, removes: removes)
        if bytes > limit || isTooLarge { return !refuse(ErrorText.replyWouldNotFit(bytes: bytes, limit: limit), reply) }
        waitForOtherReplies(reasonToWait(forReply: bytes, removes: removes))
        return false
    }

    func reasonToWait(forReply bytes: Int, removes: Bool) -> Bounce.Reason {
        guard let limit = indexes.replyAllowances.limitBytes(of: item.owner) else { return .otherReplies }
        return bytes > ReplyAllowances.bytesMax(limit: limit, removes: removes) ? .exceedsAllowance : .otherReplies
    }

    /// Whether a node can take a reply of unknown size.
    func hasReplyRoom(for node: NodeID) -> Bool { indexes.replyAllowances.tightest(for: node, self).remainingBytes > 0 }

    /// Sends the running item back to its node, which retries it. It must have changed nothing.
    @inline(never)
    func waitForOtherReplies(_ reason: Bounce.Reason = .otherReplies) {
        if isRetry { return blocking.bounceRetry() }
        indexes.bounces.bounceExecuting(item, itemArguments, reason: reason, self)
    }

    /// Counts a reply that can't be refused any more, and keeps it from being dropped.
    func count(replyBytes bytes: Int, isPart: Bool = false, _ reply: ReplyWriter) {
        let allowances: ReplyAllowances = indexes.replyAllowances
        if allowances.transaction?.role == .trial { return }
        if allowances.transaction == nil { allowances.count(bytes, isPart: isPart, self) }
        if allowances.transaction?.isExact == false { allowances.transaction?.usedBytes += bytes }
        protect(reply, bytes: 2 * bytes + Execution.replyOverheadBytes)
    }

    func protect(_ reply: ReplyWriter, bytes: Int) {
        reply.raiseLimit(by: bytes)
        if isOnceRunning { indexes.replyAllowances.onceWriter?.raiseLimit(by: bytes) }
    }

    /// Runs writes whose replies go to no client, and so can't be too large. The caller must limit their buffer.
    package func withoutReplyAllowance<Result>(_ body: () -> Result) -> Result {
        indexes.replyAllowances.isSuspended = true
        defer { indexes.replyAllowances.isSuspended = false }
        return body()
    }

    /// Counts a reply if it fits.
    func takeReplyAllowance(bytes: Int) -> Bool {
        if clusterVersion < .replyAllowances { return true }
        // The reply of a script's call is freed before the next one.
        if isInScript { return bytes <= budget.workBytes }
        let allowances: ReplyAllowances = indexes.replyAllowances
        if !allowances.fits(bytes, in: self) { return false }
        allowances.use(bytes, by: item.owner)
        return true
    }

    // MARK: writes that can return fewer elements instead

    private var replyAllowance: ReplyAllowances.Allowance? {
        let allowances: ReplyAllowances = indexes.replyAllowances
        return clusterVersion < .replyAllowances || isInScript || allowances.isSuspended ? nil : allowances.tightest(in: self)
    }

    /// How many bytes the running item should return at most.
    package var replyBytesRemaining: Int {
        if let replies = indexes.replyAllowances.transaction, !isInScript { return replies.streamBytes }
        // The reply of a script's call must not exceed the working memory after its entries were delivered.
        if isInScript && admitsWholeReplies { return budget.limits.sharedReplyBytes }
        return replyAllowance.map { min($0.remainingBytes, indexes.replyAllowances.shareBytesRemaining) } ?? .max
    }

    /// Whether earlier replies of this entry have used much of the allowance, or the client's node is short of memory.
    package var isReplyAllowanceLow: Bool { replyBytesRemaining < budget.workBytes / 4 * 3 }

    /// `admitsReply` without counting the reply.
    package func allowsReply(bytes: Int) -> Bool {
        if indexes.replyAllowances.countsWholeReplies(self) && !isInScript {
            return indexes.replyAllowances.transaction != nil || hasRoom(forReply: min(bytes, budget.workBytes), removes: false)
        }
        return replyAllowance == nil || indexes.replyAllowances.fits(bytes, in: self)
            || !refuse(replyRefusal(bytes: bytes), reply)
    }

    /// Counts an element that the write is about to return, and keeps the reply from being dropped for it.
    package func countReply(bytes: Int) {
        if indexes.replyAllowances.countsWholeReplies(self) && !isInScript {
            indexes.replyAllowances.transaction?.streamBytes -= bytes
            return count(replyBytes: bytes, isPart: true, reply)
        }
        if replyAllowance != nil { indexes.replyAllowances.use(bytes, by: item.owner) }
        // Before version 6 nothing bounds the number of blocked commands that one write answers.
        if !isReplyReplicated && (clusterVersion >= .replyAllowances || !isRetry) { reply.raiseLimit(by: 2 * bytes) }
    }

    // MARK: errors and announcements

    /// The error for a reply that does not fit; without `bytes`, for a transaction that can't start.
    func replyRefusal(bytes: Int?) -> TransactionRefusal {
        let allowance: ReplyAllowances.Allowance = indexes.replyAllowances.tightest(in: self)
        let limit: Int = isInScript ? budget.workBytes : min(allowance.limitBytes, indexes.replyAllowances.shareBytesRemaining)
        if let bytes, bytes > limit {
            return TransactionRefusal(ErrorText.replyWouldNotFit(bytes: bytes, limit: limit))
        }
        return .otherReplies(limit: limit)
    }

    /// Applies `InternalCommand.replyAllowance` for the sender; 0 removes its allowance.
    func setReplyAllowance(_ bytes: UInt64) {
        guard clusterVersion >= .replyAllowances, bytes < MemoryBudget.unlimited else { return }
        if bytes == 0 { return ReplyAllowanceSystemTable.remove(of: item.owner, self) }
        let value: [UInt8] = ByteBuffer.bytes {
            $0.append(integer: item.incarnation.rawValue)
            $0.append(integer: bytes)
        }
        value.withView { setSystemKey(.replyAllowance, sequenceKey(UInt64(item.owner.rawValue)), $0) }
        indexes.replyAllowances.setLimit(Int(bytes), of: item.owner)
    }
}

/// The key is a node's id. The value is its incarnation and its allowance in bytes, a UInt64 each.
struct ReplyAllowanceSystemTable: SystemTable {
    static let kind: SystemKeyKind = .replyAllowance

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        state.isNode(key) && value.count == 16 && value.integer(at: 8, as: UInt64.self) < MemoryBudget.unlimited
    }

    static func index(_ execution: Execution) {
        execution.forEachSystemKey(kind) { key, value, _ in
            let node: NodeID = NodeID(UInt32(truncatingIfNeeded: key.integer(at: 0, as: UInt64.self).bigEndian))
            execution.indexes.replyAllowances.setLimit(Int(value.integer(at: 8, as: UInt64.self)), of: node)
        }
    }

    static func incarnationsEnded(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) {
        guard let value = execution.systemValue(kind, execution.sequenceKey(UInt64(owner.rawValue))) else { return }
        if value.integer(at: 0, as: UInt64.self) < incarnation.rawValue { remove(of: owner, execution) }
    }

    fileprivate static func remove(of node: NodeID, _ execution: Execution) {
        execution.removeSystemKey(kind, execution.sequenceKey(UInt64(node.rawValue)))
        execution.indexes.replyAllowances.setLimit(nil, of: node)
    }
}
