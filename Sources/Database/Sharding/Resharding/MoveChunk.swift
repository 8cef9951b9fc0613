import Base

/// How much one step of a move may do. The leader chooses it.
package struct MoveBudget: Sendable {
    /// The keys, and elements of large keys, that it looks at.
    package var visits: Int = 2048
    /// It ends after the key or element with which it has sent this much.
    package var bytes: Int = 256 << 10
    /// A larger value travels in fragments. Nil unless both shards have cluster version 6.
    package var wholeBytesMax: Int? = 256 << 10
    /// How much of the large keys it may verify, besides what it sends. Nil unless both shards have cluster version 7.
    package var checkBytes: Int?

    package init() {}
}

/// What one step of a move sends, and what is left of its budget.
final class MoveChunk {
    /// The largest key that can move in one piece, as encoded.
    static let keyBytesMax: Int = 64 << 20
    /// Names of keys, consumer groups, consumers and JSON members are never split.
    static let nameBytesMax: Int = 8 << 20

    /// The payloads of `ShardMessage.Kind.keys` and `edits`. No key is in both.
    let values: ByteBuffer = ByteBuffer()
    let edits: ByteBuffer = ByteBuffer()
    /// The places in `values` of the keys that are not system keys.
    private(set) var userKeys: [Range<Int>] = []
    private(set) var keyCount: UInt64 = 0
    /// Why the move must be aborted.
    private(set) var failure: String?
    private(set) var isFull: Bool = false
    private var largeKeys: [KeyName] = []
    /// What was encoded of keys before they turned out to be large.
    private var discardedBytes: Int = 0
    private(set) var budget: MoveBudget
    private let seed: UInt64

    init(_ budget: MoveBudget, seed: UInt64) { (self.budget, self.seed) = (budget, seed) }

    var byteCount: Int { values.count + edits.count }
    /// The size of the next slice of a string or of a long element.
    var sliceBytes: Int { max(budget.bytes - byteCount, 64) }
    /// A longer element is sliced.
    var elementBytesMax: Int { max(budget.bytes, budget.wholeBytesMax ?? 0) }

    /// - Parameter entry: nil for a removed key.
    func add(_ key: ByteView, _ entry: StoredKey?, in database: Int) {
        keyCount += 1
        let start: Int = values.count
        if budget.wholeBytesMax != nil && !admits(name: key, of: key) { return }
        // The encoded size is the same on all replicas, which the size in memory is not.
        let isDivisible: Bool = database < Execution.databases && entry != nil && entry?.integer == nil
        let wholeBytes: Int? = isDivisible ? budget.wholeBytesMax.map { $0 + key.count } : nil
        let limit: Int = start + (wholeBytes ?? MoveChunk.keyBytesMax)
        if ShippedValues.append(key, entry, database: database, to: values, limit: limit, seed: seed) {
            if database < Execution.databases { userKeys.append(start..<values.count) }
            return
        }
        guard let wholeBytes else { return refuse("the key '\(MoveChunk.shown(key))'", limit: MoveChunk.keyBytesMax) }
        values.truncate(to: start)
        check(database < Execution.databases && entry != nil, "only a user's key that exists travels in fragments")
        if entry?.isString == false { discardedBytes += wholeBytes }
        largeKeys.append(KeyName(key, in: database))
    }

    /// The keys that `add` has left out since the last call.
    func takeLargeKeys() -> [KeyName] { exchange(&largeKeys, with: []) }

    /// Returns false, and makes the move fail, if a name is too long.
    func admits(name: ByteView, of key: ByteView) -> Bool { admits(nameBytes: name.count, of: key) }

    func admits(nameBytes: Int, of key: ByteView) -> Bool {
        if nameBytes <= MoveChunk.nameBytesMax { return true }
        refuse("a name in the key '\(MoveChunk.shown(key))'", limit: MoveChunk.nameBytesMax)
        return false
    }

    private func refuse(_ subject: String, limit: Int) {
        failure = "\(subject) is larger than \(limit) bytes, which is the limit for a move"
        isFull = true
    }

    static func shown(_ key: ByteView) -> String {
        String(decoding: key.slice(0, min(key.count, 100)).array.map { (32..<127).contains($0) ? $0 : 63 }, as: UTF8.self)
    }

    /// Returns false if the walk must stop, because the step is over or a large key comes first.
    @discardableResult
    func noteVisit() -> Bool {
        budget.visits -= 1
        if budget.visits <= 0 || byteCount + discardedBytes >= budget.bytes { isFull = true }
        return !isFull && largeKeys.isEmpty
    }
}
