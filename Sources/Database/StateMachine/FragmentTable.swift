import Base
import RESP

/// Partly applied large commands. They are replicated state. Each node has at most one, because it numbers the fragments of a
/// command consecutively.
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

        fileprivate mutating func append(_ fragment: ByteView) {
            check(bytes.count == count && count + fragment.count <= total, "a command's fragments don't exceed its declared size")
            bytes.append(fragment)
            count += fragment.count
            digest.append(Digest(fragment, seed: 0))
        }
    }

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
    /// - Parameter arguments: the fragment's arguments; after the last fragment, the command's.
    /// - Returns: the reassembled command after the last fragment, otherwise nil. A fragment that does not fit discards the
    ///   partial command, which then never executes.
    mutating func take(_ kind: CommandBatch.ItemKind, of owner: NodeID, _ arguments: Arguments) -> CommandBatch.Item? {
        let bytes = arguments[arguments.count - 1]
        if kind == .firstFragment {
            drop(owner)
            guard arguments.count == 2, let total = size(arguments[0]), total > bytes.count else { return nil }
            var partial = Partial(owner: owner, total: total, bytes: ByteBuffer(capacity: total))
            partial.append(bytes)
            let position = partials.firstIndex { owner < $0.owner } ?? partials.count
            partials.insert(partial, at: position)
            return nil
        }
        guard let position = partials.firstIndex(where: { $0.owner == owner }) else { return nil }
        let left = partials[position].total - partials[position].count
        guard arguments.count == 1, kind == .fragment ? bytes.count < left : bytes.count == left else {
            drop(owner)
            return nil
        }
        partials[position].append(bytes)
        if kind == .fragment { return nil }
        let partial = partials.remove(at: position)
        whole = partial.bytes
        var reader = ByteReader(partial.bytes.view)
        guard let item = CommandBatch.item(&reader, end: partial.total, arguments: arguments), reader.remaining == 0,
            item.kind.isUnfragmented
        else { return nil }
        return item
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
            if partials.last.map({ owner <= $0.owner }) ?? false || count <= 0 || count >= total {
                throw .bad("the partly received commands are out of order, or one is already complete")
            }
            partials.append(Partial(owner: owner, total: total, bytes: ByteBuffer(), count: count, digest: digest))
        }
    }

    /// Appends the next bytes of a partial command that the header declared; false if they don't fit.
    func restore(of owner: NodeID, _ bytes: ByteView) -> Bool {
        guard let partial = partials.first(where: { $0.owner == owner }), bytes.count <= partial.count - partial.bytes.count
        else { return false }
        partial.bytes.append(bytes)
        return true
    }

    /// Finishes loading; false if bytes are missing.
    mutating func completeRestore() -> Bool {
        for position in partials.indices {
            let partial = partials[position]
            if partial.bytes.count != partial.count { return false }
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
