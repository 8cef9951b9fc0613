import Base
import Structures

/// The used ids of KV.ONCE, with or without their replies. `Execution+Once` describes the format, and `OnceRetention` bounds them.
final class OnceReplyStore {
    /// The earlier use of an id.
    struct Use {
        let isSameCommand: Bool
        /// Nil if the reply was dropped.
        let form: Execution.OnceForm?
        /// Valid until the next change.
        var reply: ByteView = .empty
    }

    static let slotFlag: UInt8 = 0x80

    var limits: OnceLimits = OnceLimits()
    /// The replies stored before cluster version 4, when all users shared their ids.
    private(set) var sharedWindow: OnceWindow = OnceWindow()
    private(set) var userWindows: UserOnceWindows = UserOnceWindows()
    let compactIDs: CompactIDStore = CompactIDStore()

    var censuses: [OnceCensus] { [userWindows.census, compactIDs.census] }

    /// The name of a `userOnceReply` system key. It depends on the user's name, because a reset of the users renews every
    /// `User.id`, as ACL LOAD does before cluster version 8.
    private func userKey(_ once: OnceID, _ execution: Execution) -> [UInt8] {
        let tag = (execution.access.users[id: once.user]?.name ?? []).withView { Digest($0, seed: execution.seed).low }
        return withUnsafeBytes(of: tag.littleEndian) { Array($0) } + once.id
    }

    /// Nil if the id is new, has expired or was forgotten.
    func find(_ once: OnceID, _ execution: Execution) -> Use? {
        var value: ByteView?
        if execution.clusterVersion >= .oncePerUser {
            let key: [UInt8] = userKey(once, execution)
            let entry: StoredKey? = key.withView { execution.systemEntry(.userOnceReply, $0) }
            // Both exist if an id was reused after WATCH aborted it, or if its slot has left and come back.
            if let id = key.withView({ compactIDs.find($0, execution) }),
                entry.map({ id.isNewer(than: CompactID($0, seed: execution.seed)) }) ?? true
            {
                markCoverage("compactIDFound")
                return Use(isSameCommand: id.hasCommand(once.digest), form: id.isLostWatch ? .lostWatch : nil)
            }
            if let entry, execution.isAlive(entry) { value = OnceReplyStore.withoutSlot(entry.bytes) }
        }
        return (value ?? findShared(once, execution)).map {
            Use(
                isSameCommand: Execution.commandDigest(in: $0) == once.digest, form: OnceReplyStore.form(of: $0),
                reply: $0.dropFirst(Execution.onceHeadBytes))
        }
    }

    static func form(of value: ByteView) -> Execution.OnceForm {
        guard let form = Execution.OnceForm(stored: value[Execution.onceHeadBytes - 1]) else {
            unreachable("a stored KV.ONCE reply has a known form")
        }
        return form
    }

    /// The reply for an id that was stored before cluster version 4, unless it may be another user's.
    ///
    /// Such a reply does not name its user, but the user is part of its digest: an equal digest proves a retry by the same user.
    private func findShared(_ once: OnceID, _ execution: Execution) -> ByteView? {
        guard sharedWindow.count > 0, let entry = once.id.withView({ execution.systemEntry(.onceReply, $0) }),
            execution.isAlive(entry)
        else {
            return nil
        }
        let isOwn =
            execution.clusterVersion < .oncePerUser || execution.access.users.count == 1
            || Execution.commandDigest(in: entry.bytes) == once.digest
        return isOwn ? OnceReplyStore.withoutSlot(entry.bytes) : nil
    }

