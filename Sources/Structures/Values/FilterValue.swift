import Base

/// A Bloom filter with the hashes and the bit order of RedisBloom. The bytes of its layers follow each other in `FilterBits`, whose
/// root is `page`.
package final class FilterValue: ValueObject, CollectionValue {
    /// An item's two hashes. Its bits in a layer are `first + i * step`, modulo the layer's size.
    package struct Item {
        fileprivate let first: UInt64
        fileprivate let step: UInt64

        package init(_ bytes: ByteView) {
            first = murmurHash(bytes, seed: 0xC6A4_A793_5BD1_E995)
            step = murmurHash(bytes, seed: first)
        }

        fileprivate func bit(_ number: Int, in layer: FilterHeader.Layer) -> Int {
            Int((first &+ UInt64(number) &* step) % UInt64(8 * layer.byteCount))
        }
    }

    /// A filter counts as one element for this many bytes.
    private static let elementBytes: Int = 256

    /// It has no layers only while the filter is loaded.
    package private(set) var header: FilterHeader = FilterHeader(layers: [], expansion: 0, scales: false)
    package private(set) var byteCount: Int = 0

    private var bits: FilterBits {
        get { FilterBits(root: page) }
        set { page = newValue.root }
    }

    /// A value to load a filter into.
    package init() { super.init(.filter, page: .none) }

    /// A filter whose bits are all 0.
    package convenience init(_ header: FilterHeader) {
        self.init()
        replaceHeader(with: header)
    }

    // MARK: items

    package func contains(_ item: Item) -> Bool {
        var start: Int = byteCount
        // The last layer has the most items.
        for layer in header.layers.reversed() {
            start -= layer.byteCount
            let isInLayer: Bool = (0..<layer.hashCount).allSatisfy { number in
                let bit: Int = item.bit(number, in: layer)
                return bits.run(at: start + bit >> 3)[0] & 1 << UInt8(bit & 7) != 0
            }
            if isInLayer { return true }
        }
        return false
    }

    /// Adds an item to the last layer, which must have room.
    package func insert(_ item: Item) {
        guard let layer = header.layers.last, layer.room > 0 else { unreachable("an item is added to a layer with room") }
        for number in 0..<layer.hashCount {
            let bit: Int = item.bit(number, in: layer)
            let offset: Int = byteCount - layer.byteCount + bit >> 3
            let old: UInt8 = bits.run(at: offset)[0]
            let new: UInt8 = old | 1 << UInt8(bit & 7)
            if new != old { withUnsafeBytes(of: new) { write(ByteView($0), at: offset) } }
        }
        setItemCountOfLastLayer(layer.itemCount + 1)
    }

    package func setItemCountOfLastLayer(_ count: Int) {
        header.layers[header.layers.count - 1].itemCount = count
        journal?.counted(filterItems: count)
    }

    package func append(_ layer: FilterHeader.Layer) {
        var longer: FilterHeader = header
        longer.layers.append(layer)
        replaceHeader(with: longer)
    }

    // MARK: bytes

    /// Keeps the bytes, and appends zeros if the header is for more.
    package func replaceHeader(with header: FilterHeader) {
        self.header = header
        byteCount = header.byteCount
        bits.grow(to: byteCount)
        if let journal { header.encoded.withView { journal.replaced(filterHeader: $0) } }
    }

    /// Appends to a value that has no header yet, so that a damaged size allocates nothing.
    package func load(_ bytes: ByteView) {
        check(header.layers.isEmpty, "a filter's bytes are loaded before its header")
        bits.grow(to: byteCount + bytes.count)
        bits.write(bytes, at: byteCount)
        byteCount += bytes.count
    }

    package func write(_ bytes: ByteView, at offset: Int) {
        bits.write(bytes, at: offset)
        journal?.wrote(filterBytes: bytes, at: offset)
    }

    /// Appends up to `count` bytes from `offset` on, and returns them.
    @discardableResult
    package func appendBytes(at offset: Int, count: Int = Digest.chunkBytes, to output: ByteBuffer) -> ByteView {
        let start: Int = output.count
        bits.append(offset..<offset + min(count, byteCount - offset), to: output)
        return output.view.dropFirst(start)
    }

    // MARK: as a collection

    package static var type: ValueType { .filter }
    package var count: Int { (byteCount + FilterValue.elementBytes - 1) / FilterValue.elementBytes }
    package var staysEmpty: Bool { false }
    package var elementsToFree: Int { count }
    package var isBarePage: Bool { false }
    package var memoryBytes: Int { FilterValue.memoryBytes(for: byteCount, layers: header.layers.count) }
    /// As for every module type in Redis.
    package var encodingName: StaticString { "raw" }

    /// It depends only on the content.
    package static func memoryBytes(for byteCount: Int, layers: Int) -> Int {
        2 * ValueObject.objectBytes + layers * MemoryLayout<FilterHeader.Layer>.stride + FilterBits.memoryBytes(for: byteCount)
    }

    package func digest(seed: UInt64) -> Digest {
        let chunk: ByteBuffer = ByteBuffer()
        var digest: Digest = header.encoded.withView { Digest($0, seed: seed) }
        for offset in stride(from: 0, to: byteCount, by: Digest.chunkBytes) {
            digest.append(Digest(appendBytes(at: offset, to: chunk), seed: seed))
            chunk.truncate(to: 0)
        }
        return digest
    }

    package func copy() -> CollectionValue {
        let copy: FilterValue = FilterValue()
        if !page.isNone { page.retain() }
        copy.page = page
        copy.header = header
        copy.byteCount = byteCount
        return copy
    }

    package func sharesContent(with other: ValueObject) -> Bool {
        page.isSame(other.page) && (other as? FilterValue)?.header == header
    }

    package func movePages(by mover: any BlockMover, ranks: Range<Int>) {
        let ranks: Range<Int> = ranks.clamped(to: 0..<count)
        page = page.moved(
            by: mover, ranks: ranks.lowerBound * FilterValue.elementBytes..<ranks.upperBound * FilterValue.elementBytes)
    }

    package func discard(budget: inout Int) -> Bool { FilterBits.discard(page, budget: &budget) }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        check(!header.layers.isEmpty && header.byteCount == byteCount, "a filter has the bytes of its layers")
        FilterBits.checkInvariants(page, level: CountedTree.height(page), byteCount: byteCount)
    }
}
