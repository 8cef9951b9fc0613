import Base
import Structures

/// Moves compact KV.ONCE ids with their slots.
///
/// Their pages change with nearly every new id, so a changed page is not sent again. Instead the source walks the pages after the
/// system keys. An id that loses its reply later than that has either been sent with the reply, or is among the `ChangedKeys`.
struct MovingIDs {
    /// Ids travel as strings of this database, named by the user's tag. A shard before cluster version 7 can't read it, so it fails
    /// the move instead of losing them.
    static let database: Int = Execution.databases + 1

    let execution: Execution
    private var store: CompactIDStore { execution.indexes.onceReplies.compactIDs }

    /// The next page of the walk; nil at its end.
    func nextPage(of move: SlotMove) -> CompactIDStore.Name? {
        store.page(
            after: move.lastChangedKey.withView { $0.count == CompactIDStore.Name.byteCount ? CompactIDStore.Name($0) : nil })
    }

    /// Continues the walk until the step is over.
    func copy(_ move: inout SlotMove, slots: SlotSet, into chunk: MoveChunk) {
        check(move.cursor == .end, "the pages follow the replies, so an id that loses its reply is not missed")
        while !chunk.isFull, let page = nextPage(of: move) {
            let ids: [CompactID] = store.ids(in: page, execution).filter {
                OnceReplyStore.travels(slot: $0.slot, expiryTime: $0.expiryTime, with: slots, execution)
            }
            add(ids, of: page.user, to: chunk)
            move.lastChangedKey = page.withView { $0.array }
            for _ in 0...ids.count { chunk.noteVisit() }
        }
    }

    /// Sends what remains of a changed reply that no longer exists, given the whole name of its system key.
    func copyRemainder(of name: ByteView, into chunk: MoveChunk) {
        guard name.count > UserOnceWindows.tagBytes, name[0] == SystemKeyKind.userOnceReply.rawValue,
            let id = store.find(name.dropFirst(1), execution)
        else { return }
        add([id], of: name.integer(at: 1, as: UInt64.self), to: chunk)
    }

    private func add(_ ids: [CompactID], of user: UInt64, to chunk: MoveChunk) {
        if ids.isEmpty { return }
        markCoverage("compactIDsMoved")
        chunk.values.append(byte: UInt8(MovingIDs.database))
        withUnsafeBytes(of: user.littleEndian) { chunk.values.append(word: ByteView($0)) }
        chunk.values.append(byte: StateFormat.entryItem | StateForm.plain << 4 | ValueType.string.rawValue)
        ids.withUnsafeBytes { chunk.values.append(word: ByteView($0)) }
    }
}
