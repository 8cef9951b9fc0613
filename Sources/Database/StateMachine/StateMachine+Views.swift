import Base

// Point-in-time views of the state (`StateView`).
extension StateMachine {
    /// The maximum number of views open at once.
    package static let viewsMax = OpenViews.viewsMax

    /// The number of open views.
    package var openViews: Int { execution.services.openViews.count }

    /// The memory that is held only because views are open.
    package var bytesHeldForViews: Int { execution.services.openViews.heldBytes }

    /// The part of that which is charged to the node's `MemoryAccount`.
    package var bytesChargedForViews: Int { execution.services.openViews.chargedBytes }

    /// Gives up all open views, because the node is running out of memory (`StateView.isAbandoned`).
    package func abandonViews() { execution.services.openViews.abandonAll() }

    /// Opens a view of the current state in constant time. Call it between log entries. Returns nil if `viewsMax` views are
    /// open.
    package func openView() -> StateView? {
        check(open == nil, "a view opens between entries")
        return openViews < StateMachine.viewsMax ? StateView(self) : nil
    }

    /// Discards all sessions and partial commands, for restoring the state into another cluster. Otherwise the new cluster's
    /// nodes, whose incarnation numbers may be lower, would have their commands skipped as stale.
    ///
    /// The sessions of other shards' messages stay, because the restored outboxes continue their numbers.
    package func resetSessions() {
        check(open == nil && openViews == 0, "sessions are reset between entries, with no view open")
        // The cleanup writes and needs the log's time, but the last command may have been a read, or there may have been none.
        execution.origin.beginEntry(appliedIndex, format: CommandBatch.version, time: time)
        for session in sessions.sessions { incarnationsEnded(of: session.node, before: Incarnation(UInt64.max)) }
        // Some keys have just got elements back, and no entry ends.
        if execution.configuration.capturesChanges { execution.changeCapture.commit(execution) }
        saveShardChanges()
        sessions.removeAll { !isSenderOfMessages($0) }
        fragments = FragmentTable()
    }

    /// Moves all data to the lazy-free queue. Afterwards only `freePending` and `hasPendingFrees` may be used.
    package func abandon() {
        check(open == nil, "a state is abandoned between two entries")
        for keyspace in execution.keyspaces { keyspace.removeAll() }
    }

    /// Like `abandon`, but keeps the system keys: a node needs its users and subscribers while it loads the next state.
    package func abandonKeys() {
        check(open == nil, "a state is abandoned between two entries")
        for keyspace in execution.databases { keyspace.removeAll() }
    }

    /// For tests of the digest check: adds a key without a log entry, as a bug or faulty RAM would. Returns false if that can't
    /// be done now.
    package func corrupt(key: ByteView, database: Int) -> Bool {
        if open != nil || isSuspended || openViews > 0 || changes == 0 { return false }
        let stamp = ChangeStamp(version: changes, usage: 0)
        execution.keyspaces[database].setString(key, key, form: .plain, expiryTime: .none, stamp: stamp)
        return true
    }
}

extension StateView {
    /// Appends the header item: all replicated state except the keys.
    static func append(headOf machine: StateMachine, to output: ByteBuffer) {
        output.append(byte: StateFormat.headerItem)
        output.append(integer: machine.seed)
        output.append(integer: machine.time.microseconds)
        output.append(integer: machine.appliedIndex.rawValue)
        output.append(integer: machine.appliedTerm.rawValue)
        output.append(integer: machine.execution.changes)
        output.append(byte: machine.execution.configuration.removesExpiredKeys ? 1 : 0)
        machine.encodeParameters(into: output)
        machine.sessions.encode(into: output)
        machine.fragments.encode(into: output)
        output.append(variable: UInt64(machine.execution.keyspaces.count))
        for keyspace in machine.execution.keyspaces { output.append(variable: UInt64(keyspace.count)) }
    }
}
