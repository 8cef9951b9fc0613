import Base
import Consensus
import Database
import RESP

/// Client-side caching: a client that has read a key on this node gets an invalidation when the key changes, whichever node the
/// writer used.
///
/// A key is tracked before the read is executed. A change is reported when its entry is applied, after the reply of the command
/// that made it. Both follow the state machine's order, so a reply with an old value never comes after its invalidation.
///
/// The changes of other shards come from `RemoteInterests`, and are not ordered with replies (`ReadsInFlight`).
final class KeyTracker: NodeComponent {
    /// Who needs the changes of this shard's keys, besides the tracking clients.
    struct Observers: OptionSet {
        let rawValue: UInt8

        /// `GuestInterests`.
        static let guests: Observers = Observers(rawValue: 1)
        /// `CrossShardWaits`.
        static let waits: Observers = Observers(rawValue: 2)
    }

    var observers: Observers = [] { didSet { if observers.isEmpty != oldValue.isEmpty { updateReports() } } }
    /// Gets each changed key while there are observers; nil for all keys.
    var didChange: (ByteView?) -> Void = { _ in }
    /// Counts the changes of `prefixes`.
    private(set) var prefixChanges: UInt64 = 0
    /// The clients whose `ClientTracking.remoteReads` may not be empty.
    private var remoteReaders: [ConnectionID] = []
    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let clients: ClientTable
    private let subscribers: Subscribers
    /// Clients with CLIENT TRACKING on.
    private(set) var clientCount: Int = 0
    private(set) var keys: TrackingTable = TrackingTable(seed: 0)
    private(set) var prefixes: TrackedPrefixes = TrackedPrefixes()
    /// The term whose leader was told that this node has tracking clients.
    private var reportedTerm: Term?
    /// Keys that a hash collision has evicted from the table. They are invalidated at the end of the turn.
    private var displaced: [TrackingTable.EvictedKey] = []
    /// Keys that the current transaction or script has read, each with the number of deliveries before the read.
    private var pendingReads: [(position: Int, key: [UInt8], client: UInt64)] = []
    /// Everything has been invalidated because there is no leader.
    private var hasFlushedWithoutLeader: Bool = false

