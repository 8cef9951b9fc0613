import Base
import Database
import RESP

/// Asks the leaders of other shards to report changes of keys, for tracking clients and for `CrossShardWaits`.
///
/// An interest is sent on the link of the commands and ahead of them, so it is in effect when they execute.
final class RemoteInterests: NodeComponent {
    /// What this node has asked of one shard.
    private final class Interests {
        let session: ShardSession
        var attachID: UInt64?
        let unsentKeys: ByteBuffer = ByteBuffer(capacity: 16)
        /// Whether the leader has been sent any interest, and whether a client's cache depends on one.
        var hasAny: Bool = false
        var backsCaches: Bool = false
        /// The versions of the prefixes that the attached leader has been sent, and has confirmed.
        var sentVersion: UInt64 = 0
        var confirmedVersion: UInt64 = 0
        /// Changes under the prefixes may be missed until the attached leader confirms them.
        var missesBroadcasts: Bool = false
        /// Whether a tracking client has sent it a script, and what the attached leader has been asked to report about scripts.
        var tracksScripts: Bool = false
        var sentWants: ScriptCalls.Wants = []

        init(_ session: ShardSession) { self.session = session }
    }

    /// Without tracking clients, the interests end this long after the last one was added.
    private static let linger: Nanoseconds = .milliseconds(3_000)

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let tracker: KeyTracker
    private let links: ShardLinks
    private let endpoints: ShardEndpoints
    private let monitors: MonitorFeed
    /// Gets each reported key; nil if any key may have changed.
    var didChange: (ByteView?) -> Void = { _ in }
    /// By shard.
    private var shards: NumberMap<Interests> = NumberMap()
    private var unsent: [Interests] = []
    private var lastAddedAt: Instant?
    /// The prefixes of the ordinary port's BCAST clients, as names of a `KeyNotice`.
    private let prefixes: ByteBuffer = ByteBuffer(capacity: 16)
    private var prefixVersion: UInt64 = 0
    private var hasUnsentPrefixes: Bool = false
    /// All attached leaders have confirmed this version.
    private var confirmedVersion: UInt64 = 0
    private var mapChanges: UInt64
    /// Whether any leader may report the calls of scripts, or must be asked to.
    private var asksForCalls: Bool = false
    /// The attachments were compared at this `ShardLinks.changes`; nil if they must be compared again.
    private var followedLinks: UInt64?

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents) {
        self.context = context
        replica = replication.replica
        self.clients = clients.table
        tracker = clients.tracker
        links = replication.shardLinks
        endpoints = clients.endpoints
        monitors = clients.monitors
        mapChanges = context.topology.changes
    }

    // MARK: adding interests

    /// Asks for a wake-up at the key's next change. It may be lost.
    func awaitChange(of key: ByteView) {
        lastAddedAt = context.now.instant
        if key.count <= KeyNotice.keyBytesMax && add(key) == nil { tracker.observers.insert(.waits) }
    }

    /// Call when a tracking client's request has been sent to one other shard.
    ///
    /// - Parameter position: its position if it is new.
    func noteSent(_ request: Request, by connection: ClientConnection, at position: UInt64, to shard: ShardID) {
        if request.isNew { noteSent(request, by: connection, at: position, isTransaction: false) }
        // The position of a bounced request is not known, so OPTIN and OPTOUT can't spare it.
        guard let tracking = connection.tracking, !tracking.options.contains(.broadcasts),
            !request.isNew || tracking.notesKeys(at: position), hasScript(request), let session = endpoints.session(of: shard)
        else { return }
        let last: UInt64 = connection.requests.nextPosition - 1
        tracking.scriptsBefore = last + 1
        // This makes it a read in flight, whose reply a lost attachment invalidates.
        tracker.noteRemoteRead(of: .empty, by: connection, at: last, tracks: false, isStale: false)
        let interests: Interests = self.interests(in: session)
        interests.tracksScripts = true
        interests.backsCaches = true
        asksForCalls = true
        lastAddedAt = context.now.instant
    }

    private func hasScript(_ request: Request) -> Bool {
        let (all, inner): (Arguments, Arguments) = (request.arguments, Arguments())
        return (request.isBlock ? TransactionItem.Reader(all)?.ranges ?? [] : [0..<all.count]).contains { range in
            inner.take(all.views, from: range.lowerBound, count: range.count)
            let command: Command? = replica.table.command(for: inner.views)?.takeUnretainedValue()
            return (command?.kind == .once ? replica.table.wrappedCommand(inner, into: Arguments()) : command)?.runsScript == true
        }
    }

    /// Call when a request has been sent to other shards.
    ///
    /// - Parameter isTransaction: it reaches the shards through its home, and so may overtake the interests.
    func noteSent(_ request: Request, by connection: ClientConnection, at position: UInt64, isTransaction: Bool) {
        if connection.tracking == nil { return }
        guard request.isBlock, let reader = TransactionItem.Reader(request.arguments) else {
            return noteSent(request.command, request.arguments, by: connection, at: position, isTransaction: isTransaction)
        }
        let arguments: Arguments = Arguments()
        for range in reader.ranges {
            arguments.take(request.arguments.views, from: range.lowerBound, count: range.count)
            guard let command = replica.table.command(for: arguments.views)?.takeUnretainedValue() else { continue }
            noteSent(command, arguments, by: connection, at: position, isTransaction: isTransaction)
        }
    }

    private func noteSent(
        _ command: Command, _ arguments: Arguments, by connection: ClientConnection, at position: UInt64, isTransaction: Bool
    ) {
        guard let tracking = connection.tracking else { return }
        let mayRead: Bool = KeyTracker.isRead(command) || command.runsScript
        let isTracked: Bool = mayRead && tracking.notesKeys(at: position)
        // Any of the transaction's shards may run it, on copies of keys that it does not own.
        if isTracked && isTransaction && command.runsScript { return tracker.invalidateAllAfterReplies(of: connection, tracking) }
        // A NOLOOP client may cache what it writes.
        guard isTracked || mayRead && tracking.options.contains(.broadcasts) || tracking.options.contains(.noLoop) else { return }
        for (index, flags) in command.keys(in: arguments) ?? [] where !flags.contains(.notKey) {
            let key: ByteView = arguments[index]
            let isStale: Bool =
                isTracked && (isTransaction || key.count > KeyNotice.keyBytesMax || takesRareBranch("remoteKeyNotFollowed"))
            tracker.noteRemoteRead(of: key, by: connection, at: position, tracks: isTracked && !isStale, isStale: isStale)
            if isTracked && !isStale { add(key)?.backsCaches = true }
        }
    }

    /// Nil for a key of this node's shard.
    private func add(_ key: ByteView) -> Interests? {
        guard let session = endpoints.session(of: context.topology.owner(of: key)) else { return nil }
        let interests: Interests = self.interests(in: session)
        if interests.unsentKeys.count > KeyNotice.namesBytesMax { sendKeys(interests) }
        if interests.unsentKeys.isEmpty { unsent.append(interests) }
        KeyNotice.append(key, to: interests.unsentKeys)
        lastAddedAt = context.now.instant
        return interests
    }

    private func interests(in session: ShardSession) -> Interests {
        if let known = shards[UInt64(session.shard.rawValue)], known.session === session { return known }
        let created: Interests = Interests(session)
        created.attachID = session.attachment?.id
        shards[UInt64(session.shard.rawValue)] = created
        return created
    }

    // MARK: frames from leaders

    /// Returns false if the frame is malformed.
    func receive(_ payload: ByteView, from shard: ShardID, on link: PeerLink) -> Bool {
        guard let notice = KeyNotice(payload) else { return false }
        guard let interests = shards[UInt64(shard.rawValue)], let attachment = interests.session.attachment,
            attachment.link === link,
            attachment.id == notice.attachID, interests.attachID == notice.attachID
        else { return true }
        if notice.flags.contains(.scriptReports) { return takeReports(notice.names, interests) }
        if notice.flags.contains(.reset) { noteLoss(of: interests) }
        if notice.prefixVersion > interests.confirmedVersion {
            interests.confirmedVersion = notice.prefixVersion
            if exchange(&interests.missesBroadcasts, with: false) && othersHaveKeys { tracker.invalidateAll() }
            confirmPrefixes()
        }
        return notice.forEachName { key in
            tracker.keyChanged(key, by: 0)
            didChange(key)
        }
    }

    /// They precede the replies of their scripts, and the leader reports the next change of each key that they name.
    private func takeReports(_ bytes: ByteView, _ interests: Interests) -> Bool {
        var reader: ByteReader = ByteReader(bytes)
        while reader.remaining > 0 {
            guard let report = ScriptReport(&reader) else { return false }
            if let database = report.database {
                monitors.showScriptCall(report.bytes, database: database)
            } else if let connection = clients[report.connection], !connection.isIdle,
                connection.requests.answeredCount < connection.tracking?.scriptsBefore ?? 0
            {
                let last: UInt64 = connection.requests.nextPosition - 1
                tracker.noteRemoteRead(of: report.bytes, by: connection, at: last, tracks: true, isStale: false)
                interests.backsCaches = true
            }
        }
        return true
    }

    private func noteLoss(of interests: Interests) {
        if exchange(&interests.backsCaches, with: false) || !prefixes.isEmpty && othersHaveKeys { tracker.invalidateAll() }
        didChange(nil)
    }

    /// While it is false, no broadcast can be missed. Its change is one of the topology, which invalidates all keys.
    private var othersHaveKeys: Bool { context.topology.ownerOfAllKeys != context.id.shard }

    /// A client may have cached values from other connections before its prefixes were in effect everywhere.
    private func confirmPrefixes() {
        if confirmedVersion == prefixVersion { return }
        let version: UInt64 = shards.values.reduce(prefixVersion) { $1.attachID == nil ? $0 : min($0, $1.confirmedVersion) }
        if version <= confirmedVersion { return }
        for connection in clients.ordered where connection.tracksAllShards && !endpoints.sessions.isEmpty && othersHaveKeys {
            guard let added = connection.tracking?.prefixesAddedIn, added > confirmedVersion, added <= version else { continue }
            tracker.invalidateAll(of: connection)
        }
        confirmedVersion = version
    }

    // MARK: the end of a turn

    /// Runs before `Forwarder` sends the commands.
    func afterProposing() {
        if prefixVersion != tracker.prefixChanges { collectPrefixes() }
        follow()
        if exchange(&hasUnsentPrefixes, with: false) { sendPrefixes() }
        if asksForCalls || monitors.isActive { sendWants() }
        for interests in exchange(&unsent, with: []) { sendKeys(interests) }
        guard let added = lastAddedAt, context.now.instant - added > RemoteInterests.linger else { return }
        tracker.observers.remove(.waits)
        if tracker.clientCount > 0 || monitors.isActive { return }
        lastAddedAt = nil
        for interests in shards.values where interests.hasAny {
            send(.reset, .empty, interests)
            (interests.hasAny, interests.backsCaches) = (false, false)
            interests.tracksScripts = false
            interests.sentWants = []
        }
    }

    private func sendWants() {
        asksForCalls = false
        for session in endpoints.sessions {
            let interests: Interests = self.interests(in: session)
            if wants(interests) != interests.sentWants {
                send([], .empty, interests)
                lastAddedAt = context.now.instant
            }
            if interests.tracksScripts || !interests.sentWants.isEmpty { asksForCalls = true }
        }
    }

    private func wants(_ interests: Interests) -> ScriptCalls.Wants {
        let reads: ScriptCalls.Wants = interests.tracksScripts ? .reads : []
        return monitors.isActive ? reads.union(.lines) : reads
    }

    var activeDeadline: Instant { hasUnsentPrefixes || !unsent.isEmpty ? context.now.instant : .never }

    /// `Forwarder` may have attached or detached since `afterProposing`. It is too late to send a frame.
    func finishTurn() {
        if !context.lifecycle.isActive { return }
        if shards.values.contains(where: { $0.attachID != $0.session.attachment?.id }) { followedLinks = nil }
        follow()
    }

    private func collectPrefixes() {
        (prefixVersion, followedLinks, lastAddedAt) = (tracker.prefixChanges, nil, context.now.instant)
        prefixes.removeAll()
        for prefix in tracker.prefixes.all where prefix.clients.contains(where: { clients[$0]?.tracksAllShards != false }) {
            Array(prefix.bytes.prefix(KeyNotice.prefixBytesMax)).withView { KeyNotice.append($0, to: prefixes) }
        }
        if prefixes.count <= KeyNotice.namesBytesMax { return }
        prefixes.removeAll()
        KeyNotice.append(.empty, to: prefixes)
    }

    /// Follows the changes of the slot map, the attachments and the prefixes.
    private func follow() {
        if exchange(&mapChanges, with: context.topology.changes) != context.topology.changes {
            tracker.invalidateAll(distrustsCommandsInFlight: true)
            didChange(nil)
            followedLinks = nil
        }
        if exchange(&followedLinks, with: links.changes) == links.changes { return }
        for interests in shards.values where endpoints.session(of: interests.session.shard) !== interests.session {
            _ = shards.removeValue(forKey: UInt64(interests.session.shard.rawValue))
        }
        for session in endpoints.sessions where !prefixes.isEmpty && shards[UInt64(session.shard.rawValue)] == nil {
            interests(in: session).missesBroadcasts = confirmedVersion == prefixVersion
        }
        for interests in shards.values { follow(interests) }
        hasUnsentPrefixes = prefixVersion > 0
    }

    private func follow(_ interests: Interests) {
        if interests.attachID == interests.session.attachment?.id { return }
        interests.attachID = interests.session.attachment?.id
        (interests.hasAny, interests.sentVersion, interests.confirmedVersion) = (false, 0, 0)
        interests.missesBroadcasts = !prefixes.isEmpty
        interests.sentWants = []
        if interests.tracksScripts { asksForCalls = true }
        noteLoss(of: interests)
    }

    private func sendPrefixes() {
        for interests in shards.values where interests.attachID != nil && interests.sentVersion != prefixVersion {
            interests.sentVersion = prefixVersion
            if interests.hasAny || !prefixes.isEmpty {
                send(.prefixes, prefixes.view, interests)
            } else {
                interests.confirmedVersion = prefixVersion
            }
        }
        confirmPrefixes()
    }

    private func sendKeys(_ interests: Interests) {
        if !interests.unsentKeys.isEmpty { send([], interests.unsentKeys.view, interests) }
        interests.unsentKeys.removeAll()
    }

    /// Without an attachment it sends nothing. The next attachment then invalidates the caches.
    private func send(_ flags: KeyNotice.Flags, _ names: ByteView, _ interests: Interests) {
        guard let attachment = interests.session.attachment else { return }
        interests.sentWants = wants(interests)
        let notice: KeyNotice = KeyNotice(
            attachID: attachment.id, flags: flags.adding(interests.sentWants), prefixVersion: prefixVersion, names: names)
        links.transport.send(.keyInterests, on: attachment.link, notice.encode)
        interests.hasAny = true
    }
}

extension ClientConnection {
    /// A Cluster client asks each shard for its broadcasts itself, and so does a client with GROUPS.
    fileprivate var tracksAllShards: Bool { listener != .cluster && tracking?.options.contains(.groups) != true }
}
