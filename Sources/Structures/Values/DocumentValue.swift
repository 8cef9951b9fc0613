import Base
import JSON

/// A JSON document. Small: its encoding as the only element of a packed list, which the holder stores like any bare page. Large: a
/// `JSONDocument`. The choice depends only on the content.
package final class DocumentValue: ValueObject, CollectionValue {
    /// A large document counts as one element for this many bytes of its encoding, which is about one member of a record.
    private static let elementBytes: Int = 32

    private var large: JSONDocument?

    package init(_ document: JSONDocument) {
        super.init(.json, page: .none)
        _ = replace(with: document)
    }

    /// Takes ownership of a page.
    package init(page: Page) { super.init(.json, page: page) }

    /// Later changes to the value don't affect the result.
    package var document: JSONDocument { large ?? JSONDocument(compactEncoding: compactEncoding) }

    private var compactEncoding: ByteView {
        let list: PackedList = PackedList(page: page)
        return list.element(at: list.first).bytes
    }

    /// Returns the old document if it was large, so that the caller can free it lazily.
    package func replace(with document: JSONDocument) -> JSONDocument? {
        if document.compactEncoding != nil { exchange(&journal, with: nil)?.giveUp() }
        if let large { journal?.replaced(large, by: document) }
        if !page.isNone { exchange(&page, with: .none).release() }
        guard let bytes = document.compactEncoding else { return exchange(&large, with: document) }
        let element: PackedElement = PackedElement(raw: bytes)
        var list: PackedList = PackedList(capacity: PackedEntry.totalBytes(element))
        withExtendedLifetime(document) { list.append(element) }
        page = list.page
        return large.take()
    }

    package var encodedBytes: Int { large?.encodedBytes ?? compactEncoding.count }

    /// Appends the part of the encoding that begins at `offset`, and returns it. It has `Digest.chunkBytes` unless it is the last.
    package func appendChunk(at offset: Int, to output: ByteBuffer) -> ByteView {
        let (start, count): (Int, Int) = (output.count, min(Digest.chunkBytes, encodedBytes - offset))
        if let large { large.appendEncoding(offset..<offset + count, to: output) } else { output.append(compactEncoding) }
        return output.view.dropFirst(start)
    }

    package static var type: ValueType { .json }
    package var count: Int { large == nil ? 1 : encodedBytes / DocumentValue.elementBytes }
    package var staysEmpty: Bool { false }
    package var elementsToFree: Int { count }
    package var isBarePage: Bool { large == nil }
    package var memoryBytes: Int { large.map { ValueObject.objectBytes + $0.memoryBytes } ?? allocatedBytes(page.capacity) }
    /// As for every module type in Redis.
    package var encodingName: StaticString { "raw" }

    package func digest(seed: UInt64) -> Digest {
        let chunk: ByteBuffer = ByteBuffer()
        var digest: Digest = Digest()
        for offset in stride(from: 0, to: encodedBytes, by: Digest.chunkBytes) {
            digest.append(Digest(appendChunk(at: offset, to: chunk), seed: seed))
            chunk.truncate(to: 0)
        }
        return digest
    }

    package func copy() -> CollectionValue {
        if let large { return DocumentValue(large) }
        page.retain()
        return DocumentValue(page: page)
    }

    package func sharesContent(with other: ValueObject) -> Bool {
        guard let other = other as? DocumentValue, page.isSame(other.page) else { return false }
        return large.map { other.large?.sharesContent(with: $0) == true } ?? true
    }

    package func movePages(by mover: any BlockMover, ranks: Range<Int>) {
        page = page.moved(by: mover, ranks: ranks)
        let bytesEach: Int = memoryBytes / count + 1
        large?.movePages(by: mover, range: ranks.lowerBound * bytesEach..<ranks.upperBound * bytesEach)
    }

    package func discard(budget: inout Int) -> Bool { large?.discard(budget: &budget) ?? true }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        check((large == nil) != page.isNone && large?.compactEncoding == nil, "exactly the small documents are packed")
        if large == nil { PackedList(page: page)._checkInvariants() }
        document._checkInvariants()
    }

    /// A value for the rest of a large document that has been partly discarded.
    package init(remains: JSONDocument) {
        large = remains
        super.init(.json, page: .none)
    }
}
