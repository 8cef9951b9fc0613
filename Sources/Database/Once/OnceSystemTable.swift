import Base
import RESP

/// The system keys of KV.ONCE replies stored before cluster version 4 (`Execution.executeOnce`).
struct OnceSystemTable: SystemTable {
    static let kind = SystemKeyKind.onceReply
    static let expiryRule = SystemTables.ExpiryRule.all

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        guard 1...Execution.onceIDBytesMax ~= key.count, value.count >= Execution.onceHeadBytes,
            value.integer(at: 16, as: UInt64.self) & ~UserOnceWindows.timeOrderFlag <= state.changes,
            let form = Execution.OnceForm(stored: value[Execution.onceHeadBytes - 1]),
            !OnceReplyStore.hasSlot(value) || value.count >= Execution.onceHeadBytes + 2
        else { return false }
        let reply = OnceReplyStore.withoutSlot(value).dropFirst(Execution.onceHeadBytes)
        if form == .tooLong { return reply.count == 8 }
        var scanner = ReplyScanner()
        var offset = 0
        while offset < reply.count {
            guard case .reply(let consumed, _) = scanner.next(in: reply.dropFirst(offset)) else { return false }
            offset += consumed
        }
        return true
    }

    static func index(_ execution: Execution) {
        execution.indexes.onceReplies.loadShared(execution)
    }

    static func expired(_ key: ByteView, bytes: Int, _ execution: Execution) {
        execution.indexes.onceReplies.sharedExpired(key, valueBytes: bytes)
    }
}
