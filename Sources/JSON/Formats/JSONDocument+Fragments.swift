import Base

// A document can be copied in *fragments*, such that the incomplete copy is always a valid document. The position between two fragments
// is an offset in the stored encoding.
//
// A fragment is the encoding of a value, with a depth. At depth 0 it becomes the root. Otherwise its bytes, elements or members are
// appended to the value that lies `depth - 1` last children below the root. A value that is too large for a fragment begins empty.

extension JSONDocument {
    /// The most content of a fragment, unless a name is longer. It is above that of a flat value, and part of the stored format.
    package static let fragmentBytes: Int = 4 << 10

    /// Appends the fragment that begins at `offset`, and returns its depth and its end. Nil if none can begin there.
    package func appendFragment(at offset: Int, to output: ByteBuffer) -> (depth: Int, end: Int)? {
        if offset == 0 {
            if encodedBytes > JSONDocument.fragmentBytes { return (0, root.appendEmptied(to: output)) }
            appendEncoding(0..<encodedBytes, to: output)
            return (0, encodedBytes)
        }
        var (node, inside, depth): (JSONNode, Int, Int) = (root, offset, 1)
        while let tree = node.tree {
            inside -= node.encodedBytes - node.contentBytes
            if inside < 0 || inside >= tree.encodedBytes { return nil }
            if tree.layout == .string { return (depth, appendString(of: tree, from: inside, at: offset, to: output)) }
            let (position, start): (Int, Int) = tree.entry(containing: inside)
            if start == inside { return (depth, appendEntries(of: node, from: position, at: offset, to: output)) }
            let child: JSONChild = node.child(at: position)
            inside -= start + (tree.layout == .object ? child.name.encodedBytes : 0)
            node = child.value
            depth += 1
        }
        return nil
    }

    /// Returns the end of the fragment, as does `appendEntries`.
    private func appendString(of tree: JSONPage, from start: Int, at offset: Int, to output: ByteBuffer) -> Int {
        var count: Int = min(JSONDocument.fragmentBytes, tree.count - start)
        // A fragment ends between two characters.
        while start + count < tree.count && tree.entries(from: start + count)[0] & 0xC0 == 0x80 { count -= 1 }
        Tag.appendHeader(.string, contentBytes: count, to: output)
        appendEncoding(offset..<offset + count, to: output)
        return offset + count
    }

    private func appendEntries(of node: JSONNode, from position: Int, at offset: Int, to output: ByteBuffer) -> Int {
        var count: Int = 0
        for child in node.children(from: position) {
            let nameBytes: Int = node.layout == .object ? child.name.encodedBytes : 0
            if count == 0 && child.value.encodedBytes > JSONDocument.fragmentBytes {
                let emptyBytes: Int = Tag.headerBytes(child.value.layout, contentBytes: 0)
                Tag.appendHeader(node.layout, contentBytes: nameBytes + emptyBytes, to: output)
                appendEncoding(offset..<offset + nameBytes, to: output)
                return offset + nameBytes + child.value.appendEmptied(to: output)
            }
            if count > 0 && count + nameBytes + child.value.encodedBytes > JSONDocument.fragmentBytes { break }
            count += nameBytes + child.value.encodedBytes
        }
        Tag.appendHeader(node.layout, contentBytes: count, to: output)
        appendEncoding(offset..<offset + count, to: output)
        return offset + count
    }

    /// Adds the next fragment to an incomplete copy. Any input gives a valid document or an error.
    package mutating func add(fragment bytes: ByteView, depth: Int, seed: UInt64) throws(JSONError) {
        let loader: JSONLoader = JSONLoader(seed: seed)
        try loader.append(bytes)
        let fragment: JSONDocument = try loader.finish()
        defer { withExtendedLifetime(fragment) {} }
        if depth == 0 {
            self = fragment
            return
        }
        let misplaced: JSONError = .invalid(.encoding, "a fragment does not continue its document", offset: 0)
        var (node, location): (JSONNode, Location) = (root, [])
        while location.count + 1 < depth {
            guard node.isContainer, node.contentBytes > 0 else { throw misplaced }
            location.append(Int32(node.count - 1))
            node = node.child(at: node.count - 1).value
        }
        let added: JSONNode = fragment.root
        guard added.type == node.type, added.contentBytes > 0 else { throw misplaced }
        let (context, entries): (JSONContext, ByteBuffer) = (JSONContext(seed: seed), ByteBuffer())
        try context.admit(depth: location.count + added.depth)
        if added.type == .string { added.withBytes { entries.append($0) } }
        for child in added.children {
            if added.type == .object {
                if node.member(child.name) != nil { throw misplaced }
                entries.append(child.name.stored)
            }
            entries.append(child.value.stored)
        }
        try edit([location], context) { node, _ in context.editor.appending(entries.view, to: node) }
    }
}

extension JSONNode {
    /// Appends the encoding of an empty value of this type, and returns the size of this value's header.
    fileprivate func appendEmptied(to output: ByteBuffer) -> Int {
        Tag.appendHeader(layout, contentBytes: 0, to: output)
        return encodedBytes - contentBytes
    }
}

extension Tag {
    fileprivate static func appendHeader(_ layout: Layout, contentBytes: Int, to output: ByteBuffer) {
        let target: UnsafeMutableRawPointer = output.reserve(headBytesMax).baseAddress.unsafelyUnwrapped
        output.commit(writeHeader(layout, contentBytes: contentBytes, to: target))
    }
}

extension JSONPage {
    /// The rank of the element or member whose encoding contains an offset below `encodedBytes`, and the offset at which it begins.
    fileprivate func entry(containing offset: Int) -> (rank: Int, start: Int) {
        var (page, rank, start): (JSONPage, Int, Int) = (self, 0, 0)
        while !page.isLeaf {
            var index: Int = 0
            while case let child = page.branch(index).page, start + child.encodedBytes <= offset {
                start += child.encodedBytes
                rank += child.count
                index += 1
            }
            page = page.branch(index).page
        }
        for child in JSONChildren(page.payload, layout) {
            let end: Int = start + (layout == .object ? child.name.encodedBytes : 0) + child.value.encodedBytes
            if end > offset { return (rank + child.position, start) }
            start = end
        }
        unreachable("an offset lies inside its tree")
    }
}
