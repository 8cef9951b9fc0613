import Base

/// What the *entries* of a tree or a flat value are. The first three raw values are part of the stored format.
enum Layout: UInt8 {
    /// One byte each.
    case string = 0
    /// One value each.
    case array = 1
    /// Two values each, of which the first is a string.
    case object = 2
    /// Eight bytes each (`NameIndex`).
    case index = 3

    var holdsValues: Bool { self == .array || self == .object }

    /// A leaf with more bytes or entries than these is split. They bound the bytes that a change copies and scans.
    var leafBytesMax: Int { self == .string ? 4096 : 1024 }
    var leafEntriesMax: Int { self == .string ? 4096 : self == .object ? 64 : 128 }

    /// The offset that lies `count` entries after `offset`.
    func skip(_ count: Int, in entries: ByteView, from offset: Int = 0) -> Int {
        if !holdsValues { return offset + (self == .string ? count : 8 * count) }
        var end: Int = offset
        var values: Int = self == .object ? 2 * count : count
        while values > 0 {
            end += JSONNode(in: entries, at: end).storedBytes
            values -= 1
        }
        return end
    }

    func count(in entries: ByteView) -> Int {
        if !holdsValues { return self == .string ? entries.count : entries.count / 8 }
        var offset: Int = 0
        var values: Int = 0
        while offset < entries.count {
            offset += JSONNode(in: entries, at: offset).storedBytes
            values += 1
        }
        return self == .object ? values / 2 : values
    }

    /// Whether one of the values is a reference to a tree.
    func hasReferences(in entries: ByteView) -> Bool {
        var offset: Int = 0
        while holdsValues && offset < entries.count {
            let node: JSONNode = JSONNode(in: entries, at: offset)
            if node.isTree { return true }
            offset += node.storedBytes
        }
        return false
    }
}

/// Up to three byte ranges that belong one after the other, such as the entries before a change, the new ones, and the rest.
struct Pieces {
    private let first: ByteView
    private let second: ByteView
    private let third: ByteView

    init(_ first: ByteView, _ second: ByteView = .empty, _ third: ByteView = .empty) {
        self.first = first
        self.second = second
        self.third = third
    }

    /// `entries` with those at `ranks` replaced.
    init(_ entries: ByteView, _ layout: Layout, replacing ranks: Range<Int>, by replacement: ByteView) {
        let start: Int = layout.skip(ranks.lowerBound, in: entries)
        self.init(entries.slice(0, start), replacement, entries.dropFirst(layout.skip(ranks.count, in: entries, from: start)))
    }

    var count: Int { first.count + second.count + third.count }

    func copy(to target: UnsafeMutableRawPointer) {
        if !first.isEmpty { target.copyMemory(from: first.start, byteCount: first.count) }
        if !second.isEmpty { (target + first.count).copyMemory(from: second.start, byteCount: second.count) }
        if !third.isEmpty { (target + first.count + second.count).copyMemory(from: third.start, byteCount: third.count) }
    }
}
