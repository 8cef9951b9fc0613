import Base

/// How much of a document a copy has: everything that comes before one entry in the text. A value that is too large for one step
/// begins empty.
package struct JSONCopyCursor: Equatable {
    /// The location of the next entry. Empty while the copy has no root.
    private var path: Location = []

    /// Reads `encoded`: a UInt32 for each position.
    package init(_ bytes: ByteView) {
        path = (0..<bytes.count / 4).map { Int32(clamping: bytes.integer(at: 4 * $0, as: UInt32.self)) }
    }

    package var encoded: [UInt8] { path.flatMap { withUnsafeBytes(of: $0.littleEndian) { Array($0) } } }

    /// Appends the splice with the next part. Returns false, and appends nothing, if the copy is complete.
    ///
    /// - Parameter bytesMax: it is exceeded only by a single name or flat value.
    /// - Parameter admits: sees the size of the first member's name. If it returns false, the result is nil.
    package mutating func appendNext(of document: JSONDocument, bytesMax: Int, to output: ByteBuffer, admits: (Int) -> Bool)
        -> Bool?
    {
        defer { withExtendedLifetime(document) {} }
        if path.isEmpty {
            let root: JSONNode = document.root
            output.append(variable: 0)
            if root.isTree { Tag.appendHeader(root.layout, contentBytes: 0, to: output) } else { output.append(root.stored) }
            path = [root.isTree ? 0 : .max]
            return true
        }
        guard let node = nextContainer(in: document.root) else { return false }
        let start: Int = Int(path[path.count - 1])
        var splice: JSONSplice = JSONSplice(location: path.dropLast(), start: start, removed: 0, source: node, added: 0)
        if node.layout == .string {
            splice.added = min(bytesMax, node.count - start)
            // A splice ends between two characters.
            while start + splice.added < node.count && node.stringBytes(from: start + splice.added)[0] & 0xC0 == 0x80 {
                splice.added += 1
            }
        }
        var bytes: Int = 0
        for child in node.children(from: start) {
            bytes += (node.layout == .object ? child.name.encodedBytes : 0) + child.value.encodedBytes
            if splice.added > 0 && bytes > bytesMax { break }
            if splice.added == 0 && node.layout == .object && !admits(child.name.count) { return nil }
            splice.added += 1
            splice.isEmptied = bytes > bytesMax && child.value.isTree
        }
        splice.append(to: output)
        if splice.isEmptied { path.append(0) } else { path[path.count - 1] += Int32(splice.added) }
        return true
    }

    /// Leaves the values that are complete, and returns the one with the next entry. It accepts a path that the document doesn't have,
    /// because the cursor of a comparison doesn't follow changes.
    private mutating func nextContainer(in root: JSONNode) -> JSONNode? {
        var nodes: [JSONNode] = [root]
        for position in path.dropLast().map(Int.init) {
            guard let node = nodes.last, node.isContainer, position < node.count else { break }
            nodes.append(node.child(at: position).value)
        }
        path.removeLast(path.count - nodes.count)
        while let node = nodes.popLast() {
            if path[nodes.count] < node.count { return node }
            if nodes.isEmpty { break }
            path.removeLast()
            path[path.count - 1] += 1
        }
        return nil
    }

    /// Follows a change of the document. Returns the part of it that the copy needs.
    package mutating func follow(_ change: JSONSplice) -> JSONSplice? {
        let level: Int = change.location.count
        guard level < path.count, path.starts(with: change.location) else {
            return !change.location.starts(with: path) && change.location.lexicographicallyPrecedes(path) ? change : nil
        }
        let next: Int = Int(path[level])
        // The copy also has the entry that the cursor is inside of.
        let copied: Int = level == path.count - 1 ? next : next + 1
        if change.start >= copied { return nil }
        if change.start + change.removed <= next {
            path[level] = Int32(clamping: next + change.added - change.removed)
            return change
        }
        path = change.location + [Int32(change.start)]
        return JSONSplice(
            location: change.location, start: change.start, removed: copied - change.start, source: change.source, added: 0)
    }
}
