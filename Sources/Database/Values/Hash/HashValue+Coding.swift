import Base
import Structures

// In a state file: count, bytes of the packed form where packed, fields with values, each with its expiry time + 1 (or 0) if any field
// has a TTL.
extension HashValue: MemberCoding {
    var contentBytes: Int {
        var bytes: Int = 0
        forEachStored { bytes += $0.estimatedBytes + $1.estimatedBytes }
        return bytes
    }

    var stateForm: UInt8 { (isPacked ? StateForm.packed : StateForm.table) + (expiryTimes == nil ? 0 : StateForm.fieldExpiries) }
    static var lastStateForm: UInt8 { StateForm.table + StateForm.fieldExpiries }
    static func clusterVersion(ofForm form: UInt8) -> ClusterVersion { .first }

    func encode(with encoder: inout ValueEncoder, into output: ByteBuffer, limit: Int) -> Bool {
        if !exchange(&encoder.hasBegun, with: true) {
            if encoder.isTable {
                output.append(variable: UInt64(storedCount))
            } else {
                encoder.begin(PackedList(page: page), output)
            }
        }
        let expiryTimes = encoder.form & StateForm.fieldExpiries == 0 ? nil : self.expiryTimes
        while encoder.rank < storedCount {
            if output.count >= limit { return false }
            forEachStored(from: encoder.rank) { field, value in
                if !encoder.isInPair {
                    guard let part = encoder.element(field, output) else { return false }
                    encoder.pair = part
                    encoder.isInPair = true
                    if output.count >= limit { return false }
                }
                guard let part = encoder.element(value, output) else { return false }
                encoder.isInPair = false
                encoder.pair.append(part)
                if let expiryTimes {
                    let expiryTime = field.withBytes { expiryTimes.expiryTime(of: $0) }
                    output.append(variable: UInt64(bitPattern: (expiryTime ?? -1) &+ 1))
                    if let expiryTime { encoder.pair.append(UInt64(bitPattern: expiryTime)) }
                }
                encoder.digest.add(encoder.pair)
                encoder.rank += 1
                return output.count < limit
            }
        }
        return true
    }

    static func builder(form: UInt8, seed: UInt64, buildsState: Bool) -> CollectionBuilder {
        HashBuilder(
            seed: seed, isTable: form & 1 == StateForm.table, hasExpiries: form & StateForm.fieldExpiries != 0,
            buildsState: buildsState)
    }

    /// The earliest expiry time of the fields that are written. Slices include the expired fields that are still stored, because the
    /// time by which a hash hides them moves between the steps.
    private func earliestExpiryTime(for encoder: RDBEncoder) -> Int64? {
        if !encoder.isWhole || earliestFieldExpiryTime == nil { return earliestFieldExpiryTime }
        var earliest: Int64?
        forEach { field, _ in if let time = field.withBytes(expiryTime) { earliest = min(earliest ?? time, time) } }
        return earliest
    }

    func rdbType(for encoder: RDBEncoder) -> RDBType {
        if encoder.keepsFieldExpiries && earliestExpiryTime(for: encoder) != nil { return .hashExpiries }
        return encoder.isWhole && isPacked && activeExpiries == nil ? .hashListpack : .hash
    }

    func appendRDB(from cursor: inout RDBCursor, with encoder: RDBEncoder) -> Bool {
        let writer: RDBWriter = encoder.writer
        if cursor.type == .hashListpack {
            writer.listpack(PackedList(page: page))
            return true
        }
        let earliest: Int64? = cursor.type == .hashExpiries ? earliestExpiryTime(for: encoder) : nil
        if !cursor.hasBegun {
            if let earliest { writer.buffer.append(integer: earliest) }
            writer.length(encoder.isWhole ? count : storedCount)
        }
        func append(_ field: PackedElement, _ value: PackedElement) -> Bool {
            // 0 for no TTL; otherwise the offset from the earliest expiry time, plus one.
            if let earliest { writer.number(field.withBytes(expiryTime).map { UInt64($0 - earliest) + 1 } ?? 0) }
            writer.string(field)
            return encoder.append(value, at: &cursor)
        }
        if encoder.isWhole { forEach { _ = append($0, $1) } } else { forEachStored(from: cursor.rank, append) }
        return encoder.isWhole || cursor.rank == storedCount
    }

    static func read(_ type: RDBType, from decoder: RDBDecoder) throws(RDBError) -> CollectionValue { try decoder.hash(type) }

    var memberTree: KeyedTree? { isPacked ? nil : KeyedTree(root: page) }

    private func edit(of field: ByteView, value: ByteView) -> ValueEdit {
        ValueEdit(.put, numbers: [UInt64((expiryTime(ofField: field) ?? -1) + 1), 0, 0, 0, 0], field, value)
    }

