import Base
import RESP
import Structures

// In a state file: count, bytes of the packed form where packed, members with scores (UInt64, the double's bits).
extension SortedSetValue: MemberCoding {
    var contentBytes: Int {
        var bytes: Int = 0
        forEach { member, _ in
            bytes += member.estimatedBytesInSortedSet
            return true
        }
        return bytes
    }

    var stateForm: UInt8 { isPacked ? StateForm.packed : StateForm.table }
    static var lastStateForm: UInt8 { StateForm.table }
    static func clusterVersion(ofForm form: UInt8) -> ClusterVersion { .first }

    func encode(with encoder: inout ValueEncoder, into output: ByteBuffer, limit: Int) -> Bool {
        if !exchange(&encoder.hasBegun, with: true) {
            if encoder.isTable { output.append(variable: UInt64(count)) } else { encoder.begin(list, output) }
        }
        while encoder.rank < count {
            if output.count >= limit { return false }
            forEach(from: encoder.rank) { member, score in
                guard var pair = encoder.element(member, output) else { return false }
                output.append(integer: score.bitPattern)
                pair.append(score.bitPattern)
                encoder.digest.add(pair)
                encoder.rank += 1
                return output.count < limit
            }
        }
        return true
    }

    static func builder(form: UInt8, seed: UInt64, buildsState: Bool) -> CollectionBuilder {
        SortedSetBuilder(seed: seed, isTable: form == StateForm.table, buildsState: buildsState)
    }

    func rdbType(for encoder: RDBEncoder) -> RDBType { encoder.isWhole && isPacked ? .sortedSetListpack : .sortedSet2 }

    func appendRDB(from cursor: inout RDBCursor, with encoder: RDBEncoder) -> Bool {
        if cursor.type == .sortedSet2 {
            if !cursor.hasBegun { encoder.writer.length(count) }
            // From largest to smallest, as Redis does, so that a reader always inserts at the front of its skip list.
            forEachReversed(from: count - 1 - cursor.rank) { encoder.append($0, score: $1, at: &cursor) }
            return cursor.rank == count
        }
        encoder.writer.listpack { append in
            forEach { member, score in
                append(member)
                if score.magnitude < 9_007_199_254_740_992 && score == Double(Int64(score)) {
                    append(PackedElement(integer: Int64(score)))
                } else {
                    withText(of: score) { append(PackedElement($0)) }
                }
                return true
            }
        }
        return true
    }

    static func read(_ type: RDBType, from decoder: RDBDecoder) throws(RDBError) -> CollectionValue {
        try decoder.sortedSet(type)
    }

    var memberTree: KeyedTree? { isPacked ? nil : KeyedTree(root: indexPage, inlineMax: OrderedTable.inlineMax) }

    private func edit(of member: ByteView, score: Double) -> ValueEdit {
        ValueEdit(.put, numbers: [score.bitPattern, 0, 0, 0, 0], member)
    }

    func edit(of leaf: KeyedLeaf, _ index: Int) -> ValueEdit {
        edit(of: leaf.member(index), score: OrderedTable.score(leaf.value(index).integer(at: 0, as: UInt64.self)))
    }

    func forEachEdit(from rank: Int, _ body: (ValueEdit) -> Bool) {
        forEach(from: rank) { member, score in member.withBytes { body(edit(of: $0, score: score)) } }
    }

    static func empty(form: UInt8, _ execution: Execution) -> CollectionValue {
        form & StateForm.table != 0 ? SortedSetValue(table: OrderedTable(seed: execution.seed), bytes: 0) : SortedSetValue()
    }

    func apply(_ edit: ValueEdit, with editor: ValueEditor) throws(ValueEditor.Failure) {
        let (seed, new): (UInt64, Double) = (editor.execution.seed, Double(bitPattern: edit.numbers[0]))
        switch edit.kind {
        case .drop: _ = remove(edit.first, seed: seed)
        case .put where !new.isNaN:
            put(edit.first, score: new, old: score(of: edit.first, seed: seed), seed: seed, limits: ValueEditor.noLimits)
        default: throw .malformed
        }
    }
}

/// Loads a sorted set in the packed or the table form.
final class SortedSetBuilder: BuilderState, CollectionBuilder {
    private let isTable: Bool
    private var packed: PackedBuilder?
    private var table: OrderedTable?
    private var left = 0
    private var bytes = 0
    /// The previous score and member.
    private var last: (score: Double, member: [UInt8])?

