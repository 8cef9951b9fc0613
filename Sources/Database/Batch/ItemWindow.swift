import Base
import RESP

/// The next few items of a log entry. They are decoded ahead of their execution so that their keys can be prefetched, and are kept so
/// that each is decoded once. Decoding has no effect on the state.
struct ItemWindow: ~Copyable {
    /// An item, its position in the payload, and the position of its arguments in the window.
    struct Decoded {
        var item: CommandBatch.Item
        var start: Int
        /// The bytes of its arguments, which end the item.
        var bytes: ByteView
        var firstArgument: Int
        var argumentCount: Int
    }

    /// No further item is decoded once the window has this many arguments.
    private static let argumentsMax: Int = 512

    /// The arguments of all items. Their offsets refer to each item's `bytes`.
    let arguments: Arguments = Arguments()
    /// Not an `InlineArray`, which the compiler copies for some reads.
    private let items: UnsafeMutablePointer<Decoded> = .allocate(capacity: KeyPrefetcher.window)
    private(set) var count: Int = 0
    private var position: Int = 0

    deinit { items.deallocate() }

    @inline(__always)
    subscript(index: Int) -> Decoded {
        check(isIndex(index, below: count), "an index lies inside the window")
        return items[index]
    }

    mutating func removeAll() { (position, count) = (0, 0) }

    /// Takes the next item, if it is the one at this offset of the payload.
    @inline(__always)
    mutating func take(at offset: Int) -> Decoded? {
        guard position < count, items[position].start == offset else { return nil }
        defer { position &+= 1 }
        return items[position]
    }

    /// Decodes the items from the reader's offset on. It crosses batches, because without pipelining a batch has only one or two items.
    ///
    /// - Parameter batchEnd: the offset at which the first item's batch ends.
    @inline(__always)
    mutating func fill(from source: ByteReader, batchEnd: Int) {
        let (payload, arguments): (ByteView, Arguments) = (source.view, arguments)
        var (reader, filled): (ItemReader, Int) = (ItemReader(payload.slice(source.offset, batchEnd - source.offset)), 0)
        arguments.removeAll(over: .empty)
        while filled < KeyPrefetcher.window && arguments.count < ItemWindow.argumentsMax {
            if _slowPath(reader.remaining == 0) {
                guard filled > 0, let next = ItemWindow.batch(at: reader.position - payload.start, of: payload) else { break }
                reader = ItemReader(next)
            }
            let (start, first): (Int, Int) = (reader.position - payload.start, arguments.count)
            guard let (item, bytes) = CommandBatch.item(&reader, appendingTo: arguments) else { break }
            items[filled] = Decoded(
                item: item, start: start, bytes: bytes, firstArgument: first, argumentCount: arguments.count &- first)
            filled &+= 1
        }
        (position, count) = (0, filled)
    }

    /// The items of the batch at an offset; nil at the end of the payload.
    @inline(never)
    private static func batch(at offset: Int, of payload: ByteView) -> ByteView? {
        var reader: ByteReader = ByteReader(payload.dropFirst(offset))
        return CommandBatch.batchHeader(&reader).flatMap { reader.bytes($0.byteCount) }
    }
}
