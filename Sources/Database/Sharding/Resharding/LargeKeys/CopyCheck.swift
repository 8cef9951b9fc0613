import Base
import Structures

/// Compares the target's copy of a large key with the original, part by part (docs/internals/resharding.md#verifying-large-keys).
///
/// A part's digest travels in order with the key's edits. So the target compares the same version of the value, although clients
/// keep writing to it.
///
///     UInt8 128, plus 1 if `isOutdated` | `ValueCursor`
struct CopyCheck: Equatable {
    struct Budget {
        /// For the last check before the seal, while writes are paused.
        static let atSeal: Budget = Budget(visits: 16 << 10, bytes: 2 << 20)

        var visits: Int
        var bytes: Int

        var isSpent: Bool { visits <= 0 || bytes <= 0 }
    }

    /// The target expires hash fields by its own clock, so a digest leaves out those that expire within this time.
    private static let marginMilliseconds: Int64 = 10_000
    private static let mark: UInt8 = 128

    /// The next part.
    var cursor: ValueCursor
    /// The key has changed since its first part was verified.
    var isOutdated: Bool = false

    var isDone: Bool { cursor.stage == .done }
    var encoded: [UInt8] { [CopyCheck.mark + (isOutdated ? 1 : 0)] + cursor.encoded }

    // MARK: in the source

    /// Appends the digest of the next part, and moves on.
    mutating func appendNext(of entry: StoredKey, to output: ByteBuffer, _ budget: inout Budget, _ execution: Execution) {
        CopyCheck.appendSize(of: entry, to: output)
        if entry.hasFieldExpiries {
            let (first, time): (UInt64, Int64) = (cursor.position, execution.nowMilliseconds + CopyCheck.marginMilliseconds)
            let part: Fields = Fields(of: entry, first...UInt64.max, outliving: time, &budget, seed: execution.seed)
            cursor = ValueCursor(
                stage: part.last == .max ? .done : .elements, isAttached: cursor.isAttached, position: part.last &+ 1)
            return ValueEdit(.checkFields, numbers: [first, part.last, UInt64(time), part.lasting, part.expiring]).append(
                to: output)
        }
        let (start, limit): ([UInt8], Budget) = (cursor.encoded, budget)
        let digest: UInt64 = CopyCheck.digest(of: entry, &cursor, &budget, seed: execution.seed)
        start.withView {
            ValueEdit(.checkPart, numbers: [digest, UInt64(limit.visits), UInt64(limit.bytes), 0, 0], $0).append(to: output)
        }
    }

    static func appendSize(of entry: StoredKey, to output: ByteBuffer) {
        ValueEdit(.checkSize, at: size(of: entry)).append(to: output)
    }

    // MARK: in the target

    /// - Parameter entry: nil if there is no copy. That is correct for a hash whose fields have all expired.
    static func holds(_ edit: ValueEdit, for entry: StoredKey?, _ execution: Execution) -> Bool {
        let numbers: ValueEdit.Numbers = edit.numbers
        if edit.kind == .checkSize { return numbers[0] == UInt64(entry.map(size) ?? 0) }
        if edit.kind == .checkPart {
            guard let entry, entry.integer == nil, var cursor = ValueCursor(edit.first) else { return false }
            var budget: Budget = Budget(visits: Int(min(numbers[1], 1 << 30)), bytes: Int(min(numbers[2], 1 << 30)))
            return numbers[0] == digest(of: entry, &cursor, &budget, seed: execution.seed)
        }
        if numbers[0] > numbers[1] { return false }
        let time: Int64 = Int64(clamping: numbers[2])
        // The source's budget has bounded the range.
        var budget: Budget = Budget(visits: .max, bytes: .max)
        let part: Fields = Fields(of: entry, numbers[0]...numbers[1], outliving: time, &budget, seed: execution.seed)
        return part.lasting == numbers[3] && (part.expiring == numbers[4] || execution.nowMilliseconds > time)
    }

    // MARK: digests

    /// The bytes of a string, or the elements without a TTL.
    private static func size(of entry: StoredKey) -> Int {
        if entry.isString { return entry.stringCount }
        let value: CollectionValue = entry.collection
        return value.storedElementCount - ((value as? HashValue)?.expiryTimes?.order.count ?? 0)
    }

    /// Covers the edits that would copy the part, and where it ends.
    private static func digest(of entry: StoredKey, _ cursor: inout ValueCursor, _ budget: inout Budget, seed: UInt64) -> UInt64 {
        var limit: MoveBudget = MoveBudget()
        (limit.visits, limit.bytes, limit.wholeBytesMax) = (budget.visits, budget.bytes, nil)
        let chunk: MoveChunk = MoveChunk(limit, seed: seed)
        var slicer: ValueSlicer = ValueSlicer(entry, from: cursor, into: chunk)
        slicer.run()
        cursor = slicer.cursor
        chunk.edits.append(cursor.encoded)
        budget = Budget(visits: chunk.budget.visits, bytes: budget.bytes - chunk.byteCount)
        return withExtendedLifetime(chunk) { hash(chunk.edits.view, seed: seed) }
    }

    /// A part of a hash with field TTLs. The two shards may store different numbers of its fields, so it is a range of their hashes.
    private struct Fields {
        private(set) var last: UInt64
        private(set) var lasting: UInt64 = 0
        private(set) var expiring: UInt64 = 0

        /// A table's part ends early when the budget is spent. A compact encoding is one part.
        init(of entry: StoredKey?, _ range: ClosedRange<UInt64>, outliving time: Int64, _ budget: inout Budget, seed: UInt64) {
            last = range.upperBound
            guard let entry, !entry.isString, let value = entry.collection as? HashValue else { return }
            var previous: UInt64?
            value.forEachStored(from: value.memberTree?.countBelow(range.lowerBound) ?? 0) { field, content in
                let position: UInt64 = field.withBytes { hash($0, seed: seed) }
                if let previous, budget.isSpent, !value.isPacked { last = previous }
                if position > last { return false }
                previous = position
                budget.visits -= 1
                budget.bytes -= field.byteCount + content.byteCount
                let expiryTime: Int64? = field.withBytes(value.expiryTime)
                let digest: UInt64 = content.withBytes { hash($0, seed: position &+ UInt64(expiryTime ?? 0)) }
                if let expiryTime { expiring &+= expiryTime > time ? digest : 0 } else { lasting &+= digest }
                return true
            }
        }
    }
}

extension CopyCheck {
    /// Begins the check of a key whose copy has ended at this cursor.
    init(after copy: ValueCursor) { cursor = ValueCursor(isAttached: copy.isAttached) }

    init?(_ value: ByteView) {
        guard !value.isEmpty, value[0] & ~1 == CopyCheck.mark, let cursor = ValueCursor(value.dropFirst(1)) else { return nil }
        self.init(cursor: cursor, isOutdated: value[0] & 1 == 1)
    }
}