    /// Stores a reply, and removes the oldest ones beyond the limits.
    func remember(_ once: OnceID, _ reply: ByteView, as form: Execution.OnceForm, _ execution: Execution) {
        let key = execution.clusterVersion >= .oncePerUser ? userKey(once, execution) : nil
        // The id may still have a stored reply: an expired one, or that of a transaction aborted by WATCH.
        if key == nil || findShared(once, execution) != nil { once.id.withView { removeShared($0, execution) } }
        key?.withView { removeReply($0, execution) }
        let isKept = form != .tooLong
        let value = ByteBuffer(capacity: Execution.onceHeadBytes + (isKept ? reply.count : 8))
        value.append(integer: once.digest.high)
        value.append(integer: once.digest.low)
        value.append(zeros: 8)
        value.append(byte: form.rawValue | (execution.isSharded ? OnceReplyStore.slotFlag : 0))
        if isKept { value.append(reply) } else { value.append(integer: UInt64(reply.count)) }
        if execution.isSharded { value.append(integer: once.slot.map(UInt16.init) ?? .max) }
        let expiryTime = execution.nowMilliseconds + Int64(limits.seconds) * 1000
        (key ?? once.id).withView { store(key == nil ? .onceReply : .userOnceReply, $0, value, until: expiryTime, execution) }
    }

    /// - Parameters:
    ///   - value: its sequence number is filled in here.
    ///   - isAdopted: it comes from another shard, and must not push out a reply that is newer.
    private func store(
        _ kind: SystemKeyKind, _ key: ByteView, _ value: ByteBuffer, until expiryTime: Int64, isAdopted: Bool = false,
        _ execution: Execution
    ) {
        let keepsWindow: Bool = kind == .userOnceReply && execution.clusterVersion >= .onceWindow
        check(kind == .onceReply || kind == .userOnceReply, "a reply is stored as one")
        check(value.count >= Execution.onceHeadBytes, "a reply has its head")
        value.overwrite(at: 16, integer: (execution.changes + 1) | (keepsWindow ? UserOnceWindows.timeOrderFlag : 0))
        execution.setSystemKey(kind, key, value.view, expiryTime: expiryTime)
        guard let entry = execution.systemEntry(kind, key) else { unreachable("a system key exists after it was set") }
        // In a change of the rules, two shards would keep sending it to each other.
        if !isAdopted { execution.shard?.moves.noteStoredReply(entry, execution) }
        if kind == .onceReply {
            sharedWindow.add(execution.changes, key, bytes: key.count + value.count)
            return removeOldest(execution)
        }
        userWindows.add(entry, in: execution.system)
        // `ArrivingIDs` makes room after the whole message.
        if isAdopted && execution.clusterVersion >= .onceLoans { return }
        if keepsWindow { return OnceRetention(execution).makeRoom(afterStoring: key.count + value.count) }
        while let user = userWindows.user(over: limits, after: key.integer(at: 0, as: UInt64.self)) {
            let oldest: StoredKey = userWindows.oldest(of: user, in: execution.system)
            if isAdopted && oldest.expiryField > expiryTime { return removeReply(key, execution) }
            remove(oldest, execution)
        }
    }

    private func removeReply(_ key: ByteView, _ execution: Execution) {
        if let entry = execution.systemEntry(.userOnceReply, key) { remove(entry, execution) }
    }

    /// Removes a system key of kind `userOnceReply`.
    func remove(_ reply: StoredKey, _ execution: Execution) {
        check(reply.key[0] == SystemKeyKind.userOnceReply.rawValue, "only a user's reply is removed from its window")
        userWindows.remove(reply, in: execution.system)
        execution.removeSystemKey(.userOnceReply, reply.key.dropFirst(1))
    }

    /// Removes the oldest replies while the limits are exceeded.
    private func removeOldest(_ execution: Execution) {
        while let oldest = sharedWindow.oldest {
            let exists = oldest.id.withView { id in
                execution.systemEntry(.onceReply, id).map { $0.bytes.integer(at: 16, as: UInt64.self) == oldest.sequence }
                    ?? false
            }
            if exists {
                if sharedWindow.count <= limits.replies && sharedWindow.byteCount <= limits.bytes { return }
                oldest.id.withView { removeShared($0, execution) }
            }
            sharedWindow.dropOldest()
        }
    }

    private func removeShared(_ id: ByteView, _ execution: Execution) {
        guard let entry = execution.systemEntry(.onceReply, id) else { return }
        sharedWindow.removed(bytes: id.count + entry.bytes.count)
        execution.removeSystemKey(.onceReply, id)
    }

    // MARK: moving slots

    static func hasSlot(_ value: ByteView) -> Bool { value[Execution.onceHeadBytes - 1] & slotFlag != 0 }

