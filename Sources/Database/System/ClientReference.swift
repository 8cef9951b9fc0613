import Base

/// Identifies a client connection across the cluster: its node, that node's incarnation, and the connection's id there.
package struct ClientReference: Hashable, Comparable, Sendable {
    package var owner: NodeID
    package var incarnation: Incarnation
    package var connection: UInt64

    package init(owner: NodeID, incarnation: Incarnation, connection: UInt64) {
        self.owner = owner
        self.incarnation = incarnation
        self.connection = connection
    }

    package static func < (a: ClientReference, b: ClientReference) -> Bool {
        (a.owner, a.incarnation, a.connection) < (b.owner, b.incarnation, b.connection)
    }

    /// The encoded size.
    static let byteCount = 20

    /// Appends the reference in big-endian form, so that byte order matches `<`.
    func append(to buffer: ByteBuffer) {
        buffer.append(integer: owner.rawValue.bigEndian)
        buffer.append(integer: incarnation.rawValue.bigEndian)
        buffer.append(integer: connection.bigEndian)
    }

    /// Reads what `append(to:)` wrote; nil if the input is too short.
    init?(_ reader: inout ByteReader) {
        guard let owner = reader.integer(UInt32.self), let incarnation = reader.integer(UInt64.self),
            let connection = reader.integer(UInt64.self)
        else { return nil }
        self.init(
            owner: NodeID(UInt32(bigEndian: owner)), incarnation: Incarnation(UInt64(bigEndian: incarnation)),
            connection: UInt64(bigEndian: connection))
    }
}

extension OrderedSet<ClientReference> {
    /// The clients of a node's incarnations before `incarnation`, ascending.
    func clients(of owner: NodeID, before incarnation: Incarnation) -> [ClientReference] {
        elements(skipping: { $0.owner < owner }).prefix { $0.owner == owner && $0.incarnation < incarnation }
    }

    /// Whether `clients(of:before:)` finds any.
    func hasClients(of owner: NodeID, before incarnation: Incarnation) -> Bool {
        first(skipping: { $0.owner < owner }).map { $0.owner == owner && $0.incarnation < incarnation } ?? false
    }
}
