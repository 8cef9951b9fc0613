import Base

// The splices depend only on the content of the two documents. Shared pages only make it fast to find them: after a small change, the
// work grows with the logarithm of the size.

extension JSONDocument {
    /// Passes on the splices that turn this document into `new`, in order. Returns false as soon as `body` does, or if the root has to be
    /// replaced.
    ///
    /// - Parameter realigns: whether to follow members that change their position, and arrays that change their length in several places.
    package func forEachSplice(to new: JSONDocument, realigns: Bool, _ body: (JSONSplice) -> Bool) -> Bool {
        withExtendedLifetime((self, new)) {
            root.continues(as: new.root) && root.forEachSplice(to: new.root, at: [], realigns: realigns, body)
        }
    }
}

extension JSONNode {
    /// Whether splices inside this large value can turn it into `new`.
    fileprivate func continues(as new: JSONNode) -> Bool {
        guard let tree, let newTree = new.tree, layout == new.layout else { return false }
        return layout != .string || tree.equalEntries(from: 0, as: newTree, from: 0) == count
    }

    fileprivate func forEachSplice(to new: JSONNode, at location: Location, realigns: Bool, _ body: (JSONSplice) -> Bool) -> Bool
    {
        guard let tree, let newTree = new.tree else { unreachable("only trees are compared entry by entry") }
        func splice(at start: Int, removed: Int, added: Int) -> Bool {
            removed + added == 0
                || body(JSONSplice(location: location, start: start, removed: removed, source: new, added: added))
        }
        let (removed, added): (Int, Int) = (max(0, count - new.count), max(0, new.count - count))
        if layout == .string { return splice(at: count, removed: 0, added: added) }
        var (rank, newRank): (Int, Int) = (0, 0)
        // The old entries from here on have been removed.
        var end: Int = count
        var alignment: ArrayAlignment = ArrayAlignment(self, new)
        if layout == .object {
            end -= removed
            if !splice(at: end, removed: removed, added: 0) { return false }
        } else if !realigns {
            let start: Int = tree.equalEntries(from: 0, as: newTree, from: 0)
            if !splice(at: start, removed: removed, added: added) { return false }
            (rank, newRank) = (start + removed, start + added)
        }
        while true {
            let equal: Int = min(tree.equalEntries(from: rank, as: newTree, from: newRank), end - rank)
            (rank, newRank) = (rank + equal, newRank + equal)
            if rank == end || newRank == new.count { return splice(at: newRank, removed: end - rank, added: new.count - newRank) }
            if layout == .array && realigns {
                let lost: Int = removed > 0 ? alignment.extraElements(in: self, at: rank, against: new, at: newRank) : 0
                let gained: Int = added > 0 ? alignment.extraElements(in: new, at: newRank, against: self, at: rank) : 0
                if !splice(at: newRank, removed: lost, added: gained) { return false }
                (rank, newRank) = (rank + lost, newRank + gained)
                if lost + gained > 0 { continue }
            }
            let (before, after): (JSONChild, JSONChild) = (child(at: rank), new.child(at: newRank))
            let isRenamed: Bool = layout == .object && !before.name.isIdentical(to: after.name)
            // One of the last members has taken the place of a removed one. The object must not have its name twice for a moment.
            if isRenamed, let other = member(after.name), other.position > rank, other.position < end {
                guard realigns, splice(at: other.position, removed: end - other.position, added: 0) else { return false }
                end = other.position
            }
            if !isRenamed && before.value.continues(as: after.value) {
                let inner: Location = location + [Int32(newRank)]
                if !before.value.forEachSplice(to: after.value, at: inner, realigns: realigns, body) { return false }
            } else if !splice(at: newRank, removed: 1, added: 1) {
                return false
            }
            (rank, newRank) = (rank + 1, newRank + 1)
        }
    }

    /// Whether both have the same encoding.
    func isIdentical(to other: JSONNode) -> Bool {
        if stored.equals(other.stored) { return true }
        guard let tree, let otherTree = other.tree, layout == other.layout, count == other.count else { return false }
        return encodedBytes == other.encodedBytes && tree.equalEntries(from: 0, as: otherTree, from: 0) == count
    }
}

extension JSONPage {
    /// The number of identical entries in both trees from these ranks on. For strings it is exact only if it reaches an end.
    func equalEntries(from rank: Int, as other: JSONPage, from otherRank: Int) -> Int {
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
