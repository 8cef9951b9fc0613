import Base

/// Builds the names and values of system keys in reused buffers. The names are part of the state file format.
struct SystemKeyEncoder {
    /// The values that have a buffer of their own, because one may be in use while another is built.
    enum Value { case waiter, pendingDelivery, history }

    private let fullKey: ByteBuffer = ByteBuffer(capacity: 64)
    private let numberName: ByteBuffer = ByteBuffer(capacity: 16)
    private let compoundName: ByteBuffer = ByteBuffer(capacity: 64)
    private let waiterValue: ByteBuffer = ByteBuffer(capacity: 256)
    private let pendingDeliveryValue: ByteBuffer = ByteBuffer(capacity: 256)
    private let historyValue: ByteBuffer = ByteBuffer(capacity: 64)

    /// Builds the full key in the system keyspace: the kind, then the name. Valid until the next call.
    func key(_ kind: SystemKeyKind, _ name: ByteView) -> ByteView {
        fullKey.removeAll()
        fullKey.append(byte: kind.rawValue)
        fullKey.append(name)
        return fullKey.view
    }

    /// Encodes a number as a name. Valid until the next call.
    func number(_ number: UInt64) -> ByteView {
        numberName.removeAll()
        numberName.append(integer: number.bigEndian)
        return numberName.view
    }

    /// Returns an empty buffer for a value. The next call for the same kind reuses it.
    func emptyBuffer(for value: Value) -> ByteBuffer {
        let buffer: ByteBuffer =
            switch value {
            case .waiter: waiterValue
            case .pendingDelivery: pendingDeliveryValue
            case .history: historyValue
            }
        buffer.removeAll()
        return buffer
    }

    // MARK: compound names, each valid until the next one is built

    func client(_ client: ClientReference) -> ByteView {
        compoundName.removeAll()
        client.append(to: compoundName)
        return compoundName.view
    }

    func watch(_ client: ClientReference, _ database: Int, _ key: ByteView) -> ByteView {
        compoundName.removeAll()
        client.append(to: compoundName)
        compoundName.append(byte: UInt8(database))
        compoundName.append(key)
        return compoundName.view
    }

    func subscription(_ kind: TopicKind, _ topic: ByteView, _ client: ClientReference) -> ByteView {
        compoundName.removeAll()
        compoundName.append(byte: kind.rawValue)
        client.append(to: compoundName)
        compoundName.append(topic)
        return compoundName.view
    }

    func departure(_ kind: TopicKind, _ topic: ByteView, _ clientName: [UInt8]) -> ByteView {
        compoundName.removeAll()
        compoundName.append(byte: kind.rawValue)
        compoundName.append(integer: UInt16(clientName.count))
        compoundName.append(clientName)
        compoundName.append(topic)
        return compoundName.view
    }
}
