import Base

/// Keeps what a change in place removes from a large list, hash, set or sorted set, so that the change can be undone. Unlike a
/// `ValueJournal`, it gets the old content: as an argument, or by a call that begins with `will` and precedes the change.
@usableFromInline package protocol ChangeRecorder: AnyObject {
    /// The field is about to be set or removed, or its TTL is.
    func willChange(field: ByteView, of hash: HashValue)
    /// - Parameter score: the old one; nil if the member is new.
    func changes(member: ByteView, score: Double?, of set: SortedSetValue)
    func toggles(member: ByteView, isAdded: Bool, of set: SetValue)

    func inserts(at index: Int, in list: ListValue)
    func willReplace(at index: Int, in list: ListValue)
    /// - Parameter bytes: the size of the elements.
    func willRemove(from index: Int, count: Int, bytes: Int, in list: ListValue)
    /// The list is about to become a packed list, whose changes are not reported.
    func willPack(_ list: ListValue)
}

// A packed list or an integer set outside its page.
extension Page {
    @inlinable @inline(__always) package var isCompact: Bool {
        start.load(fromByteOffset: 8, as: UInt8.self) <= PageKind.integerSet.rawValue
    }
    /// The kind, the integer width and the count.
    @inlinable @inline(__always) package var compactHeader: UInt64 { start.load(fromByteOffset: 8, as: UInt64.self) }
    @inlinable @inline(__always) package var compactContent: ByteView { PageImage.content(of: self) }

    /// A new page with the `compactHeader` and `compactContent` of another.
    package static func compact(header: UInt64, content: ByteView) -> Page {
        let list: PackedList = PackedList(capacity: content.count)
        list.page.start.storeBytes(of: header, toByteOffset: 8, as: UInt64.self)
        let isList: Bool = PageImage.isList(list.page)
        if isList { list.tail = list.head + content.count }
        (list.page.start + (isList ? list.head : IntegerSet.dataOffset)).copyMemory(from: content.start, byteCount: content.count)
        return list.page
    }
}