    static func withoutSlot(_ value: ByteView) -> ByteView { hasSlot(value) ? value.slice(0, value.count - 2) : value }

    /// Nil for a reply from before sharding. It is beyond all slots if the command has no key.
    static func slot(in value: ByteView) -> Int? {
        hasSlot(value) ? Int(value.integer(at: value.count - 2, as: UInt16.self)) : nil
    }

    /// Whether a system key is a reply that the new owner of the slots needs. One from before sharding, or from before a change
    /// of the rules, may belong to any slot.
    static func travels(_ entry: StoredKey, with slots: SlotSet, _ execution: Execution) -> Bool {
        guard entry.key[0] == SystemKeyKind.userOnceReply.rawValue || entry.key[0] == SystemKeyKind.onceReply.rawValue else {
            return false
        }
        return travels(slot: slot(in: entry.bytes), expiryTime: entry.expiryField, with: slots, execution)
    }

    static func travels(slot: Int?, expiryTime: Int64, with slots: SlotSet, _ execution: Execution) -> Bool {
        if expiryTime <= execution.indexes.placement.staleRepliesExpiry { return true }
        return slot.map(slots.contains) ?? true
    }

    /// Stores a reply from another shard, given the whole name of its system key. A reply is never removed for being removed there.
    func adopt(_ name: ByteView, _ shipped: DetachedValue?, _ execution: Execution) {
        guard !name.isEmpty, let kind = SystemKeyKind(rawValue: name[0]), kind == .onceReply || kind == .userOnceReply,
            case .string(let bytes, _) = shipped?.content, let expiryTime = shipped?.expiryTime
        else { return }
        let (key, value): (ByteView, ByteBuffer) = (name.dropFirst(1), ByteBuffer(capacity: bytes.count))
        value.append(bytes)
        var table: any SystemTable = SystemTables.of(kind).init()
        guard table.accepts(key, value.view, SystemTables.LoadedState(changes: .max, table: execution.table)),
            execution.systemEntry(kind, key)?.expiryTime ?? .min <= expiryTime - (OnceReplyStore.hasSlot(value.view) ? 0 : 1)
        else { return }
        if kind == .onceReply { removeShared(key, execution) } else { removeReply(key, execution) }
        store(kind, key, value, until: expiryTime, isAdopted: true, execution)
    }

    // MARK: expiry and loading

    /// Call before a system key of a numerous kind expires.
    func willExpire(_ entry: StoredKey, _ execution: Execution) {
        if entry.key[0] == SystemKeyKind.onceIDPage.rawValue { return compactIDs.willExpire(entry) }
        userWindows.remove(entry, in: execution.system)
    }

    func sharedExpired(_ id: ByteView, valueBytes: Int) { sharedWindow.removed(bytes: id.count + valueBytes) }

    /// Indexes a well-formed system key of a numerous kind. Returns false if it contradicts another.
    func loaded(_ entry: StoredKey, _ execution: Execution) -> Bool {
        if entry.key[0] == SystemKeyKind.userOnceReply.rawValue { return userWindows.add(entry, in: execution.system) }
        compactIDs.loaded(entry)
        return true
    }

    func checkInvariants(_ execution: Execution) {
        userWindows.checkInvariants(in: execution.system)
        compactIDs.checkInvariants(execution)
        OnceLoan.checkInvariants(execution)
        var (count, bytes): (Int, Int) = (0, 0)
        execution.forEachSystemKey(.onceReply) { id, value, _ in
            count += 1
            bytes += id.count + value.count
        }
        check(count == sharedWindow.count && bytes == sharedWindow.byteCount, "the replies of all users are counted")
    }

    func loadShared(_ execution: Execution) {
        var found: [(sequence: UInt64, id: [UInt8], bytes: Int)] = []
        execution.forEachSystemKey(.onceReply) { id, value, _ in
            found.append((value.integer(at: 16, as: UInt64.self), id.array, id.count + value.count))
        }
        found = found.ordered { $0.sequence < $1.sequence }
        for one in found { one.id.withView { sharedWindow.add(one.sequence, $0, bytes: one.bytes) } }
    }
}
