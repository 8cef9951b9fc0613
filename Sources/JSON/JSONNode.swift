import Base

/// The type of a value. The raw values are the replies of JSON.TYPE.
package enum JSONType: String, Sendable {
    case null, boolean, integer, number, string, array, object
}

/// An unowned view of one value. Like a `ByteView`, it is valid only while its document exists and is not changed or moved.
package struct JSONNode {
    /// The address of the value's `Tag`.
    let start: UnsafeRawPointer

    @inline(__always)
    init(in entries: ByteView, at offset: Int) {
        check(isIndex(offset, below: entries.count), "a value lies inside its container")
        start = entries.start + offset
    }

    init(onlyValueOf leaf: JSONPage) { self.init(in: leaf.payload, at: 0) }

    // MARK: Representation

    @inline(__always) var tag: UInt8 { byte(0) }

    @inline(__always) private func byte(_ offset: Int) -> UInt8 { start.load(fromByteOffset: offset, as: UInt8.self) }

    /// The size of the value inside its page: that of its encoding, or of its reference.
    @inline(__always) var storedBytes: Int {
        let tag: UInt8 = tag
        if tag >= Tag.shortString { return Int(tag) - 127 }
        if tag >= Tag.smallInteger || tag <= Tag.trueValue { return 1 }
        if tag >= Tag.tree { return tag == Tag.tree ? 9 : 25 }
        if tag >= Tag.string { return byte(1) < 0x80 ? 2 + Int(byte(1)) : 3 + Int(byte(1) & 0x7F) + Int(byte(2)) << 7 }
        if tag >= Tag.decimal {
            var last: Int = 1
            while byte(last) >= 0x80 { last += 1 }
            return last + 1
        }
        return tag >= Tag.integer ? Int(tag - Tag.integer) + 2 : tag == Tag.single ? 5 : 9
    }

    var stored: ByteView { ByteView(start: start, count: storedBytes) }

    @inline(__always) var isTree: Bool { tag | 1 == Tag.indexedTree }

    var tree: JSONPage? { isTree ? page(at: 1) : nil }

    var index: NameIndex? {
        tag == Tag.indexedTree
            ? NameIndex(root: page(at: 9), seed: start.loadUnaligned(fromByteOffset: 17, as: UInt64.self)) : nil
    }

    private func page(at offset: Int) -> JSONPage {
        JSONPage(header: start.loadUnaligned(fromByteOffset: offset, as: UnsafeMutablePointer<JSONPage.Header>.self))
    }

    /// The layout of a string, array or object.
    var layout: Layout { tree?.layout ?? (tag == Tag.array ? .array : tag == Tag.object ? .object : .string) }

    /// The entries of a flat string, array or object; empty for other values.
    var flatContent: ByteView {
        if tag >= Tag.shortString { return stored.dropFirst(1) }
        return tag >= Tag.string && tag <= Tag.object ? stored.dropFirst(byte(1) < 0x80 ? 2 : 3) : .empty
    }

    /// The encoded size of the entries.
    var contentBytes: Int { tree?.encodedBytes ?? flatContent.count }

    // MARK: All values

    package var type: JSONType {
        let tag: UInt8 = tag
        if tag >= Tag.smallInteger { return tag >= Tag.shortString ? .string : .integer }
        if tag >= Tag.string { return layout == .array ? .array : layout == .object ? .object : .string }
        if tag <= Tag.trueValue { return tag == Tag.null ? .null : .boolean }
        return tag == Tag.unsigned || (tag >= Tag.integer && tag < Tag.decimal) ? .integer : .number
    }

    /// Whether this is an array or an object.
    package var isContainer: Bool { layout.holdsValues }

    /// The size of the stored encoding. It depends only on the content.
    package var encodedBytes: Int {
        guard let tree else { return storedBytes }
        return Tag.headerBytes(tree.layout, contentBytes: tree.encodedBytes) + tree.encodedBytes
    }

    /// The memory that the value takes, shared or not. It depends on the history, so it may differ between replicas.
    package var memoryBytes: Int { storedBytes + (tree?.memoryBytes ?? 0) + (index?.root.memoryBytes ?? 0) }

    /// The number of bytes of a string, elements of an array or members of an object; 0 for other values.
    package var count: Int { tree?.count ?? layout.count(in: flatContent) }

    package var boolean: Bool? { tag == Tag.trueValue ? true : tag == Tag.falseValue ? false : nil }

    package var number: JSONNumber? { JSONNumber(encoded: stored) }

    /// The number of arrays and objects inside each other. It visits all values.
    var depth: Int {
        if !isContainer { return 0 }
        var deepest: Int = 0
        for child in children { deepest = max(deepest, child.value.depth) }
        return deepest + 1
    }

    // MARK: Strings

    /// Calls `body` with the bytes of a string. A long string is copied for that.
    package func withBytes<Result, Failure>(_ body: (ByteView) throws(Failure) -> Result) throws(Failure) -> Result {
        guard let tree else { return try body(flatContent) }
        check(tree.layout == .string, "only a string has bytes")
        let copy: UnsafeMutableRawPointer = .allocate(byteCount: tree.count, alignment: 8)
        defer { copy.deallocate() }
        var end: Int = 0
        tree.forEachLeaf { leaf in
            Pieces(leaf.payload).copy(to: copy + end)
            end += leaf.count
        }
        return try body(ByteView(start: copy, count: end))
    }

    /// Whether a string has these bytes.
    func isString(_ bytes: ByteView) -> Bool { contentBytes == bytes.count && withBytes(bytes.equals) }

    // MARK: Arrays and objects

    /// The elements or members in order; none for other values.
    package var children: JSONChildren { children(from: 0) }

    /// `position` is at most `count`.
    func children(from position: Int) -> JSONChildren {
        if !isContainer { return JSONChildren(.empty, .array) }
        if let tree { return JSONChildren(tree, from: position) }
        return JSONChildren(flatContent.dropFirst(layout.skip(position, in: flatContent)), layout, position: position)
    }

    func child(at position: Int) -> JSONChild {
        var rest: JSONChildren = children(from: position)
        guard let child = rest.next() else { unreachable("a position lies inside its container") }
        return child
    }

    /// The member with this name; nil if there is none, or this is not an object.
    package func member(named name: ByteView) -> JSONChild? {
        if layout != .object { return nil }
        guard let index else {
            for member in children where member.name.isString(name) { return member }
            return nil
        }
        var found: JSONChild?
        _ = index.rank(ofHashIn: NameIndex.key(name, position: 0, seed: index.seed)) { position in
            let member: JSONChild = child(at: position)
            if member.name.isString(name) { found = member }
            return found != nil
        }
        return found
    }

    func member(_ name: JSONNode) -> JSONChild? { name.withBytes(member(named:)) }
}
