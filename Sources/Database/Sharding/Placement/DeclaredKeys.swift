import Base
import RESP

/// The keys that the running script may use in a sharded cluster: all keys with the hash tag of a declared key. A script that
/// declares none takes the tag of the first key that it uses.
///
/// Before cluster version 7, a script with several tags, or across shards, may use only its declared keys.
struct DeclaredKeys {
    /// The hashes of the tags or, before version 7, of the names. They are sorted, and empty if `tag` is set.
    private var names: [UInt64] = []
    private var tag: UInt64?
    /// The key or prefix from which a script without declared keys has taken its tag.
    private(set) var firstUsed: [UInt8]?
    /// Whether the script has published a message, after which it can't start again.
    var hasPublished: Bool = false

    /// Whether the script declares no keys and has used none.
    var isOpen: Bool { tag == nil && names.isEmpty }

    mutating func set(_ arguments: Arguments.Views, _ range: Range<Int>, allowsTag: Bool, _ execution: Execution) {
        names.removeAll(keepingCapacity: true)
        firstUsed = nil
        hasPublished = false
        tag = range.isEmpty || !allowsTag ? nil : LockSet.tag(of: arguments[range.lowerBound], execution)
        if tag != nil && range.dropFirst().allSatisfy({ LockSet.tag(of: arguments[$0], execution) == tag }) { return }
        (names, tag) = (range.map { DeclaredKeys.name(of: arguments[$0], execution) }.ordered(), nil)
    }

    private static func name(of key: ByteView, _ execution: Execution) -> UInt64 {
        execution.clusterVersion >= .severalScriptTags ? LockSet.tag(of: key, execution) : hash(key, seed: execution.seed)
    }

    mutating func take(_ tag: UInt64, from name: ByteView) {
        self.tag = tag
        firstUsed = name.array
    }

    func contains(tag: UInt64, _ execution: Execution) -> Bool {
        self.tag == tag || execution.clusterVersion >= .severalScriptTags && contains(name: tag)
    }

    func contains(_ key: ByteView, _ execution: Execution) -> Bool {
        if let tag { return LockSet.tag(of: key, execution) == tag }
        return contains(name: DeclaredKeys.name(of: key, execution))
    }

    private func contains(name: UInt64) -> Bool {
        var (low, high): (Int, Int) = (0, names.count)
        while low < high {
            let middle: Int = (low + high) / 2
            if names[middle] < name { low = middle + 1 } else { high = middle }
        }
        return low < names.count && names[low] == name
    }
}

extension Execution {
    /// Call when a script begins, with the number of keys that follow its count in `arguments`.
    package func noteDeclaredKeys(_ count: Int) {
        guard let shard else { return }
        shard.declaredKeys.set(arguments, 3..<3 + count, allowsTag: shard.gathering == nil, self)
    }
}
