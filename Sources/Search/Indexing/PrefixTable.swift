import Base

/// Finds the indexes that cover a key, so that a write's cost does not grow with the number of the others.
struct PrefixTable {
    private struct Item {
        let prefix: [UInt8]
        let owner: Int
        /// The last earlier item whose prefix begins this one's.
        var parent: Int?
    }

    /// Ordered by prefix.
    private var items: [Item]

    /// - Parameter prefixes: those of each owner.
    init(_ prefixes: [[[UInt8]]] = []) {
        func shortest(_ own: [[UInt8]]) -> [[UInt8]] {
            own.ordered { $0.lexicographicallyPrecedes($1) }.reduce(into: []) { kept, prefix in
                if kept.last.map(prefix.starts) != true { kept.append(prefix) }
            }
        }
        items = prefixes.enumerated().flatMap { owner, own in shortest(own).map { Item(prefix: $0, owner: owner) } }
            .ordered { $0.prefix.lexicographicallyPrecedes($1.prefix) }
        for position in items.indices.dropFirst() {
            var parent: Int? = position - 1
            while let earlier = parent, !items[position].prefix.starts(with: items[earlier].prefix) {
                parent = items[earlier].parent
            }
            items[position].parent = parent
        }
    }

    @inline(__always) func forEachOwner(of key: ByteView, _ body: (Int) -> Void) {
        let end: Int = partitionPoint(items.count) { position in items[position].prefix.withView { $0.compare(key) > 0 } }
        var next: Int? = end == 0 ? nil : end - 1
        while let position = next {
            if items[position].prefix.withView({ $0.count <= key.count && key.slice(0, $0.count).equals($0) }) {
                body(items[position].owner)
            }
            next = items[position].parent
        }
    }
}