    init(_ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ clients: ClientTable, _ subscribers: Subscribers) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
        self.clients = clients
        self.subscribers = subscribers
    }

    var hasPendingReads: Bool { !pendingReads.isEmpty }

    // MARK: clients

    /// Turns tracking on, or changes its options.
    func start(_ connection: ClientConnection, options: ClientTracking.Options, redirection: UInt64, prefixes wanted: [[UInt8]]) {
        let tracking: ClientTracking = connection.tracking ?? ClientTracking()
        if connection.tracking == nil {
            connection.tracking = tracking
            if clientCount == 0 { keys = TrackingTable(seed: context.random.next()) }
            clientCount += 1
            updateReports()
        }
        let changesGroups: Bool = tracking.options.contains(.groups) != options.contains(.groups)
        tracking.options = options
        if changesGroups { updateGroupReports() }
        // The option decides whether other shards are asked for the prefixes.
        if changesGroups && !tracking.prefixes.isEmpty {
            prefixChanges += 1
            tracking.prefixesAddedIn = prefixChanges
        }
        tracking.redirection = redirection
        tracking.isBroken = false
        if !options.contains(.broadcasts) { return }
        // No prefix means all keys. Earlier prefixes stay.
        for prefix in wanted.isEmpty ? [[]] : wanted where !prefixes.has(prefix, connection.id.rawValue) {
            tracking.prefixes.append(prefix)
            prefixes.add(prefix, connection.id.rawValue)
            prefixChanges += 1
            tracking.prefixesAddedIn = prefixChanges
        }
        tracking.prefixes = tracking.prefixes.ordered { $0.lexicographicallyPrecedes($1) }
    }

    /// Turns tracking off. The keys that the client has read stay in the table until they change.
    func stop(_ connection: ClientConnection) {
        guard let tracking = connection.tracking else { return }
        prefixes.remove(connection.id.rawValue, tracking.prefixes)
        if !tracking.prefixes.isEmpty { prefixChanges += 1 }
        connection.tracking = nil
        if tracking.options.contains(.groups) { updateGroupReports() }
        clientCount -= 1
        if clientCount > 0 { return }
        keys.removeAll()
        (displaced, remoteReaders) = ([], [])
        updateReports()
    }

    private func updateReports() { replica.reportChanges(clientCount > 0 || !observers.isEmpty) }

    private func updateGroupReports() {
        replica.reportGroupChanges(clients.all.contains { $0.tracking?.options.contains(.groups) == true })
    }

    /// Tells each new leader whether this node has tracking clients. If it has, the leader announces commits to it at once.
    func afterProposing() {
        let isTracking: Bool = clientCount > 0 || observers.contains(.waits)
        if isTracking == (reportedTerm != nil) && (!isTracking || reportedTerm == replica.raft.term) { return }
        guard replica.raft.leader != nil else { return }
        reportedTerm = isTracking ? replica.raft.term : nil
        proposer.propose(.hasTrackingClients, isTracking ? 1 : 0)
        context.isTurnWanted = true
    }

    var leak: String? { clientCount == clients.all.count { $0.tracking != nil } ? nil : "a wrong count of tracking clients" }

    // MARK: reads

    /// Notes the keys that a command of a tracking client reads.
    func noteRead(_ command: Command, _ arguments: Arguments, by connection: ClientConnection, inTransaction: Bool = false) {
        if !KeyTracker.isRead(command) || connection.tracking?.notesKeys(at: connection.requests.answeredCount) != true { return }
        noteKeys(command, arguments, by: connection, at: inTransaction ? replica.machine.deliveries.list.count : nil)
    }

    /// Call after each command of a tracking client. If the command was a script, each key that it read is tracked from the
    /// position of that read, so that the script's later changes invalidate it. The script's reads are among the deliveries from
    /// `start` on.
    func noteFinished(_ command: Command, by connection: ClientConnection, from start: Int = 0) {
        // A read that the last leader confirmed may finish long after that leader is gone. Its result must be invalidated too.
        hasFlushedWithoutLeader = false
        if !command.categories.contains(.scripting)
            || connection.tracking?.notesKeys(at: connection.requests.answeredCount) != true
        {
            return
        }
        let deliveries: Deliveries = replica.machine.deliveries
        // Some of the keys are unknown, so the client must not keep the script's result.
        if deliveries.hasDroppedReports { return deliveries.changedAll() }
        for position in start..<deliveries.list.count {
            guard case .readKey(let key) = deliveries.list[position] else { continue }
            pendingReads.append((position, deliveries.bytes.view.slice(key.lowerBound, key.count).array, connection.id.rawValue))
        }
    }

    static func isRead(_ command: Command) -> Bool {
        command.flags.contains(.readonly) && !command.flags.contains(.pubsub) && !command.categories.contains(.scripting)
    }

    /// - Parameter position: how many deliveries precede the read; nil if nothing has changed since the read.
    private func noteKeys(_ command: Command, _ arguments: Arguments, by connection: ClientConnection, at position: Int?) {
        for (index, flags) in command.keys(in: arguments) ?? [] where !flags.contains(.notKey) {
            if let position {
                pendingReads.append((position, arguments[index].array, connection.id.rawValue))
            } else {
                track(arguments[index], connection.id.rawValue)
            }
        }
    }

    private func track(_ key: ByteView, _ client: UInt64) {
        if let forgotten = keys.add(key, client) { displaced.append(forgotten) }
    }

    // MARK: reads in other shards

    /// Notes a key of a command that has been sent, and whose reply will be at `position`.
    ///
    /// - Parameter isStale: a change of the key may go unreported, so it is invalidated after the reply.
    func noteRemoteRead(of key: ByteView, by connection: ClientConnection, at position: UInt64, tracks: Bool, isStale: Bool) {
        guard let tracking = connection.tracking else { return }
        if tracks { track(key, connection.id.rawValue) }
        tracking.remoteReads.add(key.array, at: position, isStale: isStale)
        if !exchange(&tracking.isRemoteReader, with: true) { remoteReaders.append(connection.id) }
    }

    /// Repeats the invalidations that may have overtaken a reply.
    private func finishRemoteReads() {
        for id in exchange(&remoteReaders, with: []) {
            guard let connection = clients[id], let tracking = connection.tracking, tracking.isRemoteReader else { continue }
            let stale: [[UInt8]]? = tracking.remoteReads.takeStaleKeys(answered: connection.requests.answeredCount)
            if stale?.isEmpty != true {
                sendInvalidation(connection, tracking) { writer in
                    guard let stale else { return writer.null() }
                    writer.array(stale.count)
                    for key in stale { key.withView { writer.bulk($0) } }
                }
            }
            tracking.isRemoteReader = !tracking.remoteReads.isEmpty
            if tracking.isRemoteReader { remoteReaders.append(id) }
        }
    }

    // MARK: invalidations

    /// Invalidates the changed keys among `deliveries`. A pending read is noted at its position, because it has seen the changes before it.
    ///
    /// - Parameter writer: the connection of this node that made the changes; 0 for none.
    func invalidateChanges(in deliveries: Deliveries, by writer: UInt64) {
        var reads = pendingReads[...]
        for (index, delivery) in deliveries.list.enumerated() {
            while let read = reads.first, read.position <= index {
                read.key.withView { track($0, read.client) }
                reads.removeFirst()
            }
            switch delivery {
            case .changedKey(let range, let waiter):
                let key: ByteView = deliveries.bytes.view.slice(range.lowerBound, range.count)
                keyChanged(key, by: waiter ?? writer)
                if !observers.isEmpty { didChange(key) }
            case .changedAll:
                invalidateAll(isFlush: true)
                if !observers.isEmpty { didChange(nil) }
            case .reply, .claimed, .message, .log, .called, .counted, .caughtError, .readKey, .accessChanged,
                .clientOrdersChanged, .denied, .audit,
                .bounced,
                .subscriptionEvent:
                break
            }
        }
        for read in reads { read.key.withView { track($0, read.client) } }
        pendingReads.removeAll()
    }

    func keyChanged(_ key: ByteView, by writer: UInt64) {
        if !prefixes.all.isEmpty { prefixes.changed(key, by: writer) }
        // A NOLOOP client keeps its copy after its own write, so it stays tracked for the next change.
        let keepsCopy: Bool = writer != 0 && clients[writer]?.tracking?.options.contains(.noLoop) == true
        for number in keys.changed(key, exceptClient: keepsCopy ? writer : nil) { invalidate(key, number) }
    }

    private func invalidate(_ key: ByteView, _ number: UInt64) {
        guard let connection = clients[number], let tracking = connection.tracking, !tracking.options.contains(.broadcasts) else {
            return
        }
        tracking.remoteReads.noteChange(of: key, answered: connection.requests.answeredCount)
        sendInvalidation(connection, tracking) { writer in
            writer.array(1)
            writer.bulk(key)
        }
    }

    private func invalidate(_ forgotten: TrackingTable.EvictedKey) {
        forgotten.key.withView { key in for client in forgotten.clients { invalidate(key, client) } }
    }

    /// Sends BCAST clients the keys that have changed since the last call.
    func broadcastChanges() {
        guard prefixes.hasChanges else { return }
        prefixes.takeChanges { prefix in
            for number in prefix.clients {
                guard let connection = clients[number], let tracking = connection.tracking else { continue }
                let changes =
                    tracking.options.contains(.noLoop) ? prefix.changes.filter { $0.changedBy != number } : prefix.changes
                if changes.isEmpty { continue }
                for change in changes where tracking.isRemoteReader {
                    change.key.withView { tracking.remoteReads.noteChange(of: $0, answered: connection.requests.answeredCount) }
                }
                sendInvalidation(connection, tracking) { writer in
                    writer.array(changes.count)
                    for change in changes { change.key.withView { writer.bulk($0) } }
                }
            }
        }
    }

    /// Invalidates all keys. Used when databases were flushed or swapped, or when the changed keys are unknown.
    ///
    /// - Parameter distrustsCommandsInFlight: they may be bounced to a shard that doesn't track their keys.
    func invalidateAll(distrustsCommandsInFlight: Bool = false, isFlush: Bool = false) {
        if clientCount == 0 { return }
        keys.removeAll()
        for connection in clients.ordered {
            if isFlush, let tracking = connection.tracking, tracking.redirection == 0, awaitsFlush(connection) {
                invalidateAllAfterReplies(of: connection, tracking)
            } else {
                invalidateAll(of: connection, distrustsCommandsInFlight: distrustsCommandsInFlight)
            }
        }
    }

    /// A flush involves all shards even if this one has all keys, so it is applied here before its reply arrives. As without
    /// shards, its client gets the reply first.
    private func awaitsFlush(_ connection: ClientConnection) -> Bool {
        guard connection.requests.wait == .shards, let call = connection.requests.call, replica.machine.sharding.hasAllKeys
        else { return false }
        let command: Command = replica.table.indexed[call.commandIndex]
        return command.placement == .allShards && command.scope == .write || context.traits.local(command) == .exec
    }

    func invalidateAll(of connection: ClientConnection, distrustsCommandsInFlight: Bool = false) {
        guard let tracking = connection.tracking else { return }
        sendInvalidation(connection, tracking) { $0.null() }
        if connection.isIdle || !distrustsCommandsInFlight && !tracking.isRemoteReader { return }
        invalidateAllAfterReplies(of: connection, tracking)
    }

    func invalidateAllAfterReplies(of connection: ClientConnection, _ tracking: ClientTracking) {
        tracking.remoteReads.noteChangeOfAllKeys(unanswered: connection.requests.answeredCount..<connection.requests.nextPosition)
        if !exchange(&tracking.isRemoteReader, with: true) { remoteReaders.append(connection.id) }
    }

    /// Runs after the turn's replies: a client must not get an invalidation for a value that it has yet to receive.
    func finishTurn() {
        if clientCount == 0 { return }
        // A suspended script must not delay the invalidations for the commands before it.
        broadcastChanges()
        flushIfLeaderless()
        for forgotten in displaced { invalidate(forgotten) }
        displaced.removeAll()
        let keysMax: Int = context.configuration.trackedKeysMax
        while keysMax > 0 && keys.keyCount > keysMax || keys.keyBytes > context.options.limits.trackedKeyBytesMax {
            guard let oldest = keys.removeOldest() else { unreachable("a tracking table over its limit is not empty") }
            invalidate(oldest)
        }
        if !remoteReaders.isEmpty { finishRemoteReads() }
    }

    /// Without a leader this node receives no changes, so it invalidates all keys after `cachesWithoutLeader`.
    var deadline: Instant {
        guard clientCount > 0, !hasFlushedWithoutLeader, let since = replica.leaderlessSince else { return .never }
        return since + context.options.cachesWithoutLeader
    }

    private func flushIfLeaderless() {
        if replica.leaderlessSince == nil { hasFlushedWithoutLeader = false }
        if context.now.instant < deadline { return }
        hasFlushedWithoutLeader = true
        invalidateAll()
    }

    /// Sends an invalidation, whose keys `body` writes, to a client or to its REDIRECT target.
    private func sendInvalidation(_ connection: ClientConnection, _ tracking: ClientTracking, _ body: (ReplyWriter) -> Void) {
        let message = ByteBuffer(capacity: 64)
        guard let target = tracking.redirection == 0 ? connection : clients.recipient(tracking.redirection) else {
            tracking.isBroken = true
            if connection.version == .two { return }
            let writer = ReplyWriter(message, version: .three)
            writer.array(2)
            writer.bulk("tracking-redir-broken")
            writer.integer(Int64(tracking.redirection))
            return subscribers.pushInvalidation(message.view, to: connection)
        }
        let writer = ReplyWriter(message, version: target.version)
        if target.version == .three {
            writer.array(2)
            writer.bulk("invalidate")
        } else if tracking.redirection != 0 && subscribers.isSubscribed(target) {
            writer.array(3)
            writer.bulk("message")
            writer.bulk("__redis__:invalidate")
        } else {
            // RESP2 has no push messages outside of pub/sub.
            return
        }
        body(writer)
        subscribers.pushInvalidation(message.view, to: target)
    }
}
