import Base
import Structures

/// Reads a zipmap, the packed form of hashes before Redis 2.6: the number of pairs (one byte, 254 and more: unknown), alternating
/// fields and values, then 0xFF. Each field and value is preceded by its length. A value's length is followed by the count of
/// unused bytes after the value.
struct ZipmapReader: PackedReader {
    private let view: ByteView
    private var offset = 1
    private var isField = true
    private(set) var remaining = 0

    /// Checks every pair.
    init(_ view: ByteView) throws(RDBError) {
        self.view = view
        guard view.count >= 2, view[view.count - 1] == 0xFF else { throw .invalidPacking }
        var position = 1
        while position < view.count - 1 {
            guard let field = ZipmapReader.item(view, at: position, isField: true), field.next < view.count - 1,
                let value = ZipmapReader.item(view, at: field.next, isField: false)
            else { throw .invalidPacking }
            position = value.next
            remaining += 2
        }
        if view[0] < 254 && Int(view[0]) != remaining / 2 { throw .invalidPacking }
    }

    /// The field or value at `position`, and the offset of the next one; nil if it does not end before the last byte.
    private static func item(_ view: ByteView, at position: Int, isField: Bool) -> (bytes: ByteView, next: Int)? {
        let end = view.count - 1
        var at = position
        var count = Int(view[at])
        at += 1
        if count == 255 { return nil }
        if count == 254 {
            if end - at < 4 { return nil }
            count = Int(view.integer(at: at, as: UInt32.self))
            at += 4
        }
        var unused = 0
        if !isField {
            if at >= end { return nil }
            unused = Int(view[at])
            at += 1
        }
        if count > end - at || unused > end - at - count { return nil }
        return (view.slice(at, count), at + count + unused)
    }

    mutating func next() -> PackedElement {
        check(remaining > 0, "no element is read past the end of a zipmap")
        guard let item = ZipmapReader.item(view, at: offset, isField: isField) else {
            unreachable("the pairs of a validated zipmap can be decoded")
        }
        remaining -= 1
        offset = item.next
        isField.toggle()
        return PackedElement(item.bytes)
    }
}
