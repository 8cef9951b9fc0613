import Base
import RESP
import Structures

/// Partly applied large commands. They are replicated state. Each node has at most one, because it numbers the fragments of a
/// command consecutively.
///
/// A command for which the others leave no room is replaced by a *placeholder*: the same item with one empty argument. That takes
/// the command's place among the replies, and is answered with an error.
struct FragmentTable {
    /// The fragments of one command that have been applied so far.
    struct Partial {
        let owner: NodeID
        /// Size of the complete command in bytes.
        let total: Int
        /// Append-only and allocated at full size, so the bytes never move.
        var bytes: ByteBuffer
        /// Bytes received. A copy of this struct keeps its count while the shared `bytes` buffer grows.
        var count = 0
        /// Combines the digests of the individual fragments.
        var digest = Digest()

        /// While a state is being read: how many of the bytes it has had.
        fileprivate var restoredCount: Int { bytes.passed + bytes.count }

        /// Only a placeholder is complete before its last fragment.
        fileprivate var isPlaceholder: Bool { count == total }

        fileprivate mutating func append(_ fragment: ByteView) {
            check(bytes.count == count && count + fragment.count <= total, "a command's fragments don't exceed its declared size")
            bytes.append(fragment)
            count += fragment.count
            digest.append(Digest(fragment, seed: 0))
        }
    }

    /// The sizes of a placeholder, which depend on the ids of its connection and its user.
    private static let placeholderBytes: ClosedRange<Int> = 4...25

    /// Sorted by owner.
    private(set) var partials: [Partial] = []
    /// The most recently reassembled command. Its arguments point into this buffer until it has executed.
    private var whole: ByteBuffer?

    /// Discards the partial command of a node whose incarnation has ended.
    mutating func drop(_ owner: NodeID) { partials.removeAll { $0.owner == owner } }

    /// Releases the most recently reassembled command.
    mutating func executed() { if whole != nil { whole = nil } }

    /// Applies a fragment.
    ///
    /// - Parameters:
    ///   - arguments: the fragment's arguments; after the last fragment, the command's.
    ///   - bytesMax: `WorkLimits.commandBytes`. The commands of all nodes together may take half as much again.
    /// - Returns: the reassembled command after the last fragment, otherwise nil. A fragment that does not fit discards the
    ///   partial command, which then never executes.
    mutating func take(
        _ kind: CommandBatch.ItemKind, of owner: NodeID, _ arguments: Arguments, bytesMax: Int = MemoryBudget.unlimited
    ) -> CommandBatch.Item? {
        let bytes = arguments[arguments.count - 1]
        if kind == .firstFragment {
            drop(owner)
            guard arguments.count == 2, let total = size(arguments[0]), total > bytes.count else { return nil }
            let placeholder: [UInt8]? = hasRoom(for: total, bytesMax) ? nil : FragmentTable.placeholder(for: bytes)
            let capacity: Int = placeholder?.count ?? total
            var partial = Partial(owner: owner, total: capacity, bytes: ByteBuffer(capacity: capacity))
            if let placeholder { placeholder.withView { partial.append($0) } } else { partial.append(bytes) }
            let position = partials.firstIndex { owner < $0.owner } ?? partials.count
            partials.insert(partial, at: position)
            return nil
        }
        guard let position = partials.firstIndex(where: { $0.owner == owner }) else { return nil }
        if !partials[position].isPlaceholder {
            let left = partials[position].total - partials[position].count
            guard arguments.count == 1, kind == .fragment ? bytes.count < left : bytes.count == left else {
                drop(owner)
                return nil
            }
            partials[position].append(bytes)
        }
        if kind == .fragment { return nil }
        let partial = partials.remove(at: position)
        whole = partial.bytes
        var reader = ByteReader(partial.bytes.view)
        guard let item = CommandBatch.item(&reader, end: partial.total, arguments: arguments), reader.remaining == 0,
            item.kind.isUnfragmented
        else { return nil }
        return item
    }

    /// A command's own node has checked its size, so one alone always fits. A node that has died never finishes its command, so
    /// no single one may use up the room.
    private func hasRoom(for bytes: Int, _ bytesMax: Int) -> Bool {
        let held: Int = partials.reduce(0) { $0 + ($1.isPlaceholder ? 0 : min($1.total, bytesMax)) }
        return held == 0 || held + bytes <= bytesMax + bytesMax / 2
    }

