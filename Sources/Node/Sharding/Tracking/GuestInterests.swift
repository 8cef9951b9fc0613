import Base
import Database

/// On a leader: tells guests about changes of the keys and prefixes that they have named (docs/internals/cross-shard-waits.md).
///
/// Nothing here is replicated. A guest's interests end with its attachment, and an interest in a key ends with the key's next change.
final class GuestInterests: NodeComponent {
    private final class Guest {
        let node: RemoteNode
        let link: PeerLink
        let attachID: UInt64
        var prefixes: [[UInt8]] = []
        var prefixVersion: UInt64 = 0
        /// What its next frame says.
        let changes: ByteBuffer = ByteBuffer(capacity: 64)
        let reports: ByteBuffer = ByteBuffer(capacity: 16)
        var hasAllChanged: Bool = false
        var isListed: Bool = false

        init(_ node: RemoteNode, _ attachment: RemoteNode.Attachment) {
            (self.node, link, attachID) = (node, attachment.link, attachment.id)
        }

        var isAttached: Bool { node.attachment?.id == attachID && node.attachment?.link === link }
    }

    private let context: NodeContext
    private let replica: Replica
    private let links: ShardLinks
    private let tracker: KeyTracker
    private let monitors: MonitorFeed
    /// By node id.
    private var guests: NumberMap<Guest> = NumberMap()
    private var guestsWithPrefixes: [Guest] = []
    private var unsent: [Guest] = []
    /// Its clients are node ids.
    private var keys: TrackingTable = TrackingTable(seed: 0)
    private var followed: (links: UInt64, generation: UInt64) = (0, 0)

    init(_ context: NodeContext, _ replica: Replica, _ links: ShardLinks, _ tracker: KeyTracker, _ monitors: MonitorFeed) {
        self.context = context
        self.replica = replica
        self.links = links
        self.tracker = tracker
        self.monitors = monitors
    }

    // MARK: frames from guests

    /// Returns false if the frame is malformed.
    func receive(_ payload: ByteView, from node: RemoteNode) -> Bool {
        guard let notice = KeyNotice(payload) else { return false }
        guard let attachment = node.attachment, attachment.id == notice.attachID else { return true }
        let number: UInt64 = UInt64(node.id.rawValue)
        if let known = guests[number], !known.isAttached || notice.flags.contains(.reset) { remove(known) }
        if notice.flags.contains(.reset) { return true }
        let guest: Guest = guests[number] ?? add(Guest(node, attachment))
        replica.machine.shard?.scriptCalls.set(notice.flags.wants, for: node.id)
        if notice.flags.contains(.prefixes) { return takePrefixes(notice, of: guest) }
        defer { enforceLimits() }
        return notice.forEachName { key in if let displaced = keys.add(key, number) { report(displaced) } }
    }

    private func takePrefixes(_ notice: KeyNotice, of guest: Guest) -> Bool {
        var prefixes: [[UInt8]] = []
        guard notice.forEachName({ prefixes.append($0.array) }) else { return false }
        // The empty prefix matches all keys, and the guest filters them.
        guest.prefixes = prefixes.count > context.options.limits.trackedPrefixesMax ? [[]] : prefixes
        guest.prefixVersion = notice.prefixVersion
        guestsWithPrefixes.removeAll { $0 === guest }
        if !prefixes.isEmpty { guestsWithPrefixes.append(guest) }
        list(guest)
        return true
    }

    private func add(_ guest: Guest) -> Guest {
        if guests.isEmpty {
            keys = TrackingTable(seed: context.random.next())
            followed.generation = replica.generation
            tracker.observers.insert(.guests)
        }
        guests[UInt64(guest.node.id.rawValue)] = guest
        return guest
    }

    /// Its keys stay in the table until they change or are evicted.
    private func remove(_ guest: Guest) {
        _ = guests.removeValue(forKey: UInt64(guest.node.id.rawValue))
        replica.machine.shard?.scriptCalls.set([], for: guest.node.id)
        guestsWithPrefixes.removeAll { $0 === guest }
        unsent.removeAll { $0 === guest }
        if !guests.isEmpty { return }
        keys.removeAll()
        tracker.observers.remove(.guests)
    }

    private func enforceLimits() {
        let keysMax: Int = context.configuration.trackedKeysMax
        while keysMax > 0 && keys.keyCount > keysMax || keys.keyBytes > context.options.limits.trackedKeyBytesMax,
            let oldest = keys.removeOldest()
        {
            report(oldest)
        }
    }

    // MARK: the calls of scripts

