import Base

// The splices depend only on the content of the two documents. Shared pages only make it fast to find them: after a small change, the
// work grows with the logarithm of the size.

extension JSONDocument {
    /// Passes on the splices that turn this document into `new`, in order. Returns false as soon as `body` does, or if the root has to be
    /// replaced.
    package func forEachSplice(to new: JSONDocument, _ body: (JSONSplice) -> Bool) -> Bool {
        withExtendedLifetime((self, new)) { root.continues(as: new.root) && root.forEachSplice(to: new.root, at: [], body) }
    }
}

extension JSONNode {
    /// Whether splices inside this large value can turn it into `new`.
    fileprivate func continues(as new: JSONNode) -> Bool {
        guard let tree, let newTree = new.tree, layout == new.layout else { return false }
        return layout != .string || tree.equalEntries(from: 0, as: newTree, from: 0) == count
    }

    fileprivate func forEachSplice(to new: JSONNode, at location: Location, _ body: (JSONSplice) -> Bool) -> Bool {
        guard let tree, let newTree = new.tree else { unreachable("only trees are compared entry by entry") }
        func splice(at start: Int, removed: Int, added: Int) -> Bool {
            removed + added == 0
                || body(JSONSplice(location: location, start: start, removed: removed, source: new, added: added))
        }
        let (removed, added): (Int, Int) = (max(0, count - new.count), max(0, new.count - count))
        if layout == .string { return splice(at: count, removed: 0, added: added) }
        var (rank, newRank): (Int, Int) = (0, 0)
        if layout == .array {
            // Commands insert and remove elements in one place.
            let start: Int = tree.equalEntries(from: 0, as: newTree, from: 0)
            if !splice(at: start, removed: removed, added: added) { return false }
            (rank, newRank) = (start + removed, start + added)
        } else if !splice(at: count - removed, removed: removed, added: 0) {
            return false
        }
        while true {
            let equal: Int = tree.equalEntries(from: rank, as: newTree, from: newRank)
            (rank, newRank) = (rank + equal, newRank + equal)
            if rank == count || newRank == new.count { return layout == .array || splice(at: count, removed: 0, added: added) }
            let (before, after): (JSONChild, JSONChild) = (child(at: rank), new.child(at: newRank))
            let isRenamed: Bool = layout == .object && !before.name.isIdentical(to: after.name)
            // The object would have this name twice for a moment.
            if isRenamed, let other = member(after.name), other.position > rank, other.position < new.count { return false }
            if !isRenamed && before.value.continues(as: after.value) {
                if !before.value.forEachSplice(to: after.value, at: location + [Int32(newRank)], body) { return false }
            } else if !splice(at: newRank, removed: 1, added: 1) {
                return false
            }
            (rank, newRank) = (rank + 1, newRank + 1)
        }
    }

    /// Whether both have the same encoding.
    fileprivate func isIdentical(to other: JSONNode) -> Bool {
        if stored.equals(other.stored) { return true }
        guard let tree, let otherTree = other.tree, layout == other.layout, count == other.count else { return false }
        return encodedBytes == other.encodedBytes && tree.equalEntries(from: 0, as: otherTree, from: 0) == count
    }
}

extension JSONPage {
    /// The number of identical entries in both trees from these ranks on. For strings it is exact only if it reaches an end.
    fileprivate func equalEntries(from rank: Int, as other: JSONPage, from otherRank: Int) -> Int {
        var equal: Int = 0
        while equal < min(count - rank, other.count - otherRank) {
            let theirs: [JSONPage] = other.pages(beginningAt: otherRank + equal)
            if let shared = pages(beginningAt: rank + equal).first(where: { page in theirs.contains { $0.header == page.header } }
            ) {
                equal += shared.count
                continue
            }
            let (first, second): (ByteView, ByteView) = (entries(from: rank + equal), other.entries(from: otherRank + equal))
            if layout == .string {
                let bytes: Int = min(first.count, second.count)
                if !first.slice(0, bytes).equals(second.slice(0, bytes)) { break }
                equal += bytes
                continue
            }
            for (mine, theirs) in zip(JSONChildren(first, layout), JSONChildren(second, layout)) {
                guard layout == .array || mine.name.isIdentical(to: theirs.name), mine.value.isIdentical(to: theirs.value) else {
                    return equal
                }
                equal += 1
            }
        }
        return equal
    }

    /// The pages whose first entry has this rank, the largest first.
    private func pages(beginningAt rank: Int) -> [JSONPage] {
        var (page, rest, found): (JSONPage, Int, [JSONPage]) = (self, rank, [])
        while true {
            if rest == 0 { found.append(page) }
            if page.isLeaf { return found }
            var index: Int = 0
            while rest >= Int(page.branch(index).count) {
                rest -= Int(page.branch(index).count)
                index += 1
            }
            page = page.branch(index).page
        }
    }
}
