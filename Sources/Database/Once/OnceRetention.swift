import Base

/// Decides which KV.ONCE replies and ids are given up when memory is short, and reports what is held
/// (docs/internals/transactions.md). Before cluster version 7 it only reports.
package struct OnceRetention {
    /// The name of a system key of kind `onceLoss`. It has no value, and the latest expiry time of all that was given up early.
    fileprivate enum Loss: UInt8 {
        case id = 0
        case reply = 1
    }

    static let stepsPerEntry: Int = 256
    /// Among how many large users one step looks for an id that is older than the window.
    private static let usersPerStep: Int = 16

    private let execution: Execution
    private let store: OnceReplyStore

    package init(_ machine: StateMachine) { self.init(machine.execution) }

    init(_ execution: Execution) {
        self.execution = execution
        store = execution.indexes.onceReplies
    }

    private var parameters: OnceParameters { execution.configuration.once }
    private var isActive: Bool { execution.clusterVersion >= .onceWindow }
    private var isNodeSizeKnown: Bool { execution.budget.nodeLimitBytes > 0 }

    /// The memory for replies and ids; `MemoryBudget.unlimited` if there is no limit.
    package var shareBytes: Int {
        isNodeSizeKnown || !isActive ? execution.share(of: .onceReplies) : fallbackShareBytes
    }

    /// The cluster's seed decides the branch, so that the share stays the same.
    private var fallbackShareBytes: Int {
        let bytes: Int = store.limits.fallbackShareBytes
        return execution.isSharded && takesRareBranch("onceShareIsSmall", seed: execution.seed) ? min(bytes, 32 << 10) : bytes
    }

    /// For the simulator, whose runs are too short to fill a real share. All replicas must get it at the same index.
    package func setFallbackShare(bytes: Int) { store.limits.fallbackShareBytes = bytes }

    /// The replies from before cluster version 4 don't count, because they can only expire.
    var excessBytes: Int {
        let excess: Int = execution.storedBytes(of: .onceReplies) - store.sharedWindow.storedBytes - shareBytes
        if excess <= 0 || !execution.isSharded { return excess }
        return excess - OnceLoan.bytes(execution, expiringAfter: windowStart(at: execution.now))
    }

    /// Whether the shard may have ids from other shards. All that is older than the window then goes first.
    private var hasArrivals: Bool { execution.isSharded && execution.systemEntry(.onceLoan, .empty) != nil }
    private var hasTooManyReplies: Bool { parameters.repliesMax > 0 && replyCount > parameters.repliesMax }

    // MARK: making room

    /// Whether the end of an entry must make room, because a limit was lowered. A new leader may not know the nodes' size yet.
    var isOverLimit: Bool { isActive && (hasTooManyReplies || isNodeSizeKnown && excessBytes > 0) }

    /// A step that drops a reply frees at least `SystemMemory.overheadBytes`, so this keeps up with any load.
    /// With arrivals, all steps may forget ids.
    func makeRoom(afterStoring bytes: Int) {
        makeRoom(steps: hasArrivals ? 16 + bytes / CompactID.byteCount : 4 + bytes / SystemMemory.overheadBytes)
    }

    /// Frees only what is older than the window, unless `once-max-replies` is exceeded.
    func makeRoom(afterAdopting bytes: Int) {
        for _ in 0..<bytes / CompactID.byteCount {
            if hasTooManyReplies, let user = store.userWindows.replies.largest {
                dropOldestReply(of: user)
            } else if excessBytes <= 0 || !freeOutsideWindow() {
                return
            }
        }
    }

    func makeRoom(steps: Int) {
        for _ in 0..<steps {
            if hasTooManyReplies, let user = store.userWindows.replies.largest {
                dropOldestReply(of: user)
            } else if excessBytes > 0 {
                freeMemory()
            } else {
                return
            }
        }
    }

    private func freeMemory() {
        let replier: UInt64? = store.userWindows.bytes.largest
        if let replier, hasSpareReply(replier) { return dropOldestReply(of: replier) }
        // An id frees too little to make up for a series of large replies.
        if excessBytes <= shareBytes / 8, let user = userWithSpareID { return forgetOldestID(of: user) }
        if hasArrivals && freeOutsideWindow() { return }
        // Most retries come within seconds, and a pop is lost without its reply. So the newest replies always have some room.
        if let replier, store.userWindows.storedBytes > shareBytes / 8 || store.compactIDs.isEmpty {
            return dropOldestReply(of: replier)
        }
        if let user = store.compactIDs.counts.largest { forgetOldestID(of: user) }
    }

    /// Returns false if all replies and ids are inside the window.
    private func freeOutsideWindow() -> Bool {
        if let user = store.userWindows.oldestHolders.user,
            isOlderThanWindow(store.userWindows.oldest(of: user, in: execution.system).expiryField)
        {
            dropOldestReply(of: user)
        } else if let user = store.compactIDs.oldestHolders.user, isOlderThanWindow(store.compactIDs.firstExpiryTime(of: user)) {
            forgetOldestID(of: user)
        } else {
            return false
        }
        return true
    }

    /// A reply or id is *spare* if it is older than the window, and beyond its user's `OnceLimits`.
    private func hasSpareReply(_ user: UInt64) -> Bool {
        (store.userWindows.replies[user] > store.limits.replies || store.userWindows.bytes[user] > store.limits.bytes)
            && isOlderThanWindow(store.userWindows.oldest(of: user, in: execution.system).expiryField)
    }

    private var userWithSpareID: UInt64? {
        store.compactIDs.counts.users(above: store.limits.replies, countMax: OnceRetention.usersPerStep).last {
            isOlderThanWindow(store.compactIDs.firstExpiryTime(of: $0))
        }
    }

    /// The expiry time of an id that is stored now.
    var newExpiryTime: Int64 { execution.nowMilliseconds + Int64(store.limits.seconds) * 1000 }

    /// The ids inside the window expire after this time.
    func windowStart(at now: WallTime) -> Int64 {
        now.milliseconds + Int64(store.limits.seconds - parameters.windowSeconds) * 1000
    }

    func isOlderThanWindow(_ expiryTime: Int64) -> Bool {
        ageSeconds(expiryTime, at: execution.nowMilliseconds) >= parameters.windowSeconds
    }

    /// Every id expires `OnceLimits.seconds` after its command.
    private func ageSeconds(_ expiryTime: Int64, at now: Int64) -> Int {
        let lifetime: Int64 = Int64(store.limits.seconds) * 1000
        return Int((lifetime - min(max(0, expiryTime - now), lifetime)) / 1000)
    }

    private func dropOldestReply(of user: UInt64) {
        check(store.userWindows.replies[user] > 0, "only a user with replies loses one")
        let reply: StoredKey = store.userWindows.oldest(of: user, in: execution.system)
        let id: CompactID = CompactID(reply, seed: execution.seed)
        store.remove(reply, execution)
        store.compactIDs.insert(id, of: user, execution)
        note(.reply, expiryTime: id.expiryTime)
    }

    private func forgetOldestID(of user: UInt64) {
        check(store.compactIDs.counts[user] > 0, "only a user with compact ids loses one")
        note(.id, expiryTime: store.compactIDs.firstExpiryTime(of: user))
        store.compactIDs.removeOldest(of: user, execution)
    }

    // MARK: what is held

    package var replyCount: Int { store.userWindows.replies.total }
    package var compactIDCount: Int { store.compactIDs.counts.total }
    /// 0 before cluster version 7, which promises no time.
    package var promisedSeconds: Int { isActive ? parameters.windowSeconds : 0 }

    /// Every id that is younger than this is remembered.
    package func heldSeconds(at now: WallTime) -> Int { ageSeconds(latest(.id), at: now.milliseconds) }

    /// Every id that is younger than this has its reply.
    package func replySeconds(at now: WallTime) -> Int { ageSeconds(max(latest(.id), latest(.reply)), at: now.milliseconds) }

    /// The latest expiry times of a forgotten id and of a dropped reply. They go wherever this shard's ids go.
    var losses: [Int64] { [latest(.id), latest(.reply)] }

    func inherit(losses: ArraySlice<Int64>) {
        for (loss, expiryTime) in zip([Loss.id, .reply], losses) { note(loss, expiryTime: min(expiryTime, 1 << 48)) }
    }

    /// Call when the cluster reaches version 7.
    func noteEarlierLosses() { note(.id, expiryTime: earlierLoss) }

    /// Earlier versions keep no record of their losses. A user at a limit is taken to have lost the id before its oldest.
    private var earlierLoss: Int64 {
        let windows: UserOnceWindows = store.userWindows
        var nearlyFull: OnceLimits = store.limits
        nearlyFull.replies -= 1
        nearlyFull.bytes -= nearlyFull.bytes / 64
        let users: [UInt64] = [windows.replies.largest, windows.bytes.largest].compactMap {
            $0.flatMap { windows.user(over: nearlyFull, after: $0) }
        }
        return users.reduce(0) { max($0, windows.oldest(of: $1, in: execution.system).expiryField) }
    }

    private func latest(_ loss: Loss) -> Int64 {
        isActive ? execution.systemEntry(.onceLoss, execution.sequenceKey(UInt64(loss.rawValue)))?.expiryTime ?? 0 : earlierLoss
    }

    private func note(_ loss: Loss, expiryTime: Int64) {
        if expiryTime <= max(latest(loss), execution.nowMilliseconds) { return }
        execution.setSystemKey(.onceLoss, execution.sequenceKey(UInt64(loss.rawValue)), .empty, expiryTime: expiryTime)
    }
}

struct OnceLossSystemTable: SystemTable {
    static let kind: SystemKeyKind = .onceLoss
    static let expiryRule: SystemTables.ExpiryRule = .all

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.count == 8 && key.integer(at: 0, as: UInt64.self).bigEndian <= OnceRetention.Loss.reply.rawValue && value.isEmpty
    }
}

extension Execution {
    /// Whether `trimOnceRecords` has work.
    var hasExcessOnceRecords: Bool { system.count > 0 && storedBytes(of: .onceReplies) > 0 && OnceRetention(self).isOverLimit }

    /// Called at the end of each entry.
    func trimOnceRecords() {
        if !hasExcessOnceRecords { return }
        OnceRetention(self).makeRoom(steps: OnceRetention.stepsPerEntry)
        services.endCommand()
    }
}
