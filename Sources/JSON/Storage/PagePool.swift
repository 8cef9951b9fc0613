import Base

/// Owns every page that an operation creates, until the operation has a result or fails. So the code that builds pages never has
/// to release one, and an error can leave it at any point.
final class PagePool {
    private var pages: [JSONPage] = []
    private(set) var writtenBytes: Int = 0

    deinit { release(from: 0) }

    /// Identifies the pages that are added from now on.
    var mark: Int { pages.count }

    /// Takes over the caller's reference.
    func add(_ page: JSONPage) -> JSONPage {
        if pages.capacity == 0 { pages.reserveCapacity(16) }
        pages.append(page)
        writtenBytes += page.ownMemoryBytes
        return page
    }

    /// Temporary memory that `fill` writes. It returns how many bytes it has used.
    func bytes(atMost count: Int, _ fill: (UnsafeMutableRawPointer) -> Int) -> ByteView {
        let page: JSONPage = add(.allocate(.string, payloadBytes: count))
        return page.payload.slice(0, fill(page.payloadStart))
    }

    func joined(_ pieces: Pieces) -> ByteView {
        bytes(atMost: pieces.count) { target in
            pieces.copy(to: target)
            return pieces.count
        }
    }

    func release(from mark: Int) {
        while pages.count > mark { pages.removeLast().release() }
    }

    /// Releases the pages from `mark` on, except those that `node` needs. Returns a leaf of the pool whose only value is `node`.
    func release(from mark: Int, keeping node: JSONNode) -> JSONPage {
        let page: JSONPage = .leaf(.array, Pieces(node.stored), count: 1)
        release(from: mark)
        return add(page)
    }
}
