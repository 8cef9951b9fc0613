import Base
import Structures

// In a state file:
//
//     packed     count, bytes of the packed form, elements
//     chunked    level of the root; then the tree in preorder: a node as its number of children (byte), a chunk as a packed list
//
// The shape of the tree is preserved because it determines which chunks merge later, and DUMP and OBJECT ENCODING expose that.
extension ListValue: ValueCoding {
    var contentBytes: Int {
        var bytes: Int = 0
        forEach { element in
            bytes += element.estimatedBytes
            return true
        }
        return bytes
    }

    var stateForm: UInt8 { isPacked ? StateForm.packed : StateForm.table }
    static var lastStateForm: UInt8 { StateForm.table }
    static func clusterVersion(ofForm form: UInt8) -> ClusterVersion { .first }

    func encode(with encoder: inout ValueEncoder, into output: ByteBuffer, limit: Int) -> Bool {
        if !exchange(&encoder.hasBegun, with: true) {
            if encoder.isTable {
                output.append(byte: page.level)
            } else {
                encoder.begin(PackedList(page: page), output)
                encoder.chunkLeft = count
            }
        }
        while encoder.rank < count {
            if output.count >= limit { return false }
            if encoder.chunkLeft == 0 { beginChunk(&encoder, output) }
            forEach(from: encoder.rank, limit: encoder.chunkLeft) { element in
                guard let part = encoder.element(element, output) else { return false }
                encoder.digest.append(part)
                encoder.rank += 1
                encoder.chunkLeft -= 1
                return output.count < limit
            }
        }
        return true
    }

    /// Writes the nodes that begin with the next chunk, and the chunk's header.
    private func beginChunk(_ encoder: inout ValueEncoder, _ output: ByteBuffer) {
        let (path, inside) = CountedTree(root: page).path(to: encoder.rank)
        check(inside == 0, "advancing by a whole chunk lands on a chunk's first element")
        var level = path.depth
        while level > 0, path[level - 1].index == 0 { level -= 1 }
        // These are the nodes below the last one whose path step is not its first child. The first chunk includes the root.
        for begun in level..<path.depth { output.append(byte: UInt8(path[begun].node.count)) }
        encoder.begin(PackedList(page: path.leaf), output)
        encoder.chunkLeft = path.leaf.count
    }

    static func builder(form: UInt8, seed: UInt64, buildsState: Bool) -> CollectionBuilder {
        ListBuilder(seed: seed, isChunked: form == StateForm.table, buildsState: buildsState)
    }

    func rdbType(for encoder: RDBEncoder) -> RDBType { encoder.isWhole ? .listQuicklist2 : .list }

    func appendRDB(from cursor: inout RDBCursor, with encoder: RDBEncoder) -> Bool {
        if cursor.type == .list {
            if !cursor.hasBegun { encoder.writer.length(count) }
            forEach(from: cursor.rank) { encoder.append($0, at: &cursor) }
            return cursor.rank == count
        }
        var chunks = 0
        forEachChunk { _ in chunks += 1 }
        encoder.writer.length(chunks)
        forEachChunk { chunk in
            encoder.writer.length(2)
            encoder.writer.listpack(chunk)
        }
        return true
    }

    static func read(_ type: RDBType, from decoder: RDBDecoder) throws(RDBError) -> CollectionValue { try decoder.list(type) }

    var supportsJournal: Bool { !isPacked }
    func edit(ofMember member: ByteView, seed: UInt64) -> ValueEdit? { nil }

    func slice(with slicer: inout ValueSlicer) {
        slicer.sendInOrder(count: count) { start, send in forEach(from: start) { $0.withBytes { send(ValueEdit(.push, $0)) } } }
    }

    static func empty(form: UInt8, _ execution: Execution) -> CollectionValue {
        let list: ListValue = ListValue()
        if form & StateForm.table != 0 { list.prepare(forElements: 1, bytes: PackedList.bytesMax, limits: execution.limits) }
        return list
    }

    func apply(_ edit: ValueEdit, with editor: ValueEditor) throws(ValueEditor.Failure) {
        let (index, length): (Int, Int) = (Int(clamping: edit.numbers[0]), Int(clamping: edit.numbers[1]))
        let limits: CollectionLimits = editor.execution.limits
        switch edit.kind {
        case .push: push(PackedElement(edit.first), .tail, limits: limits)
        case .insert where index <= count: insert(PackedElement(edit.first), at: index, limits: limits)
        case .replace where index < count: self.set(index, to: PackedElement(edit.first), limits: limits)
        case .cut where length <= count - index: remove(from: index, count: length, limits: limits)
        default: throw .malformed
        }
    }
}

