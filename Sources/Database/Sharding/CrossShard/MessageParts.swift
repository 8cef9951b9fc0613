import Base

/// Carries a large share or its replies in several messages, so that no log entry stalls the receiver. Since cluster version 6.
///
/// All but the end of the payload goes ahead as messages of kind `part`, whose ids count from 0. Nothing comes between them in the
/// outbox. The receiver keeps each as a system key, named by the sender (UInt8) and the part's number (UInt16).
enum MessageParts {
    static let bytesMax: Int = 1 << 20
    private static let countMax: UInt64 = 2048

    static func split(_ message: TransactionMessage, _ send: (TransactionMessage) -> Void) {
        let count: Int = max(0, message.payload.count - 1) / bytesMax
        if count == 0 { return send(message) }
        for number in 0..<count {
            let payload: [UInt8] = Array(message.payload[number * bytesMax..<(number + 1) * bytesMax])
            send(TransactionMessage(kind: .part, id: UInt64(number), payload: payload))
        }
        send(TransactionMessage(kind: message.kind, id: message.id, payload: Array(message.payload[(count * bytesMax)...])))
    }

    /// Returns the whole message, or nil after storing a part.
    static func join(_ message: TransactionMessage, from sender: ShardID, _ execution: Execution) -> TransactionMessage? {
        if message.kind == .part {
            guard message.id < countMax, message.payload.count == bytesMax, execution.clusterVersion >= .transactionOptions else {
                return nil
            }
            key(sender, message.id).withView { key in message.payload.withView { execution.setSystemKey(.messagePart, key, $0) } }
            return nil
        }
        guard message.kind == .lock || message.kind == .tryLock || message.kind == .done else { return message }
        var (payload, number): ([UInt8], UInt64) = ([], 0)
        while number < countMax, let part = key(sender, number).withView({ execution.systemValue(.messagePart, $0)?.array }) {
            payload += part
            key(sender, number).withView { _ = execution.removeSystemKey(.messagePart, $0) }
            number += 1
        }
        if number == 0 { return message }
        payload += message.payload
        return TransactionMessage(kind: message.kind, id: message.id, payload: payload)
    }

    /// Removes the parts of a message whose end will never arrive.
    static func drop(from sender: ShardID, _ execution: Execution) {
        var number: UInt64 = 0
        while key(sender, number).withView({ execution.removeSystemKey(.messagePart, $0) }) { number += 1 }
    }

    static func checkInvariants(_ stored: SystemKeyListing) {
        let names: [ByteView] = stored.names(.messagePart)
        for name in names {
            let number: Int = Int(name[1]) << 8 | Int(name[2])
            check(number < names.count { $0[0] == name[0] }, "the parts of a message are numbered without gaps")
        }
    }

    private static func key(_ sender: ShardID, _ number: UInt64) -> [UInt8] {
        [UInt8(sender.rawValue), UInt8(number >> 8), UInt8(number & 255)]
    }
}

struct MessagePartSystemTable: SystemTable {
    static let kind: SystemKeyKind = .messagePart

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.count == 3 && state.shard?.isOther(ShardID(Int(key[0]))) == true && value.count == MessageParts.bytesMax
    }
}
