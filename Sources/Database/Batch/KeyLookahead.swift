import Base

/// A second cursor over a log entry. It runs a few items ahead of their execution and reads only their keys, for `KeyPrefetcher`.
///
/// It guesses without resolving the command: the key is the first argument after the name, or the third for EVAL, FCALL and their
/// variants. A wrong guess costs only time.
struct KeyLookahead {
    private var reader: EntryReader

    init(_ reader: EntryReader) { self.reader = reader }

    /// The next item's key, which is empty if the item has too few arguments. Nil at the end of the entry, or at a malformed item.
    @inline(__always)
    mutating func next(_ scriptCalls: ScriptCallFilter) -> (database: Int, key: ByteView)? {
        // Without pipelining, a batch has only one or two items.
        if reader.items.remaining == 0 && !beginBatch() { return nil }
        var rest: ItemReader = reader.items
        // A wrong count ends at the reader's bounds below.
        guard let (item, count) = CommandBatch.itemHeader(&rest, isWhole: false), let nameBytes = rest.length() else {
            return nil
        }
        let lengths: ItemReader = rest
        guard let keyBytes = count > 1 ? rest.length() : 0 else { return nil }
        var (total, index): (Int, Int) = (nameBytes &+ keyBytes, 2)
        while index < count {
            guard let length = rest.length() else { return nil }
            (total, index) = (total &+ length, index &+ 1)
        }
        guard let bytes = rest.bytes(total) else { return nil }
        reader.items = rest
        if count > 3 && scriptCalls.matches(bytes.slice(0, nameBytes)) {
            return (item.database, KeyLookahead.thirdArgument(of: bytes.dropFirst(nameBytes), lengths))
        }
        // `total` includes both lengths.
        return (item.database, ByteView(start: bytes.start + nameBytes, count: keyBytes))
    }

    @inline(never)
    private static func thirdArgument(of bytes: ByteView, _ lengths: ItemReader) -> ByteView {
        var lengths: ItemReader = lengths
        guard let first = lengths.length(), let second = lengths.length(), let third = lengths.length() else { return .empty }
        return bytes.slice(first + second, third)
    }

    /// Moves to the next batch that has items. False if there is none.
    @inline(never)
    private mutating func beginBatch() -> Bool {
        while reader.items.remaining == 0 {
            if reader.beginBatch() == nil { return false }
        }
        return true
    }
}
