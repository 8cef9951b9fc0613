import Base

/// Makes values, and changed copies of strings, arrays and objects. The results live in the pool.
///
/// Whether a result is flat, and whether it has an index, follows from its content alone.
struct NodeEditor {
    let pool: PagePool
    let seed: UInt64

    private var trees: TreeEditor { TreeEditor(pool: pool) }

    // MARK: New values

    func boolean(_ value: Bool) -> JSONNode {
        node(bytes: Tag.headBytesMax) { Tag.write(value ? Tag.trueValue : Tag.falseValue, bits: 0, bytes: 0, to: $0) }
    }

    func number(_ value: JSONNumber) -> JSONNode { node(bytes: Tag.headBytesMax, value.encode) }

    func empty(_ layout: Layout) -> JSONNode { flat(layout, Pieces(.empty)) }

    func string(_ bytes: ByteView) -> JSONNode { appending(bytes, to: empty(.string)) }

    private func node(bytes: Int, _ fill: (UnsafeMutableRawPointer) -> Int) -> JSONNode {
        JSONNode(in: pool.bytes(atMost: bytes, fill), at: 0)
    }

    private func flat(_ layout: Layout, _ content: Pieces) -> JSONNode {
        node(bytes: Tag.headBytesMax + content.count) { target in
            let headerBytes: Int = Tag.writeHeader(layout, contentBytes: content.count, to: target)
            content.copy(to: target + headerBytes)
            return headerBytes + content.count
        }
    }

    /// The value with the entries of `tree`. Without an `index`, it gets a new one if it needs one.
    private func value(of tree: JSONPage, index: NameIndex?) -> JSONNode {
        if tree.encodedBytes <= Tag.flatBytesMax {
            return node(bytes: Tag.headBytesMax + tree.encodedBytes) { target in
                var end: Int = Tag.writeHeader(tree.layout, contentBytes: tree.encodedBytes, to: target)
                tree.forEachLeaf { leaf in
                    Pieces(leaf.payload).copy(to: target + end)
                    end += leaf.payload.count
                }
                return end
            }
        }
        let address: UInt64 = UInt64(UInt(bitPattern: tree.header))
        if tree.layout != .object || tree.count < NameIndex.membersMin {
            return node(bytes: 9) { Tag.write(Tag.tree, bits: address, bytes: 8, to: $0) }
        }
        let names: NameIndex = index ?? NameIndex.make(of: tree, seed: seed, trees)
        return node(bytes: 25) { target in
            target.storeBytes(of: UInt(bitPattern: names.root.header), toByteOffset: 9, as: UInt.self)
            target.storeBytes(of: names.seed, toByteOffset: 17, as: UInt64.self)
            return Tag.write(Tag.indexedTree, bits: address, bytes: 8, to: target) + 16
        }
    }

    // MARK: Changed copies

    /// Replaces entries of a string or an array.
    func replacing(_ ranks: Range<Int>, of container: JSONNode, by entries: ByteView) -> JSONNode {
        replacing(ranks, of: container, by: entries, index: nil)
    }

    /// - Parameter index: the index of the result, if `container` has one.
    private func replacing(_ ranks: Range<Int>, of container: JSONNode, by entries: ByteView, index: NameIndex?) -> JSONNode {
        if let tree = container.tree { return value(of: trees.replacing(ranks, of: tree, by: entries), index: index) }
        let layout: Layout = container.layout
        let content: Pieces = Pieces(container.flatContent, layout, replacing: ranks, by: entries)
        if content.count <= Tag.flatBytesMax && !layout.hasReferences(in: entries) { return flat(layout, content) }
        return value(of: trees.tree(layout, pool.joined(content)), index: nil)
    }

    /// Adds entries at the end. The names of an object must stay distinct.
    func appending(_ entries: ByteView, to container: JSONNode) -> JSONNode {
        let count: Int = container.count
        let index: NameIndex? = container.index?.adding(JSONChildren(entries, .object), from: count, trees)
        return replacing(count..<count, of: container, by: entries, index: index)
    }

    /// Gives an element or member another value.
    func replacing(_ child: JSONChild, of container: JSONNode, by value: JSONNode) -> JSONNode {
        let entry: ByteView = container.layout == .object ? pool.joined(Pieces(child.name.stored, value.stored)) : value.stored
        return replacing(child.position..<child.position + 1, of: container, by: entry, index: container.index)
    }

    /// Adds a member that the object does not have.
    func adding(_ name: JSONNode, _ value: JSONNode, to object: JSONNode) -> JSONNode {
        appending(pool.joined(Pieces(name.stored, value.stored)), to: object)
    }

    /// Removes an element or member. As in Redis, an object's last member takes the place of the removed one.
    func removing(at position: Int, from container: JSONNode) -> JSONNode {
        if container.layout == .array { return replacing(position..<position + 1, of: container, by: .empty) }
        let last: JSONChild = container.child(at: container.count - 1)
        var index: NameIndex? = container.index?.moving(container.child(at: position), to: nil, trees)
        if position == last.position { return replacing(position..<position + 1, of: container, by: .empty, index: index) }
        index = index?.moving(last, to: position, trees)
        let entry: ByteView = pool.joined(Pieces(last.name.stored, last.value.stored))
        guard let tree = container.tree else {
            let rest: ByteView = container.flatContent.slice(0, container.flatContent.count - entry.count)
            return flat(.object, Pieces(rest, .object, replacing: position..<position + 1, by: entry))
        }
        let shorter: JSONPage = trees.replacing(last.position..<last.position + 1, of: tree, by: .empty)
        return value(of: trees.replacing(position..<position + 1, of: shorter, by: entry), index: index)
    }
}