/// Loads a packed or chunked list. A chunked list gets the same tree shape as the encoded one.
class ListBuilder: BuilderState, CollectionBuilder {
    private let isChunked: Bool
    private(set) final var packed: PackedBuilder?
    /// For a chunked list: the path from the root to the current chunk, with the number of children each node still expects.
    final var nodes: [(node: CountedNode, left: Int)] = []
    private(set) final var height = 0
    final var root: Page?
    private var bytes = 0

    init(seed: UInt64, isChunked: Bool, buildsState: Bool) {
        self.isChunked = isChunked
        super.init(seed: seed, buildsState: buildsState)
    }

    deinit {
        packed?.list.page.release()
        for (node, _) in nodes { node.page.release() }
        root?.release()
    }

    func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        guard packed != nil else { return try begin(&reader) }
        let element = try reader.element()
        try packed?.append(element)
        digest.append(element.withBytes { Digest($0, seed: seed) })
        guard let done = packed, done.left == 0 else { return false }
        if !isChunked { return true }
        bytes += done.list.byteCount
        packed = nil
        close(done.list.page)
        return root != nil
    }

    private func begin(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        if isChunked && height == 0 {
            height = Int(try reader.byte())
            if height == 0 || height > TreePath.depthMax { throw .bad("a list's tree height is out of range") }
            return false
        }
        if isChunked && nodes.count < height {
            let children = Int(try reader.byte())
            if children == 0 || children > CountedNode.childrenMax {
                throw .bad("a list node has an invalid number of children")
            }
            nodes.append((CountedNode(level: UInt8(height - nodes.count), capacity: children), children))
            return false
        }
        packed = try PackedBuilder(&reader)
        if packed?.left == 0 { throw .bad("a list is empty") }
        return false
    }

    /// Adds a completed page to its parent, and continues upwards while that completes the parent.
    private func close(_ page: Page) {
        var page = page
        while var (node, left) = nodes.popLast() {
            node = add(page, to: node)
            left -= 1
            if left > 0 { return nodes.append((node, left)) }
            page = node.page
        }
        root = page
    }

    /// Appends a page to a node's children.
    final func add(_ page: Page, to node: CountedNode) -> CountedNode {
        if buildsState { return node.inserting(page, key: 0, count: CountedTree.total(page), at: node.count) }
        page.release()
        return node
    }

    func finish() -> CollectionValue {
        if isChunked, let root {
            self.root = nil
            return ListValue(chunked: root, bytes: bytes)
        }
        guard let packed, packed.left == 0 else {
            unreachable("a list is finished when it is complete")
        }
        self.packed = nil
        return ListValue(page: packed.list.page)
    }
}

extension RDBDecoder {
    fileprivate func list(_ type: RDBType) throws(RDBError) -> ListValue {
        let list = ListValue()
        switch type {
        case .listZiplist:
            var packed = try ZiplistReader(try reader.string())
            append(&packed, to: list)
        case .listQuicklist, .listQuicklist2:
            let nodes = try reader.count()
            for index in 0..<nodes {
                // A list that was stored in several nodes stays chunked, however small it is.
                if index > 0 && list.count > 0 { list.prepare(forElements: 0, bytes: Int(Int32.max), limits: limits) }
                try node(type, list)
            }
        default:
            let count = try reader.count()
            for _ in 0..<count { append(PackedElement(try reader.string()), to: list) }
        }
        return list
    }

    /// Reads one quicklist node: packed elements or, in the newer format, possibly a single unpacked element.
    private func node(_ type: RDBType, _ list: ListValue) throws(RDBError) {
        if type == .listQuicklist {
            var packed = try ZiplistReader(try reader.string())
            return append(&packed, to: list)
        }
        switch try reader.number() {
        case 1: append(PackedElement(try reader.string()), to: list)
        case 2:
            var packed = try ListpackReader(try reader.string())
            append(&packed, to: list)
        default: throw .invalidPacking
        }
    }

    private func append<Reader: PackedReader>(_ packed: inout Reader, to list: ListValue) {
        while packed.remaining > 0 { append(packed.next(), to: list) }
    }

    private func append(_ element: PackedElement, to list: ListValue) {
        list.prepare(forElements: 1, bytes: PackedEntry.totalBytes(element), limits: limits)
        list.push(element, .tail, limits: limits)
    }
}
