import Base
import Structures

// In a state file:
//
//     packed      count, bytes of the packed form, elements
//     integers    width (byte), count, elements
//     table       count, elements
extension SetValue: MemberCoding {
    var contentBytes: Int { content.estimatedBytes }

    var stateForm: UInt8 { encoding == .intset ? StateForm.integers : encoding == .listpack ? StateForm.packed : StateForm.table }
    static var lastStateForm: UInt8 { StateForm.integers }
    static func clusterVersion(ofForm form: UInt8) -> ClusterVersion { .first }

    func encode(with encoder: inout ValueEncoder, into output: ByteBuffer, limit: Int) -> Bool {
        if !exchange(&encoder.hasBegun, with: true) {
            if encoder.form == StateForm.integers { output.append(byte: page.level) }
            if encoder.form == StateForm.packed {
                encoder.begin(PackedList(page: page), output)
            } else {
                output.append(variable: UInt64(count))
            }
        }
        while encoder.rank < count {
            if output.count >= limit { return false }
            forEach(from: encoder.rank) { member in
                guard let part = encoder.element(member, output) else { return false }
                encoder.digest.add(part)
                encoder.rank += 1
                return output.count < limit
            }
        }
        return true
    }

    static func builder(form: UInt8, seed: UInt64, buildsState: Bool) -> CollectionBuilder {
        if form == StateForm.integers { return IntegerSetBuilder(seed: seed, buildsState: buildsState) }
        return SetBuilder(seed: seed, isTable: form == StateForm.table, buildsState: buildsState)
    }

    /// Redis 7.0 has no listpack encoding for sets.
    func rdbType(for encoder: RDBEncoder) -> RDBType { encoder.isWhole && encoding == .intset ? .setIntset : .set }

    func appendRDB(from cursor: inout RDBCursor, with encoder: RDBEncoder) -> Bool {
        if cursor.type == .setIntset {
            encoder.writer.intset(IntegerSet(page: page))
            return true
        }
        if !cursor.hasBegun { encoder.writer.length(count) }
        forEach(from: cursor.rank) { encoder.append($0, at: &cursor) }
        return cursor.rank == count
    }

    static func read(_ type: RDBType, from decoder: RDBDecoder) throws(RDBError) -> CollectionValue { try decoder.set(type) }

    var memberTree: KeyedTree? { isBarePage ? nil : KeyedTree(root: page) }
    func edit(of leaf: KeyedLeaf, _ index: Int) -> ValueEdit { ValueEdit(.put, leaf.member(index)) }

    func forEachEdit(from rank: Int, _ body: (ValueEdit) -> Bool) {
        forEach(from: rank) { $0.withBytes { body(ValueEdit(.put, $0)) } }
    }

    static func empty(form: UInt8, _ execution: Execution) -> CollectionValue {
        SetValue(form & StateForm.table != 0 ? .hashtable : form == StateForm.integers ? .intset : .listpack)
    }

    func apply(_ edit: ValueEdit, with editor: ValueEditor) throws(ValueEditor.Failure) {
        switch edit.kind {
        case .put: _ = add(PackedElement(edit.first), seed: editor.execution.seed, limits: ValueEditor.noLimits)
        case .drop: _ = remove(PackedElement(edit.first), seed: editor.execution.seed)
        default: throw .malformed
        }
    }
}

/// Loads a set in the intset form.
final class IntegerSetBuilder: BuilderState, CollectionBuilder {
    private var set: IntegerSet?
    private var left = 0

    deinit { set?.page.release() }

    func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        guard var set else {
            let width = Int(try reader.byte())
            left = try reader.count()
            if width != 2 && width != 4 && width != 8 || left == 0 {
                throw .bad("an integer set is empty or has an invalid width")
            }
            self.set = IntegerSet(width: width)
            return false
        }
        let element = try reader.element()
        if !element.isInteger || IntegerSet.width(of: element.integer) > set.width {
            throw .bad("a member of an integer set is not an integer of the set's width")
        }
        if set.count > 0 && set[set.count - 1] >= element.integer { throw .bad("an integer set's members are out of order") }
        _ = set.insert(element.integer)
        self.set = set
        digest.add(element.withBytes { Digest($0, seed: seed) })
        left -= 1
        return left == 0
    }

    func finish() -> CollectionValue {
        guard let set else {
            unreachable("a set is finished when it is complete")
        }
        self.set = nil
        return SetValue(page: set.page)
    }
}

/// Loads a set in the packed or the table form.
final class SetBuilder: BuilderState, CollectionBuilder {
    private let isTable: Bool
    private var packed: PackedBuilder?
    private var table: ByteStringTable?
    private var left = 0
    private var bytes = 0

    init(seed: UInt64, isTable: Bool, buildsState: Bool) {
        self.isTable = isTable
        super.init(seed: seed, buildsState: buildsState)
    }

    deinit {
        packed?.list.page.release()
        table?.root.release()
    }

    func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        if packed == nil && table == nil {
            if isTable {
                left = try reader.count()
                table = ByteStringTable(root: KeyedLeaf(hasValues: false).page, seed: seed)
            } else {
                packed = try PackedBuilder(&reader)
                left = packed?.left ?? 0
            }
            if left == 0 { throw .bad("a set is empty") }
            return false
        }
        let element = try reader.element()
        if let list = packed?.list {
            if list.find(element, from: list.first) != nil { throw .bad("a member is duplicated") }
            try packed?.append(element)
        } else {
            if element.isInteger { throw .bad("a member of a hash table is encoded as an integer") }
            if buildsState && table?.put(element.bytes, replacing: false) != .inserted { throw .bad("a member is duplicated") }
            bytes += SetValue.entryBytes(element.bytes.count)
        }
        digest.add(element.withBytes { Digest($0, seed: seed) })
        left -= 1
        return left == 0
    }

    func finish() -> CollectionValue {
        defer {
            packed = nil
            table = nil
        }
        if let packed { return SetValue(page: packed.list.page) }
        guard let table else {
            unreachable("a set is finished when it is complete")
        }
        return SetValue(table: table.root, bytes: bytes)
    }
}

extension RDBDecoder {
    fileprivate func set(_ type: RDBType) throws(RDBError) -> SetValue {
        switch type {
        case .setIntset:
            var packed = try IntsetReader(try reader.string())
            return try set(&packed, .intset, isTable: packed.remaining > limits.setIntegers)
        case .setListpack:
            let bytes = try reader.string()
            let (entriesMax, bytesMax) = (limits.setEntries, limits.setValueBytes)
            if let list = ListpackReader.list(bytes, of: .members, entriesMax: entriesMax, bytesMax: bytesMax, seed: seed) {
                return SetValue(page: list.page)
            }
            var packed = try ListpackReader(bytes)
            return try set(&packed, .listpack, isTable: packed.remaining > limits.setEntries)
        default:
            let count = try reader.count()
            if count > limits.setIntegers {
                let (root, bytes) = try RDBTableLoader(reader, seed: seed, hasValues: false).table(count: count)
                return SetValue(table: root, bytes: bytes)
            }
            let set = SetValue(.intset)
            for _ in 0..<count {
                let member = PackedElement(try reader.string())
                if !set.add(member, seed: seed, limits: limits) { throw .duplicate }
            }
            return set
        }
    }

    private func set<Reader: PackedReader>(
        _ packed: inout Reader, _ form: SetValue.Encoding, isTable: Bool
    ) throws(RDBError) -> SetValue {
        let set = SetValue(isTable ? .hashtable : form)
        while packed.remaining > 0 {
            if !set.add(packed.next(), seed: seed, limits: limits) { throw .duplicate }
        }
        return set
    }
}