    /// Nil if the fragment does not begin with an item's header.
    private static func placeholder(for firstFragment: ByteView) -> [UInt8]? {
        var reader: ItemReader = ItemReader(firstFragment)
        guard let item = CommandBatch.itemHeader(&reader, isWhole: false)?.item, item.kind.isUnfragmented else { return nil }
        let arguments: Arguments = Arguments()
        arguments.replace(with: [[]])
        return ByteBuffer.bytes {
            CommandBatch.appendItem(
                item.kind, database: item.database, connection: item.connection, version: item.version, user: item.user,
                tracksAccess: item.tracksAccess, arguments: arguments, to: $0)
        }
    }

    /// The error for an item with these arguments, if it is a placeholder. Nodes propose no command without a name.
    static func refusal(of arguments: Arguments) -> String? {
        guard arguments.count == 1, arguments[0].isEmpty else { return nil }
        return ErrorText.otherLargeCommands
    }

    private func size(_ bytes: ByteView) -> Int? {
        var reader = ByteReader(bytes)
        guard bytes.count == 8, let total = reader.integer(UInt64.self), total <= UInt64(CommandBatch.assembledBytesMax)
        else { return nil }
        return Int(total)
    }

    // MARK: serialization

    /// Appends each partial command's metadata to the header of a serialized state. The bytes follow as separate items.
    func encode(into output: ByteBuffer) {
        output.append(variable: UInt64(partials.count))
        for partial in partials {
            output.append(variable: UInt64(partial.owner.rawValue))
            output.append(variable: UInt64(partial.total))
            output.append(variable: UInt64(partial.count))
            output.append(integer: partial.digest.high)
            output.append(integer: partial.digest.low)
        }
    }

    /// Reads what `encode` wrote.
    mutating func restore(_ reader: inout StateReader) throws(StateReadError) {
        for _ in 0..<(try reader.count(max: SessionTable.serializedMax)) {
            guard let node = UInt32(exactly: try reader.number()) else { throw .bad("a fragment's node id is out of range") }
            let (owner, total) = (NodeID(node), try reader.count(max: CommandBatch.assembledBytesMax))
            let count = try reader.count()
            let digest = Digest(high: try reader.integer(UInt64.self), low: try reader.integer(UInt64.self))
            let isPlaceholder: Bool = count == total && FragmentTable.placeholderBytes.contains(total)
            if partials.last.map({ owner <= $0.owner }) ?? false || count <= 0 || count >= total && !isPlaceholder {
                throw .bad("the partly received commands are out of order, or one is already complete")
            }
            partials.append(Partial(owner: owner, total: total, bytes: ByteBuffer(), count: count, digest: digest))
        }
    }

    /// Appends the next bytes of a partial command that the header declared; false if they don't fit.
    func restore(of owner: NodeID, _ bytes: ByteView, keepsBytes: Bool) -> Bool {
        guard let partial = partials.first(where: { $0.owner == owner }), bytes.count <= partial.count - partial.restoredCount
        else { return false }
        partial.bytes.append(bytes)
        if !keepsBytes { partial.bytes.consume(bytes.count) }
        return true
    }

    /// Finishes loading; false if bytes are missing.
    mutating func completeRestore() -> Bool {
        for position in partials.indices {
            let partial = partials[position]
            if partial.restoredCount != partial.count { return false }
            // The state is only being verified.
            if partial.bytes.isEmpty { continue }
            partials[position].bytes = ByteBuffer(capacity: partial.total)
            partials[position].bytes.append(partial.bytes.view)
        }
        return true
    }

    /// Memory reserved for partial commands, in bytes.
    var memoryBytes: Int { partials.reduce(0) { $0 + $1.total } }

    /// The digest of all partial commands.
    var digest: Digest {
        var digest = Digest()
        for partial in partials {
            digest.append(UInt64(partial.owner.rawValue))
            digest.append(UInt64(partial.total))
            digest.append(partial.digest)
        }
        return digest
    }
}
