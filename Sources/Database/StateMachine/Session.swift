import Base
import Structures

/// Tracks which numbered proposals of a node's current incarnation are applied, so that each executes once (docs/design.md,
/// section 5). It is a class, so that the open entry can count each item without going through the table.
final class Session {
    let node: NodeID
    fileprivate(set) var incarnation: Incarnation
    /// Number of the last item applied; 0 before the first.
    fileprivate(set) var lastApplied: UInt64

    fileprivate init(node: NodeID, incarnation: Incarnation, lastApplied: UInt64) {
        (self.node, self.incarnation, self.lastApplied) = (node, incarnation, lastApplied)
    }

    /// Marks item `number` as applied if it is the next one. Otherwise returns false.
    @inline(__always)
    func advance(to number: UInt64) -> Bool {
        guard number == lastApplied + 1 else { return false }
        lastApplied = number
        return true
    }
}

/// The sessions of all nodes, sorted by node id.
struct SessionTable {
    private(set) var sessions: [Session] = []
    /// The maximum number of sessions in a serialized state.
    static let serializedMax = 1 << 16

    /// The session of a node.
    subscript(node: NodeID) -> Session? {
        for session in sessions where session.node == node { return session }
        return nil
    }

    /// Starts a session for a node's new incarnation, replacing its previous session.
    mutating func begin(_ node: NodeID, _ incarnation: Incarnation) {
        if let session = self[node] {
            check(session.incarnation < incarnation, "a node's incarnation only increases")
            (session.incarnation, session.lastApplied) = (incarnation, 0)
            return
        }
        let position = sessions.firstIndex { node < $0.node } ?? sessions.count
        sessions.insert(Session(node: node, incarnation: incarnation, lastApplied: 0), at: position)
    }

    mutating func removeAll(where isRemoved: (NodeID) -> Bool) { sessions.removeAll { isRemoved($0.node) } }

    /// The digest of all sessions.
    var digest: Digest {
        var digest = Digest()
        for session in sessions {
            digest.append(UInt64(session.node.rawValue))
            digest.append(session.incarnation.rawValue)
            digest.append(session.lastApplied)
        }
        return digest
    }

    // MARK: serialization

    /// Appends the sessions to the header of a serialized state.
    func encode(into output: ByteBuffer) {
        output.append(variable: UInt64(sessions.count))
        for session in sessions {
            output.append(variable: UInt64(session.node.rawValue))
            output.append(variable: session.incarnation.rawValue)
            output.append(variable: session.lastApplied)
        }
    }

    /// Reads what `encode` wrote.
    mutating func restore(_ reader: inout StateReader) throws(StateReadError) {
        for _ in 0..<(try reader.count(max: SessionTable.serializedMax)) {
            guard let node = UInt32(exactly: try reader.number()) else { throw .bad("a session's node id is out of range") }
            let session = Session(
                node: NodeID(node), incarnation: Incarnation(try reader.number()), lastApplied: try reader.number())
            if let last = sessions.last, session.node <= last.node { throw .bad("the sessions are out of order") }
            sessions.append(session)
        }
    }
}
