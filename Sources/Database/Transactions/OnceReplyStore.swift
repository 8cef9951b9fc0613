import Base
import Structures

/// The stored replies of KV.ONCE: their system keys, and the windows that bound them. `Execution+Once` describes the format.
final class OnceReplyStore {
    static let slotFlag: UInt8 = 0x80

    var limits: OnceLimits = OnceLimits()
    /// The replies stored before cluster version 4, when all users shared their ids.
    private(set) var sharedWindow: OnceWindow = OnceWindow()
    private var userWindows: UserOnceWindows = UserOnceWindows()

    /// The name of a `userOnceReply` system key. It depends on the user's name, because ACL LOAD gives every user a new
    /// `User.id`.
    private func userKey(_ once: OnceID, _ execution: Execution) -> [UInt8] {
        let tag = (execution.access.users[id: once.user]?.name ?? []).withView { Digest($0, seed: execution.seed).low }
        return withUnsafeBytes(of: tag.littleEndian) { Array($0) } + once.id
    }

    /// The stored value for an id; nil if there is none or it has expired.
    func find(_ once: OnceID, _ execution: Execution) -> ByteView? {
        if execution.clusterVersion >= .oncePerUser,
            let entry = userKey(once, execution).withView({ execution.systemEntry(.userOnceReply, $0) }), execution.isAlive(entry)
        {
            return OnceReplyStore.withoutSlot(entry.bytes)
        }
        return findShared(once, execution)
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
        let sequence = execution.changes + 1
        let value = ByteBuffer(capacity: Execution.onceHeadBytes + (isKept ? reply.count : 8))
        value.append(integer: once.digest.high)
        value.append(integer: once.digest.low)
        value.append(integer: sequence)
        value.append(byte: form.rawValue | (execution.isSharded ? OnceReplyStore.slotFlag : 0))
        if isKept { value.append(reply) } else { value.append(integer: UInt64(reply.count)) }
        if execution.isSharded { value.append(integer: once.slot.map(UInt16.init) ?? .max) }
        let expiryTime = execution.nowMilliseconds + Int64(limits.seconds) * 1000
        (key ?? once.id).withView { store(key == nil ? .onceReply : .userOnceReply, $0, value, until: expiryTime, execution) }
    }

    /// - Parameters:
    ///   - value: its sequence number is that of the next change.
    ///   - isAdopted: it comes from another shard, and must not push out a reply that is newer.
    private func store(
        _ kind: SystemKeyKind, _ key: ByteView, _ value: ByteBuffer, until expiryTime: Int64, isAdopted: Bool = false,
        _ execution: Execution
    ) {
        execution.setSystemKey(kind, key, value.view, expiryTime: expiryTime)
        if let moves = execution.shard?.moves, let entry = execution.systemEntry(kind, key) {
            moves.noteStoredReply(entry, execution)
        }
        if kind == .onceReply {
            sharedWindow.add(execution.changes, key, bytes: key.count + value.count)
            return removeOldest(execution)
        }
        userWindows.add(key, sequence: execution.changes, valueBytes: value.count)
        while let oldest = userWindows.excess(over: limits, after: key) {
            if isAdopted, oldest.withView({ execution.systemEntry(kind, $0)?.expiryTime }) ?? .min > expiryTime {
                return removeReply(key, execution)
            }
            oldest.withView { removeReply($0, execution) }
        }
    }

    private func removeReply(_ key: ByteView, _ execution: Execution) {
        guard let entry = execution.systemEntry(.userOnceReply, key) else { return }
        userWindows.remove(key, valueBytes: entry.bytes.count)
        execution.removeSystemKey(.userOnceReply, key)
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

    /// Whether a system key is a reply that the new owner of the slots needs. One from before sharding, or from before a change
    /// of the rules, may belong to any slot.
    static func travels(_ entry: StoredKey, with slots: SlotSet, _ execution: Execution) -> Bool {
        guard entry.key[0] == SystemKeyKind.userOnceReply.rawValue || entry.key[0] == SystemKeyKind.onceReply.rawValue else {
            return false
        }
        if entry.expiryTime ?? .max <= execution.indexes.placement.staleRepliesExpiry { return true }
        return !hasSlot(entry.bytes) || slots.contains(Int(entry.bytes.integer(at: entry.bytes.count - 2, as: UInt16.self)))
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
        value.overwrite(at: 16, integer: execution.changes + 1)
        store(kind, key, value, until: expiryTime, isAdopted: true, execution)
    }

    // MARK: expiry and loading

    func expired(_ key: ByteView, valueBytes: Int) { userWindows.remove(key, valueBytes: valueBytes) }

    func sharedExpired(_ id: ByteView, valueBytes: Int) { sharedWindow.removed(bytes: id.count + valueBytes) }

    func load(_ execution: Execution) {
        userWindows = UserOnceWindows()
        execution.forEachSystemKey(.userOnceReply) { key, value, _ in
            userWindows.add(key, sequence: value.integer(at: 16, as: UInt64.self), valueBytes: value.count)
        }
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
