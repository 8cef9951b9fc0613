import Base
import Database
import RESP

/// Client-side caching: whoever has read a key here is told when it changes, wherever it was written.
///
/// A key is noted before the read is carried out, and a change is told when its entry is applied, behind the reply of the command that made it. Both
/// happen in the order in which the state machine goes on, so no reply with an old value follows the news that it is old.
extension Node {
    /// Notes the keys that a command of a tracking client is about to read.
    func noteKeysRead(_ tracking: ClientTracking, _ connection: ClientConnection, _ command: Command, _ arguments: Arguments) {
        if !Node.reads(command) || !tracking.notesKeys { return }
        let changes = ownTransaction == nil ? nil : group.machine.execution.deliveries.list.count
        noteKeys(connection, command, arguments, behind: changes)
    }

    /// Notes the keys that a script was given, if it has called a command that reads, at the place of that call: what the script changes afterwards
    /// is told. What it called is among the deliveries from `start` on.
    func noteKeysOfScript(
        _ tracking: ClientTracking, _ connection: ClientConnection, _ command: Command, _ arguments: Arguments, from start: Int
    ) {
        // Every command ends here. One that the last leader confirmed may end long after it: then all are told once more to keep nothing.
        if !isPlanted("cachesEndOnce") { caches.areOver = false }
        if !command.categories.contains(.scripting) || !tracking.notesKeys { return }
        let call = group.machine.execution.deliveries.list[start...].firstIndex { delivery in
            if case .called(let called, _, _, _) = delivery { called._withUnsafeGuaranteedRef { Node.reads($0) } } else { false }
        }
        if let call { noteKeys(connection, command, arguments, behind: call) }
    }

    private static func reads(_ command: Command) -> Bool {
        command.flags.contains(.readonly) && !command.flags.contains(.pubsub) && !command.categories.contains(.scripting)
    }

    /// - Parameter changes: how many deliveries are known to who has read; nil: nothing has changed since.
    private func noteKeys(_ connection: ClientConnection, _ command: Command, _ arguments: Arguments, behind changes: Int?) {
        guard let keys = command.keys(in: arguments) else { return }
        for (index, flags) in keys where !flags.contains(.notKey) {
            if let changes {
                caches.readsWithin.append((changes, arguments[index].array, connection.id.rawValue))
            } else {
                noteKeyRead(arguments[index], connection.id.rawValue)
            }
        }
    }

    private func noteKeyRead(_ key: ByteView, _ client: UInt64) {
        if let displaced = caches.keys.add(key, client) { caches.displaced.append(displaced) }
    }

    /// A command was taken: CLIENT CACHING is about this one alone.
    func noteCaching(_ tracking: ClientTracking) {
        if tracking.caching == .next { tracking.caching = .present }
    }

    /// Whether the next command has to wait for the one that CLIENT CACHING was about.
    func awaitsCaching(_ tracking: ClientTracking, _ connection: ClientConnection) -> Bool {
        if tracking.caching != .present { return false }
        if !connection.isIdle { return true }
        tracking.caching = .none
        return false
    }

    /// Tells the leader whether clients here keep copies, and each new one again.
    func tellCopies() {
        let keeps = caches.clientCount > 0
        if keeps == (caches.toldTerm != nil) && (!keeps || caches.toldTerm == group.raft.term) { return }
        guard group.raft.leader != nil else { return }
        caches.toldTerm = keeps ? group.raft.term : nil
        group.tell(.keepsCopies, keeps ? 1 : 0)
    }

    // MARK: changes

    /// Tells of the changes among `deliveries`. What a transaction has read is noted at its place among them: it knows of the changes before.
    func tellChanges(_ deliveries: Deliveries, by changer: UInt64) {
        var reads = caches.readsWithin[...]
        for (index, delivery) in deliveries.list.enumerated() {
            while let read = reads.first, read.changes <= index {
                read.key.withView { noteKeyRead($0, read.client) }
                reads.removeFirst()
            }
            switch delivery {
            case .changedKey(let range, let waiter):
                keyChanged(deliveries.bytes.view.slice(range.lowerBound, range.count), by: waiter ?? changer)
            case .changedAll: invalidateAll()
            case .reply, .claimed, .message, .log, .called, .accessChanged, .denied: break
            }
        }
        for read in reads { read.key.withView { noteKeyRead($0, read.client) } }
        caches.readsWithin.removeAll()
    }

