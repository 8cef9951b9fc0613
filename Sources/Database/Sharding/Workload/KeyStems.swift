import Base

/// The narrowest patterns that cover the keys of some requests.
///
/// Keys with the same `KeyPrefix.pattern` and the same *origin*, such as one script, share one. So a part of the name that varies between
/// the calls of a script, such as a user's name, is left out. Errors of scripts name these patterns, so they are replicated behaviour.
package struct KeyStems: Equatable, Sendable {
    private struct Stem: Equatable {
        let origin: UInt64
        /// The pattern's `KeyPrefix.pattern`.
        let root: [UInt8]
        var pattern: [UInt8]
    }

    private static let countMax: Int = 32

    private var stems: [Stem] = []

    /// - Parameter patterns: those of another node, which stay apart.
    package init(patterns: [[UInt8]] = []) {
        for pattern in patterns {
            pattern.withView { add(Stem(origin: hash($0, seed: 0), root: KeyPrefix.pattern(of: $0), pattern: pattern)) }
        }
    }

    package var patterns: [[UInt8]] {
        var distinct: [[UInt8]] = []
        for stem in stems where !distinct.contains(stem.pattern) { distinct.append(stem.pattern) }
        return distinct
    }

    /// Rules apply to a key's hash tag, so the pattern is that of the tag if the key has one.
    package mutating func add(_ key: ByteView, origin: UInt64) {
        let name: ByteView = KeySlot.tag(of: key)
        add(Stem(origin: origin, root: KeyPrefix.pattern(of: name), pattern: KeyPrefix.narrowPattern(of: name)))
    }

    mutating func absorb(_ other: KeyStems) { for stem in other.stems { add(stem) } }

    private mutating func add(_ new: Stem) {
        let isFull: Bool = stems.count == KeyStems.countMax
        let related: [Int] = stems.indices.filter { stems[$0].root == new.root }
        func shared(_ index: Int) -> [UInt8] { KeyPrefix.pattern(covering: stems[index].pattern, new.pattern, root: new.root) }
        if let index = related.first(where: { stems[$0].origin == new.origin })
            ?? (isFull ? related.max { shared($0).count < shared($1).count } : nil)
        {
            stems[index].pattern = shared(index)
        } else if !isFull {
            stems.append(new)
        }
    }
}
