import Base
import RESP

/// Watches that only their client's node has kept, on their way into the replicated state (docs/internals/transactions.md).
///
/// The node has seen no change of the keys through an entry. Every replica must decide alike whether one has changed since. Key
/// versions tell that for keys that exist. If they don't, the client's next command is bounced, and its node supplies the answer.
///
///     code | UInt64 connection | UInt64 index | UInt64 changes | for each key: UInt8 database, UInt8 existed, Int64 fields, name
struct WatchHandover {
    enum Verdict { case unchanged, changed, undecided }

    private static let keyHeaderBytes: Int = 10

    var connection: UInt64
    /// The node's last applied entry, and `Execution.changes` after it.
    var index: LogIndex
    var changes: UInt64
    var keys: [WatchTable.Key]

    var words: [[UInt8]] {
        let numbers: [[UInt8]] = [connection, index.rawValue, changes].map(WatchHandover.bytes)
        let names: [[UInt8]] = keys.map { key in
            let head: [UInt8] = [UInt8(key.database), key.wasAlive ? 1 : 0]
            return head + WatchHandover.bytes(UInt64(truncatingIfNeeded: key.fields)) + key.name
        }
        return [[InternalCommand.watchesHandedOver.rawValue]] + numbers + names
    }

    private static func bytes(_ number: UInt64) -> [UInt8] { withUnsafeBytes(of: number.littleEndian) { [UInt8]($0) } }
}

extension WatchHandover {
    init?(_ arguments: Arguments) {
        guard arguments.count > 4, (1...3).allSatisfy({ arguments[$0].count == 8 }) else { return nil }
        connection = arguments[1].integer(at: 0, as: UInt64.self)
        index = LogIndex(arguments[2].integer(at: 0, as: UInt64.self))
        changes = arguments[3].integer(at: 0, as: UInt64.self)
        keys = []
        for place in 4..<arguments.count {
            let word: ByteView = arguments[place]
            guard word.count >= WatchHandover.keyHeaderBytes, word[0] < Execution.databases, word[1] <= 1 else { return nil }
            let fields: Int = Int(word.integer(at: 2, as: Int64.self))
            if fields < -1 { return nil }
            keys.append(
                WatchTable.Key(
                    database: Int(word[0]), name: word.dropFirst(WatchHandover.keyHeaderBytes).array, wasAlive: word[1] == 1,
                    fields: fields))
        }
    }
}

/// For each database, `Execution.changes` at the last change that key versions misreport. SWAPDB changes keys without giving them new
/// versions, and a bitmap command that changes no bit does the opposite. It is serialized with the parameters.
struct VersionBarriers {
    private static let names: [StaticString] = [
        "version-barrier-0", "version-barrier-1", "version-barrier-2", "version-barrier-3", "version-barrier-4",
        "version-barrier-5", "version-barrier-6", "version-barrier-7", "version-barrier-8", "version-barrier-9",
        "version-barrier-10", "version-barrier-11", "version-barrier-12", "version-barrier-13", "version-barrier-14",
        "version-barrier-15",
    ]

    /// Empty while all are 0.
    private var changes: [UInt64] = []

    subscript(database: Int) -> UInt64 {
        get { changes.isEmpty ? 0 : changes[database] }
        set {
            if changes.isEmpty { changes = Array(repeating: 0, count: Execution.databases) }
            changes[database] = newValue
        }
    }

    var serialized: [ClusterParameter.Serialized] {
        changes.indices.filter { changes[$0] != 0 }.map { (VersionBarriers.names[$0], Int(changes[$0])) }
    }

    /// Returns false for any other parameter.
    mutating func restore(_ name: ByteView, _ value: Int64) -> Bool {
        guard value > 0, let database = VersionBarriers.names.firstIndex(where: { name.equals(ByteView($0)) }) else {
            return false
        }
        self[database] = UInt64(value)
        return true
    }
}

extension Execution {
    /// Call for a change of the kind that `VersionBarriers` describes, with the count that it gets.
    @inline(never)
    func raiseVersionBarrier(of database: Int, to count: UInt64) {
        if clusterVersion >= .localWatches { changeTracker.barriers[database] = count }
    }

    /// Whether a key that existed at WATCH has been written or removed since the change counter had this value.
    fileprivate func hasNewVersion(_ key: WatchTable.Key, since changes: UInt64) -> Bool {
        key.name.withView { keyspaces[key.database].find($0) }.map { $0.version > changes } ?? true
    }

    /// False for a key that may have been created and removed again, which leaves no version.
    fileprivate func hasTellingVersion(_ key: WatchTable.Key, since changes: UInt64) -> Bool {
        key.wasAlive && changeTracker.barriers[key.database] <= changes
    }
}

// MARK: on every replica

extension StateMachine {
    /// For the current item, which is an `InternalCommand.watchesHandedOver`.
    func verdict(on handover: WatchHandover) -> WatchHandover.Verdict {
        // The slots may have moved since.
        if execution.isSharded { return .changed }
        // Nothing has happened since. The first item of an incarnation follows the cleanup of the last one, which may requeue elements.
        if handover.index == appliedIndex && cursor.decodedCount == 1 && current.number > 1 { return .unchanged }
        // Removing expired fields gives a hash a new version, even if they had expired before WATCH.
        if !handover.keys.allSatisfy({ $0.fields < 0 && execution.hasTellingVersion($0, since: handover.changes) }) {
            return .undecided
        }
        return handover.keys.contains { execution.hasNewVersion($0, since: handover.changes) } ? .changed : .unchanged
    }

