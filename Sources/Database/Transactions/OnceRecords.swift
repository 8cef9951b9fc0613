import Base
import RESP

/// The replies of commands that are carried out once (`Execution.carryOutOnce`).
struct OnceRecords: SystemTable {
    static let kind = SystemRecordKind.onceReply
    static let deadlines = SystemTables.Deadlines.all

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        guard 1...Execution.onceIDBytesMax ~= key.count, value.count >= Execution.onceHeadBytes,
            value.integer(at: 16, as: UInt64.self) <= state.changes,
            let form = Execution.OnceForm(rawValue: value[Execution.onceHeadBytes - 1])
        else { return false }
        let reply = value.dropFirst(Execution.onceHeadBytes)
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
        var found: [(sequence: UInt64, id: [UInt8], bytes: Int)] = []
        execution.forEachRecord(kind) { id, value, _ in
            found.append((value.integer(at: 16, as: UInt64.self), id.array, id.count + value.count))
        }
        found = found.ordered { $0.sequence < $1.sequence }
        for one in found { one.id.withView { execution.onceWindow.add(one.sequence, $0, bytes: one.bytes) } }
    }

    static func expired(_ key: ByteView, bytes: Int, _ execution: Execution) {
        execution.onceWindow.removed(bytes: key.count + bytes)
    }
}
