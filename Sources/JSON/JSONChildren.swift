import Base

/// An element of an array, or a member of an object.
package struct JSONChild {
    package let position: Int
    /// The name of a member, which is a string. For an element it is the same as `value`.
    package let name: JSONNode
    package let value: JSONNode
}

/// The elements or members of a container, in order. It is valid as long as the container's `JSONNode`.
package struct JSONChildren: Sequence, IteratorProtocol {
    private let tree: JSONPage?
    private let hasNames: Bool
    /// The rest of the flat value or of the current leaf.
    private var entries: ByteView
    private var position: Int

    init(_ entries: ByteView, _ layout: Layout, position: Int = 0) {
        tree = nil
        hasNames = layout == .object
        self.entries = entries
        self.position = position
    }

    init(_ tree: JSONPage, from position: Int = 0) {
        self.tree = tree
        hasNames = tree.layout == .object
        entries = .empty
        self.position = position
    }

    package mutating func next() -> JSONChild? {
        if entries.isEmpty {
            guard let tree, position < tree.count else { return nil }
            entries = tree.entries(from: position)
        }
        let name: JSONNode = JSONNode(in: entries, at: 0)
        let valueOffset: Int = hasNames ? name.storedBytes : 0
        let value: JSONNode = JSONNode(in: entries, at: valueOffset)
        entries = entries.dropFirst(valueOffset + value.storedBytes)
        position += 1
        return JSONChild(position: position - 1, name: name, value: value)
    }
}
