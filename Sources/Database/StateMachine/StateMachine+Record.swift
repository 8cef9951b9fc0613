import Base

// Records of the state.
extension StateMachine {
    /// Records of a state that may be open at once.
    package static let recordsMax = OpenRecords.recordsMax

    /// Records that are open.
    package var openRecords: Int { execution.records.count }

    /// Begins a record of the state as it is, between two entries of the log. Takes the same short time whatever the state. Nil where
    /// `recordsMax` are open.
    package func beginRecord() -> StateRecord? {
        check(open == nil, "a record begins between two entries")
        return openRecords < StateMachine.recordsMax ? StateRecord(self) : nil
    }

    /// Forgets the runs of all nodes: how far their commands are applied, and what they had begun to hand in piece by piece. For a state that
    /// becomes another cluster's: a run of its nodes with a lower number would be taken for one that is long over.
    package func forgetRuns() {
        check(open == nil && openRecords == 0, "runs are forgotten between two entries, and of no state that is being recorded")
        for session in sessions.sessions { runsOver(of: session.node, before: Incarnation(UInt64.max)) }
        sessions = SessionTable()
        pieces = PieceTable()
    }

    /// Drops the whole state, of which nothing may be asked any more; `freeDropped` frees it in steps, until nothing `hasDropped`.
    package func abandon() {
        check(open == nil, "a state is abandoned between two entries")
        for keyspace in execution.keyspaces { keyspace.removeAll() }
    }

    /// Like `abandon`, but keeps the system records: a node needs its users and subscribers while it loads the next state.
    package func abandonKeys() {
        check(open == nil, "a state is abandoned between two entries")
        for keyspace in execution.databases { keyspace.removeAll() }
    }

    /// For tests of the digest check: adds a key behind the log's back, as a bug or faulty RAM would. False if that can't be done now.
    package func corrupt(key: ByteView, database: Int) -> Bool {
        if open != nil || isSuspended || openRecords > 0 || changes == 0 { return false }
        let stamp = ChangeStamp(version: changes, usage: 0)
        execution.keyspaces[database].setString(key, key, form: .plain, deadline: .none, stamp: stamp)
        return true
    }
}

extension StateRecord {
    /// Appends the item with everything that is replicated besides the keys.
    static func append(headOf machine: StateMachine, to output: ByteBuffer) {
        output.append(byte: StateFormat.headItem)
        output.append(integer: machine.seed)
        output.append(integer: machine.time.microseconds)
        output.append(integer: machine.appliedIndex.rawValue)
        output.append(integer: machine.appliedTerm.rawValue)
        output.append(integer: machine.execution.changes)
        output.append(byte: machine.execution.removesExpiredKeys ? 1 : 0)
        machine.encodeParameters(into: output)
        machine.sessions.encode(into: output)
        machine.pieces.encode(into: output)
        output.append(variable: UInt64(machine.execution.keyspaces.count))
        for keyspace in machine.execution.keyspaces { output.append(variable: UInt64(keyspace.count)) }
    }
}