    /// - Parameter given: the verdict of the original state, if this one has left commands out.
    func applyWatchHandover(verdict given: WatchHandover.Verdict? = nil) {
        guard clusterVersion >= .localWatches, let handover = WatchHandover(arguments) else { return }
        let verdict: WatchHandover.Verdict = given ?? verdict(on: handover)
        let client: ClientReference = ClientReference(
            owner: current.owner, incarnation: current.incarnation, connection: handover.connection)
        if verdict == .changed || !handover.keys.allSatisfy(execution.looksUnchanged) {
            execution.breakWatch(of: client)
        } else {
            execution.adoptWatches(handover.keys, of: client)
        }
        if verdict == .undecided { execution.indexes.bounces.add(client, execution) } else { stopWatchingLocally(client) }
        execution.endCommand()
    }
}

// MARK: on the client's node

extension StateMachine {
    /// Executes WATCH or UNWATCH like a read. Returns false if the user may not.
    ///
    /// - Parameter client: one of this node, without replicated watches.
    package func executeLocally(
        _ command: Command, _ arguments: Arguments, for client: ClientReference, database: Int, user: UInt64,
        readTime: WallTime, reply: ReplyWriter
    ) -> Bool {
        check(open == nil && !execution.isSuspended, "no watch begins while an entry is being applied")
        execution.origin.beginRead(
            logTime: time, readTime: readTime, user: user, connection: client.connection, tracksAccess: false)
        if execution.checksPermissions, execution.refuses(command, arguments, .toplevel, reply) { return false }
        reply.ok()
        guard command.kind == .watch else {
            stopWatchingLocally(client)
            return true
        }
        let table: WatchTable = execution.indexes.localWatches
        if table.watcher(client)?.isBroken == true { return true }
        execution.select(database)
        for index in 1..<arguments.count {
            let name: ByteView = arguments[index]
            let isWatched: Bool? = table.watcher(client)?.keys.contains { key in
                key.database == database && key.name.withView { $0.equals(name) }
            }
            if isWatched != true { table.add(execution.watchedState(of: name), of: client) }
        }
        execution.endCommand()
        execution.watchersChanged()
        return true
    }

    /// How many keys a client watches locally, and the size of their names; nil if it has no such watches or one is broken.
    package func localWatchSize(of client: ClientReference) -> (keys: Int, bytes: Int)? {
        guard let watcher = execution.indexes.localWatches.watcher(client), !watcher.isBroken else { return nil }
        return (watcher.keys.count, watcher.keys.reduce(0) { $0 + $1.name.count })
    }

    /// The same for all clients.
    package var localWatchSize: (keys: Int, bytes: Int) {
        (execution.indexes.localWatches.linkCount, execution.indexes.localWatches.byteCount)
    }

    /// Whether a watch on this key would be undecided after any other log item.
    package func lacksTellingVersion(_ key: ByteView, in database: Int) -> Bool {
        execution.keyspaces[database].find(key)?.hasFieldExpiries ?? true
    }

    /// The `InternalCommand.watchesHandedOver` for a client's intact watches.
    package func watchHandover(of client: ClientReference) -> [[UInt8]] {
        guard let watcher = execution.indexes.localWatches.watcher(client), !watcher.isBroken else {
            unreachable("only intact watches are handed over")
        }
        return WatchHandover(
            connection: client.connection, index: appliedIndex, changes: changesAtAppliedIndex, keys: watcher.keys
        )
        .words
    }

    /// Returns whether they were intact; nil if the client has no local watches.
    @discardableResult package func stopWatchingLocally(_ client: ClientReference) -> Bool? {
        guard let watcher = execution.indexes.localWatches.watcher(client) else { return nil }
        execution.indexes.localWatches.remove(watcher)
        execution.watchersChanged()
        return !watcher.isBroken
    }

    /// Continues the local watches of the state that this one replaces. Those that the skipped entries may have broken count as broken.
    ///
    /// - Parameter isTrusted: false if the old state may have counted changes wrongly.
    package func takeLocalWatches(of old: StateMachine, isTrusted: Bool) {
        let (source, table): (WatchTable, WatchTable) = (old.execution.indexes.localWatches, execution.indexes.localWatches)
        let since: UInt64 = old.changesAtAppliedIndex
        func isUnchanged(_ key: WatchTable.Key) -> Bool {
            changes == since || execution.hasTellingVersion(key, since: since) && !execution.hasNewVersion(key, since: since)
        }
        for client in source.clients {
            guard let watcher = source.watcher(client) else { continue }
            if isTrusted && since <= changes && !watcher.isBroken && watcher.keys.allSatisfy(isUnchanged) {
                for key in watcher.keys { table.add(key, of: client) }
            } else {
                table.add(nil, of: client)
            }
        }
        execution.watchersChanged()
    }

    /// A suspended script leaves an entry open.
    private var changesAtAppliedIndex: UInt64 { open == nil ? changes : expiryQuota.changes }
}