    func edit(of leaf: KeyedLeaf, _ index: Int) -> ValueEdit { edit(of: leaf.member(index), value: leaf.value(index)) }

    func forEachEdit(from rank: Int, _ body: (ValueEdit) -> Bool) {
        forEachStored(from: rank) { field, value in
            field.withBytes { field in value.withBytes { body(edit(of: field, value: $0)) } }
        }
    }

    static func empty(form: UInt8, _ execution: Execution) -> CollectionValue {
        form & StateForm.table != 0 ? HashValue(table: KeyedLeaf(hasValues: true).page, bytes: 0) : HashValue()
    }

    func apply(_ edit: ValueEdit, with editor: ValueEditor) throws(ValueEditor.Failure) {
        let seed: UInt64 = editor.execution.seed
        switch edit.kind {
        case .drop: _ = remove(edit.first, seed: seed)
        case .put where edit.numbers[0] <= FieldExpiries.expiryTimeMax + 1:
            _ = self.set(edit.first, to: edit.second, seed: seed, limits: ValueEditor.noLimits)
            if edit.numbers[0] > 0 { setExpiry(Int64(edit.numbers[0] - 1), ofField: edit.first, seed: seed, now: .min) }
        default: throw .malformed
        }
    }
}

/// Loads a hash in the packed or the table form, with its field TTLs.
final class HashBuilder: BuilderState, CollectionBuilder {
    private let isTable: Bool
    private let hasExpiries: Bool
    private var packed: PackedBuilder?
    private var table: ByteStringTable?
    private var expiryTimes: FieldExpiries?
    private var hasExpiry = false
    private var left = 0
    private var bytes = 0

    init(seed: UInt64, isTable: Bool, hasExpiries: Bool, buildsState: Bool) {
        self.isTable = isTable
        self.hasExpiries = hasExpiries
        super.init(seed: seed, buildsState: buildsState)
    }

    deinit {
        packed?.list.page.release()
        table?.root.release()
    }

    func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        if packed == nil && table == nil {
            try begin(&reader)
            return false
        }
        let field = try reader.element()
        let value = try reader.element()
        var expiryTime: Int64?
        if hasExpiries {
            let number = try reader.number()
            if number > UInt64(FieldExpiries.expiryTimeMax) + 1 { throw .bad("a hash field's expiry time is out of range") }
            if number > 0 { expiryTime = Int64(number - 1) }
        }
        try put(field, value)
        var pair = field.withBytes { Digest($0, seed: seed) }
        pair.append(value.withBytes { Digest($0, seed: seed) })
        if let expiryTime {
            hasExpiry = true
            if buildsState {
                let expiryTimes = self.expiryTimes ?? FieldExpiries(seed: seed)
                self.expiryTimes = expiryTimes
                field.withBytes { expiryTimes.set($0, to: expiryTime) }
            }
            pair.append(UInt64(bitPattern: expiryTime))
        }
        digest.add(pair)
        left -= 1
        if left == 0 && hasExpiries && !hasExpiry { throw .bad("a hash is marked as having field TTLs but has none") }
        return left == 0
    }

    private func begin(_ reader: inout StateReader) throws(StateReadError) {
        if isTable {
            left = try reader.count()
            table = ByteStringTable(root: KeyedLeaf(hasValues: true).page, seed: seed)
        } else {
            packed = try PackedBuilder(&reader)
            left = (packed?.left ?? 0) / 2
            if packed?.left != left * 2 { throw .bad("a hash has different numbers of fields and values") }
        }
        if left == 0 { throw .bad("a hash is empty") }
    }

    private func put(_ field: PackedElement, _ value: PackedElement) throws(StateReadError) {
        if let list = packed?.list {
            if list.find(field, from: list.first, skipping: 1) != nil { throw .bad("a hash field is duplicated") }
            try packed?.append(field)
            try packed?.append(value)
            return
        }
        if field.isInteger || value.isInteger { throw .bad("a field or value of a hash table is encoded as an integer") }
        if !buildsState { return }
        if table?.put(field.bytes, value: value.bytes, replacing: false) != .inserted { throw .bad("a hash field is duplicated") }
        bytes += HashValue.entryBytes(field.bytes.count, value.bytes.count)
    }

    func finish() -> CollectionValue {
        let hash: HashValue
        if let packed {
            hash = HashValue(page: packed.list.page)
        } else if let table {
            hash = HashValue(table: table.root, bytes: bytes)
        } else {
            unreachable("a hash is finished when it is complete")
        }
        packed = nil
        table = nil
        if let expiryTimes { hash.expiryTimes = expiryTimes }
        return hash
    }
}