    init(seed: UInt64, isTable: Bool, buildsState: Bool) {
        self.isTable = isTable
        super.init(seed: seed, buildsState: buildsState)
    }

    deinit {
        packed?.list.page.release()
        table?.order.root.release()
        table?.index.root.release()
    }

    func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        if packed == nil && table == nil {
            if isTable {
                left = try reader.count()
                table = OrderedTable(seed: seed)
            } else {
                packed = try PackedBuilder(&reader)
                left = (packed?.left ?? 0) / 2
                if packed?.left != left * 2 { throw .bad("a sorted set has different numbers of members and scores") }
            }
            if left == 0 { throw .bad("a sorted set is empty") }
            return false
        }
        let member = try reader.element()
        let score = Double(bitPattern: try reader.integer(UInt64.self))
        if score.isNaN || score == 0 && score.sign == .minus { throw .bad("a score is NaN or negative zero") }
        if let packed { try append(member, score, to: packed) } else { try insert(member, score) }
        var pair = member.withBytes { Digest($0, seed: seed) }
        pair.append(score.bitPattern)
        digest.add(pair)
        left -= 1
        return left == 0
    }

    private func append(_ member: PackedElement, _ score: Double, to builder: PackedBuilder) throws(StateReadError) {
        if builder.list.find(member, from: builder.list.first, skipping: 1) != nil { throw .bad("a member is duplicated") }
        if let last {
            let order = last.member.withView { before in member.withBytes { before.compare($0) } }
            if last.score > score || last.score == score && order >= 0 { throw .bad("a sorted set's members are out of order") }
        }
        last = (score, member.array)
        try packed?.append(member)
        // A typed throw does not pass through the closure.
        var halt: StateReadError?
        SortedSetValue.withElement(of: score) { element in
            do throws(StateReadError) { try packed?.append(element, isScore: true) } catch { halt = error }
        }
        if let halt { throw halt }
    }

    private func insert(_ member: PackedElement, _ score: Double) throws(StateReadError) {
        if member.isInteger { throw .bad("a member of a hash table is encoded as an integer") }
        if !buildsState { return }
        if table?.score(of: member.bytes) != nil { throw .bad("a member is duplicated") }
        table?.insert(member.bytes, score: score)
        bytes += SortedSetValue.entryBytes(member.bytes.count)
    }

    func finish() -> CollectionValue {
        defer {
            packed = nil
            table = nil
        }
        if let packed { return SortedSetValue(page: packed.list.page) }
        guard let table else {
            unreachable("a sorted set is finished when it is complete")
        }
        return SortedSetValue(table: table, bytes: bytes)
    }
}

extension RDBDecoder {
    fileprivate func sortedSet(_ type: RDBType) throws(RDBError) -> SortedSetValue {
        switch type {
        case .sortedSetZiplist:
            var packed = try ZiplistReader(try reader.string())
            return try sortedSet(&packed)
        case .sortedSetListpack:
            let bytes = try reader.string()
            let (entriesMax, bytesMax) = (limits.sortedSetEntries, limits.sortedSetValueBytes)
            if let list = ListpackReader.list(
                bytes, of: .membersAndScores, entriesMax: entriesMax, bytesMax: bytesMax, seed: seed)
            {
                return SortedSetValue(page: list.page)
            }
            var packed = try ListpackReader(bytes)
            return try sortedSet(&packed)
        default:
            let count = try reader.count(bytesEach: type == .sortedSet2 ? 9 : 2)
            // The count is untrusted.
            var members = SortedSetCollector(sizeHint: min(count, 1 << 12), seed: seed, limits: limits)
            for _ in 0..<count {
                let member = try reader.string()
                let score = type == .sortedSet2 ? try reader.binaryScore() : try reader.textScore()
                if !members.insert(member, score: score) { throw .duplicate }
            }
            return members.finish()
        }
    }

    private func sortedSet<Reader: PackedReader>(_ packed: inout Reader) throws(RDBError) -> SortedSetValue {
        if packed.remaining % 2 != 0 { throw .invalidPacking }
        var members = SortedSetCollector(sizeHint: packed.remaining / 2, seed: seed, limits: limits)
        while packed.remaining > 0 {
            let member = packed.next()
            let score = try packed.nextScore()
            if !member.withBytes({ members.insert($0, score: score) }) { throw .duplicate }
        }
        return members.finish()
    }
}
