import Base

// The stored encoding of a document is a byte string (`Tag`) that depends only on its content. Any part of it can be produced
// without the rest, so the position of an encoder is just an offset, and means the same on every replica.

extension JSONDocument {
    /// Appends a part of `0 ..< encodedBytes`. The work grows with the size of the part, and the logarithm of the document's.
    package func appendEncoding(_ range: Range<Int>, to output: ByteBuffer) {
        check(range.lowerBound >= 0 && range.upperBound <= encodedBytes, "a slice lies inside the encoding")
        var slice: EncodingSlice = EncodingSlice(skipped: range.lowerBound, wanted: range.count, output: output)
        slice.append(root)
    }

    /// A 128-bit hash of the encoding. It depends on the order of members, which clients can see.
    package func digest(seed: UInt64) -> UInt128 {
        let chunkBytes: Int = 64 << 10
        let chunk: ByteBuffer = ByteBuffer(capacity: min(encodedBytes, chunkBytes))
        var high: UInt64 = seed
        var low: UInt64 = ~seed
        for start in stride(from: 0, to: encodedBytes, by: chunkBytes) {
            chunk.removeAll()
            appendEncoding(start..<min(start + chunkBytes, encodedBytes), to: chunk)
            high = hash(chunk.view, seed: high)
            low = hash(chunk.view, seed: low)
        }
        return UInt128(high) << 64 | UInt128(low)
    }
}

extension JSONNode {
    func appendEncoding(to output: ByteBuffer) {
        var slice: EncodingSlice = EncodingSlice(skipped: 0, wanted: encodedBytes, output: output)
        slice.append(self)
    }
}

private struct EncodingSlice {
    /// The bytes still to pass before the slice begins, and those still to append.
    var skipped: Int
    var wanted: Int
    let output: ByteBuffer

    /// Whether the next `count` bytes lie outside the slice. If so, they are passed.
    private mutating func passes(_ count: Int) -> Bool {
        if skipped < count { return wanted == 0 }
        skipped -= count
        return true
    }

    private mutating func append(_ bytes: ByteView) {
        if passes(bytes.count) { return }
        let count: Int = min(wanted, bytes.count - skipped)
        output.append(bytes.slice(skipped, count))
        skipped = 0
        wanted -= count
    }

    mutating func append(_ node: JSONNode) {
        guard let tree = node.tree else { return append(node.stored) }
        withUnsafeTemporaryAllocation(byteCount: Tag.headBytesMax, alignment: 1) { header in
            let start: UnsafeMutableRawPointer = header.baseAddress.unsafelyUnwrapped
            append(ByteView(start: start, count: Tag.writeHeader(tree.layout, contentBytes: tree.encodedBytes, to: start)))
        }
        append(tree)
    }

    private mutating func append(_ page: JSONPage) {
        if passes(page.encodedBytes) { return }
        if !page.hasChildren { return append(page.payload) }
        if page.isLeaf {
            for child in JSONChildren(page.payload, .array) { append(child.value) }
        } else {
            for index in 0..<page.branchCount { append(page.branch(index).page) }
        }
    }
}
