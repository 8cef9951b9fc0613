import Base

/// One step from a document to another: it replaces some entries (bytes, elements or members) of a value. Both the parts of a copy and
/// later changes are splices, and the copy is a valid document after each. This is a stored format:
///
///     varints: the location's length + 1, its positions, `start`, `removed` | the encoding of a value with the new entries
///     varint 0 | the encoding of a new root
///
/// A string only grows at its end. In an object, a splice replaces the last members or exactly one.
package struct JSONSplice {
    let location: Location
    let start: Int
    var removed: Int
    /// The value at `location` in the new document. The new entries are its `added` ones from `start` on.
    let source: JSONNode
    var added: Int
    /// Whether the only new entry is sent without its content.
    var isEmptied: Bool = false

    /// About the size of the encoding, or of the work of applying it if that is more. It visits the new entries.
    package var weight: Int { contentBytes + (source.layout == .object ? 16 * removed : 0) }

    private var children: PrefixSequence<JSONChildren> { source.children(from: start).prefix(added) }

    private var contentBytes: Int {
        if source.layout == .string { return added }
        return children.reduce(0) { bytes, child in
            let valueBytes: Int = isEmptied ? Tag.headerBytes(child.value.layout, contentBytes: 0) : child.value.encodedBytes
            return bytes + (source.layout == .object ? child.name.encodedBytes : 0) + valueBytes
        }
    }

    package func append(to output: ByteBuffer) {
        output.append(variable: UInt64(location.count + 1))
        for position in location { output.append(variable: UInt64(position)) }
        output.append(variable: UInt64(start))
        output.append(variable: UInt64(removed))
        Tag.appendHeader(source.layout, contentBytes: contentBytes, to: output)
        var offset: Int = start
        while source.layout == .string && offset < start + added {
            let bytes: ByteView = source.stringBytes(from: offset)
            output.append(bytes.slice(0, min(bytes.count, start + added - offset)))
            offset += bytes.count
        }
        for child in children {
            if source.layout == .object { child.name.appendEncoding(to: output) }
            if isEmptied {
                Tag.appendHeader(child.value.layout, contentBytes: 0, to: output)
            } else {
                child.value.appendEncoding(to: output)
            }
        }
    }
}

extension JSONDocument {
    /// Applies an encoded `JSONSplice`. Any input gives a valid document or an error.
    package mutating func apply(splice bytes: ByteView, seed: UInt64) throws(JSONError) {
        let misplaced: JSONError = .invalid(.encoding, "a splice does not fit its document", offset: 0)
        var reader: ByteReader = ByteReader(bytes)
        func number(atMost limit: Int) throws(JSONError) -> Int {
            guard let number = reader.variable(), Int(clamping: number) <= limit else { throw misplaced }
            return Int(number)
        }
        func rest() throws(JSONError) -> JSONDocument {
            let loader: JSONLoader = JSONLoader(seed: seed)
            try loader.append(bytes.dropFirst(reader.offset))
            return try loader.finish()
        }
        let depth: Int = try number(atMost: JSONLimits.depthMax + 1)
        if depth == 0 {
            self = try rest()
            return
        }
        var (node, location): (JSONNode, Location) = (root, [])
        for _ in 1..<depth {
            let position: Int = try number(atMost: node.isContainer ? node.count - 1 : -1)
            location.append(Int32(position))
            node = node.child(at: position).value
        }
        let start: Int = try number(atMost: node.count)
        let ranks: Range<Int> = start..<start + (try number(atMost: node.count - start))
        let (added, context): (JSONDocument, JSONContext) = (try rest(), JSONContext(seed: seed))
        defer { withExtendedLifetime(added) {} }
        guard added.root.type == node.type, node.isContainer || node.type == .string && start == node.count else {
            throw misplaced
        }
        try context.admit(depth: location.count + added.root.depth)
        try edit([location], context) { node, _ throws(JSONError) in
            guard let result = context.editor.splicing(ranks, of: node, by: added.root) else { throw misplaced }
            return result
        }
    }
}

extension NodeEditor {
    /// Nil if an object would get a name twice, or `ranks` are neither its last members nor one that is replaced.
    fileprivate func splicing(_ ranks: Range<Int>, of node: JSONNode, by added: JSONNode) -> JSONNode? {
        if node.layout == .string { return added.withBytes { $0.isEmpty ? node : appending($0, to: node) } }
        let entries: ByteBuffer = ByteBuffer()
        for child in added.children {
            if node.layout == .object { entries.append(child.name.stored) }
            entries.append(child.value.stored)
        }
        if node.layout == .array { return replacing(ranks, of: node, by: entries.view) }
        if ranks.upperBound < node.count {
            guard ranks.count == 1, added.count == 1 else { return nil }
            let member: JSONChild = added.child(at: 0)
            // The last member takes the place of a removed one.
            guard let old = node.member(member.name) else {
                return removing(at: ranks.lowerBound, from: appending(entries.view, to: node))
            }
            return old.position == ranks.lowerBound ? replacing(old, of: node, by: member.value) : nil
        }
        let mark: Int = pool.mark
        var rest: JSONNode = node
        for position in ranks.reversed() {
            rest = JSONNode(onlyValueOf: pool.release(from: mark, keeping: removing(at: position, from: rest)))
        }
        if added.children.contains(where: { rest.member($0.name) != nil }) { return nil }
        return entries.isEmpty ? rest : appending(entries.view, to: rest)
    }
}

extension JSONNode {
    /// The bytes of a string from `offset` to the end of their page.
    func stringBytes(from offset: Int) -> ByteView { tree?.entries(from: offset) ?? flatContent.dropFirst(offset) }
}

extension Tag {
    static func appendHeader(_ layout: Layout, contentBytes: Int, to output: ByteBuffer) {
        let target: UnsafeMutableRawPointer = output.reserve(headBytesMax).baseAddress.unsafelyUnwrapped
        output.commit(writeHeader(layout, contentBytes: contentBytes, to: target))
    }
}
