import Base

/// Tells the origin of a `ClientOrder` that the sender has executed it.
package struct OrderConfirmation: Equatable {
    let id: UInt64
    /// The connections that CLIENT KILL has closed.
    let closedCount: UInt32

    init(id: UInt64, closedCount: UInt32) {
        self.id = id
        self.closedCount = closedCount
    }

    package init?(_ payload: ByteView) {
        var reader: ByteReader = ByteReader(payload)
        guard let id = reader.integer(UInt64.self), let closedCount = reader.integer(UInt32.self) else { return nil }
        self.init(id: id, closedCount: closedCount)
    }

    /// A later release may append fields.
    package func encode(into output: ByteBuffer) {
        output.append(integer: id)
        output.append(integer: closedCount)
    }
}
