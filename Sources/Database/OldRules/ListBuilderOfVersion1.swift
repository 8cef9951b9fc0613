import Base
import Structures

/// Loads a chunked list from state format version 1.
///
/// The version 1 encoder omitted some tree nodes. It wrote the nodes above a chunk only if the path to the chunk took the first
/// child at every level. But a list whose first element was larger than a chunk began with an empty chunk. So some or all of the
/// top nodes on the path to the first element are missing, and the file does not show where the list ends. All elements are
/// present, as are the nodes of later branches.
///
/// The builder therefore tries each interpretation and keeps the one that parses: a chunk declares its size in bytes, and what
/// may follow a list is known. If several fit, it looks further ahead. The digest of the whole state is the final check.
final class ListBuilderOfVersion1: ListBuilder {
    private unowned let loader: StateLoader
    /// Whether the path to the next chunk is known, either from the file or from `treePath(from:)`.
    private var isChosen = false

    /// The child count of a node that the file omits.
    private static let unknown = Int.max
    /// The maximum lookahead, in chunks and keys after the list, before the first interpretation that fits is chosen.
    private static let aheadMax = 16
    /// The maximum number of chunks examined for one decision, which bounds the time for any input.
    private static let probesMax = 500
    private var probeCount = 0
    /// The maximum chunk size, except for a chunk with a single element.
    private static let chunkBytesMax = 1 << 16
    /// If this many elements have exactly the declared size, they are certainly a chunk and not the header of a key.
    private static let certainCount: UInt64 = 128

    init(_ loader: StateLoader, seed: UInt64, buildsState: Bool) {
        self.loader = loader
        super.init(seed: seed, isChunked: true, buildsState: buildsState)
    }

    override func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        if height > 0 && packed == nil && !isChosen {
            let depth = try treePath(from: reader)
            isChosen = true
            if !nodes.isEmpty { return end(downTo: depth) }
            for level in 0..<depth {
                nodes.append((CountedNode(level: UInt8(height - level), capacity: 4), ListBuilderOfVersion1.unknown))
            }
            return false
        }
        let wasInChunk = packed != nil
        let isDone = try super.step(&reader)
        if wasInChunk && packed == nil { isChosen = (nodes.last?.left ?? 0) <= CountedNode.childrenMax }
        return isDone
    }

    /// Closes the open nodes below the first `depth`. Returns true if that completes the list.
    private func end(downTo depth: Int) -> Bool {
        while nodes.count > depth, let (ended, _) = nodes.popLast() {
            guard let (node, left) = nodes.popLast() else {
                root = ended.page
                return true
            }
            check(node.count == 0, "the path to the first element takes the first child at every level")
            nodes.append((add(ended.page, to: node), left))
        }
        return false
    }

    // MARK: choosing

    /// Decides how many nodes of the current path stay open for the next chunk. At the start: how many top nodes the file omits.
    private func treePath(from reader: StateReader) throws(StateReadError) -> Int {
        let isBeginning = nodes.isEmpty
        let open = [Int](repeating: ListBuilderOfVersion1.unknown, count: isBeginning ? height : nodes.count)
        // Try the likeliest first: no omitted nodes at the start, and later the nearest open node.
        var treePaths = isBeginning ? Array(0...open.count) : Array((0...open.count).reversed())
        if !isBeginning && nodes[nodes.count - 1].node.count >= CountedNode.childrenMax { treePaths.removeFirst() }
        var ahead = 1
        probeCount = 0
        while true {
            var fitting: [Int] = []
            var missing: Int?
            for depth in treePaths {
                do throws(StateReadError) {
                    let isEnd = depth == 0 && !isBeginning
                    if isEnd {
                        try loader.checkEnd(of: digest, reader, ahead: ahead)
                    } else {
                        try probe(reader, open, depth, ahead: ahead)
                    }
                    fitting.append(depth)
                } catch {
                    guard case .needsInput(let bytes) = error, !loader.isInputComplete else { continue }
                    missing = min(missing ?? bytes, bytes)
                    fitting.append(depth)
                }
            }
            guard let first = fitting.first else { throw .bad("expected a list chunk or a list node") }
            if fitting.count == 1 { return first }
            if let missing { throw .needsInput(missing) }
            if ahead == ListBuilderOfVersion1.aheadMax { return first }
            treePaths = fitting
            ahead *= 2
        }
    }

    /// Throws unless the input can continue with `ahead` chunks, or with the list's end and further keys. The first chunk is
    /// below the first `depth` open nodes; `open` holds the remaining child count of each.
    private func probe(_ reader: StateReader, _ open: [Int], _ depth: Int, ahead: Int) throws(StateReadError) {
        probeCount += 1
        if probeCount > ListBuilderOfVersion1.probesMax { return }
        var reader = reader
        var open = Array(open.prefix(depth))
        while open.count < height {
            let children = Int(try reader.byte())
            if children == 0 || children > CountedNode.childrenMax {
                throw .bad("a list node has an invalid number of children")
            }
            open.append(children)
        }
        if try skipChunk(&reader) || ahead == 1 { return }
        while let left = open.popLast() {
            if left == ListBuilderOfVersion1.unknown || left > 1 {
                open.append(left == ListBuilderOfVersion1.unknown ? left : left - 1)
                break
            }
        }
        var missing: StateReadError?
        let isKnown = (open.last ?? 0) <= CountedNode.childrenMax
        for depth in (isKnown ? open.count...open.count : 0...open.count).reversed() {
            do throws(StateReadError) {
                if depth == 0 {
                    try loader.checkEnd(of: nil, reader, ahead: ahead - 1)
                } else {
                    try probe(reader, open, depth, ahead: ahead - 1)
                }
                return
            } catch {
                if case .needsInput = error { missing = error }
            }
        }
        throw missing ?? .bad("expected a list chunk or a list node")
    }

    /// Skips a chunk and verifies its declared size. Returns true if it is certainly a chunk, possibly before reading all of it.
    private func skipChunk(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        let count = try reader.shortestNumber()
        let bytes = try reader.shortestNumber()
        if count == 0 || bytes > UInt64(Int32.max) || count > bytes / 2 { throw .bad("a chunk's size does not match its header") }
        if count > 1 && bytes > UInt64(ListBuilderOfVersion1.chunkBytesMax) {
            throw .bad("a chunk exceeds the maximum size")
        }
        var left = Int(bytes)
        for _ in 0..<count {
            var head = reader
            let length = try head.shortestNumber()
            if length & 1 == 0 {
                let body = PackedEntry.bodyBytes(ofCount: Int(min(length >> 1, bytes)))
                left -= body + PackedEntry.backBytes(body)
                // The size exceeds any child count, so this can't be a node.
                if count == 1 && left == 0 && bytes > UInt64(CountedNode.childrenMax) { return true }
                if left < 0 { throw .bad("a chunk's size does not match its header") }
            }
            let element = try reader.element()
            if length & 1 == 1 {
                if length == 1 && StateFormat.zigzag(element.integer) < 1 << 62 {
                    throw .bad("an integer is not in its shortest encoding")
                }
                left -= PackedEntry.totalBytes(element)
            } else if PackedElement.canonicalInteger(element.bytes) != nil {
                throw .bad("an integer is encoded as a string")
            }
        }
        if left != 0 { throw .bad("a chunk's size does not match its header") }
        return count >= ListBuilderOfVersion1.certainCount
    }
}