    /// A key has changed.
    ///
    /// - Parameter changer: the connection of this node that did it; 0 for none.
    func keyChanged(_ key: ByteView, by changer: UInt64) {
        if !caches.prefixes.all.isEmpty { caches.prefixes.changed(key, by: changer) }
        // Who is not told of its own change keeps what it has, and has to hear of the next one.
        let keeps = changer != 0 && clients[changer]?.tracking?.options.contains(.noLoop) == true
        for number in caches.keys.changed(key, keeper: keeps ? changer : nil) { tellInvalid(key, number) }
    }

    private func tellInvalid(_ key: ByteView, _ number: UInt64) {
        guard let connection = clients[number], let tracking = connection.tracking, !tracking.options.contains(.broadcasts)
        else { return }
        invalidate(connection, tracking) { writer in
            writer.array(1)
            writer.bulk(key)
        }
    }

    /// Tells the clients that broadcast what has changed since they were last told.
    func broadcastChanges() {
        caches.prefixes.takeChanges { prefix in
            for number in prefix.clients {
                guard let connection = clients[number], let tracking = connection.tracking else { continue }
                let isSpared = tracking.options.contains(.noLoop)
                let changes = isSpared ? prefix.changes.filter { $0.changer != number } : prefix.changes
                if changes.isEmpty { continue }
                invalidate(connection, tracking) { writer in
                    writer.array(changes.count)
                    for change in changes { change.key.withView { writer.bulk($0) } }
                }
            }
        }
    }

    /// All that clients keep is to be forgotten: databases were flushed or swapped, or this node does not know what has changed.
    func invalidateAll() {
        if caches.clientCount == 0 { return }
        caches.keys.removeAll()
        for connection in clients.values.ordered(by: { $0.id < $1.id }) {
            guard let tracking = connection.tracking else { continue }
            invalidate(connection, tracking) { $0.null() }
        }
    }

    /// Keeps the table below its limits. Behind the replies of the turn: a client must not be told to forget what it is yet to be given.
    func limitTrackedKeys() {
        for displaced in caches.displaced {
            displaced.key.withView { key in for client in displaced.clients { tellInvalid(key, client) } }
        }
        caches.displaced.removeAll()
        let keysMax = configuration.trackedKeysMax
        while keysMax > 0 && caches.keys.keyCount > keysMax || caches.keys.keyBytes > options.limits.trackedKeyBytesMax {
            guard let oldest = caches.keys.removeOldest() else { unreachable("a table that is too long has keys") }
            oldest.key.withView { key in for client in oldest.clients { tellInvalid(key, client) } }
        }
    }

    /// Without a leader this node hears of no changes: what its clients keep may be old, and after a while they are told.
    func endCachesWithoutLeader() {
        guard let since = group.leaderlessSince else {
            if !isPlanted("cachesEndOnce") { caches.areOver = false }
            return
        }
        if caches.areOver || caches.clientCount == 0 || now.instant - since < options.cachesWithoutLeader { return }
        caches.areOver = true
        invalidateAll()
    }

    /// Sends an invalidation, whose keys `body` writes, to a client or to the one that it named for that.
    private func invalidate(_ connection: ClientConnection, _ tracking: ClientTracking, _ body: (ReplyWriter) -> Void) {
        var target = connection
        let message = ByteBuffer(capacity: 64)
        if tracking.redirection != 0 {
            guard let other = clients[tracking.redirection], !other.isClosing else {
                tracking.isBroken = true
                if connection.version == .two { return }
                let writer = ReplyWriter(message, version: .three)
                writer.array(2)
                writer.bulk("tracking-redir-broken")
                writer.integer(Int64(tracking.redirection))
                return push(message.view, to: connection.id.rawValue)
            }
            target = other
        }
        let writer = ReplyWriter(message, version: target.version)
        if target.version == .three {
            writer.array(2)
            writer.bulk("invalidate")
        } else if tracking.redirection != 0 && isListening(target) {
            writer.array(3)
            writer.bulk("message")
            writer.bulk("__redis__:invalidate")
        } else {
            // Protocol 2 has no way to tell a client what it has not asked for.
            return
        }
        body(writer)
        push(message.view, to: target.id.rawValue)
    }
}
