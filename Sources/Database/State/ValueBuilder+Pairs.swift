import Base
import Structures

/// Loads a sorted set in the packed or the table form.
final class SortedSetBuilder: ValueBuilder {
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

    override func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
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

    override func finish() -> CollectionValue {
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

/// Loads a hash in the packed or the table form, with its field TTLs.
final class HashBuilder: ValueBuilder {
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

    override func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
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

    override func finish() -> CollectionValue {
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