    /// Turns the keys that guests' scripts have read into interests, and sends the guests their reports. That must precede both the
    /// scripts' replies and the next change. A change that a script makes before it reads the key causes an extra invalidation.
    func reportScriptCalls() {
        guard let shard = replica.machine.shard, shard.scriptCalls.hasCalls else { return }
        var reported: [Guest] = []
        for (client, call) in shard.scriptCalls.take() {
            if client.owner == context.id, case .line(let line, let database) = call {
                line.withView { monitors.showScriptCall($0, database: database) }
            }
            guard let guest = guests[UInt64(client.owner.rawValue)], guest.isAttached,
                client.incarnation == guest.node.peer.incarnation
            else { continue }
            if guest.reports.isEmpty { reported.append(guest) }
            add(call, of: client.connection, to: guest)
        }
        for guest in reported where !guest.reports.isEmpty {
            let notice: KeyNotice = KeyNotice(attachID: guest.attachID, flags: .scriptReports, names: guest.reports.view)
            links.transport.send(.keyChanges, on: guest.link, notice.encode)
            guest.reports.removeAll()
        }
        enforceLimits()
    }

    /// What doesn't fit is dropped, and the guest then invalidates all keys.
    private func add(_ call: ScriptCalls.Call, of connection: UInt64, to guest: Guest) {
        let room: Int = KeyNotice.namesBytesMax - guest.reports.count - max(0, guest.link.output.count - KeyNotice.namesBytesMax)
        switch call {
        case .read(let key) where key.count <= min(room, KeyNotice.keyBytesMax) && !takesRareBranch("guestToldAllKeysChanged"):
            key.withView { key in
                if let displaced = keys.add(key, UInt64(guest.node.id.rawValue)) { report(displaced) }
                ScriptReport(connection: connection, database: nil, bytes: key).append(to: guest.reports)
            }
        case .line(let line, let database):
            if line.count > room { return }
            line.withView { ScriptReport(connection: connection, database: database, bytes: $0).append(to: guest.reports) }
        case .read, .overflow: reportAllKeys(to: guest)
        }
    }

    // MARK: changes

    /// Call when a key of this shard has changed; nil for all keys.
    func noteChange(of key: ByteView?) {
        if guests.isEmpty { return }
        reportScriptCalls()
        guard let key else {
            keys.removeAll()
            return guests.values.forEach(reportAllKeys)
        }
        let numbers: [UInt64] = keys.changed(key, exceptClient: nil)
        for number in numbers { if let guest = guests[number] { report(key, to: guest) } }
        for guest in guestsWithPrefixes where !numbers.contains(UInt64(guest.node.id.rawValue)) {
            if guest.prefixes.contains(where: { key.rawBuffer.starts(with: $0) }) { report(key, to: guest) }
        }
    }

    private func report(_ evicted: TrackingTable.EvictedKey) {
        for number in evicted.clients { if let guest = guests[number] { evicted.key.withView { report($0, to: guest) } } }
    }

    private func report(_ key: ByteView, to guest: Guest) {
        if guest.hasAllChanged { return }
        if key.count > KeyNotice.keyBytesMax || guest.changes.count > KeyNotice.namesBytesMax
            || takesRareBranch("guestToldAllKeysChanged")
        {
            return reportAllKeys(to: guest)
        }
        KeyNotice.append(key, to: guest.changes)
        list(guest)
    }

    private func reportAllKeys(to guest: Guest) {
        guest.changes.removeAll()
        guest.hasAllChanged = true
        list(guest)
    }

    private func list(_ guest: Guest) { if !exchange(&guest.isListed, with: true) { unsent.append(guest) } }

    // MARK: the end of a turn

    func afterProposing() {
        if guests.isEmpty { return }
        if exchange(&followed.generation, with: replica.generation) != replica.generation { noteChange(of: nil) }
        if exchange(&followed.links, with: links.changes) != links.changes || replica.raft.role != .leader {
            for guest in guests.values where !guest.isAttached { remove(guest) }
        }
        for guest in exchange(&unsent, with: []) {
            if !guest.isAttached {
                remove(guest)
            } else if guest.link.output.count > context.options.limits.feedBytesMax {
                unsent.append(guest)
            } else {
                send(to: guest)
            }
        }
    }

    /// No event reports that a link has drained.
    var activeDeadline: Instant { unsent.isEmpty ? .never : context.now.instant + .milliseconds(1) }

    private func send(to guest: Guest) {
        let notice: KeyNotice = KeyNotice(
            attachID: guest.attachID, flags: guest.hasAllChanged ? .reset : [], prefixVersion: guest.prefixVersion,
            names: guest.changes.view)
        links.transport.send(.keyChanges, on: guest.link, notice.encode)
        guest.changes.removeAll()
        (guest.hasAllChanged, guest.isListed) = (false, false)
    }
}
