/// A stream with its consumer groups (docs/reference/commands/stream.md).
package struct Stream: Equatable, Sendable {
    package struct ID: Comparable, Hashable, Sendable {
        package var time: UInt64 = 0
        package var sequence: UInt64 = 0

        static let last: ID = ID(time: .max, sequence: .max)

        package var text: String { "\(time)-\(sequence)" }
        var answer: Answer { .text(text) }
        var next: ID { sequence == .max ? ID(time: time + 1) : ID(time: time, sequence: sequence + 1) }

        package static func < (first: ID, second: ID) -> Bool { (first.time, first.sequence) < (second.time, second.sequence) }
    }

    package struct Entry: Equatable, Sendable {
        package var id: ID
        package var fields: Words

        var answer: Answer { .array([id.answer, .texts(fields)]) }
    }

    /// The cluster's parameters for streams.
    struct Settings: Sendable {
        var pageEntriesMax: Int
        var pageBytesMax: Int
        var producers: Producers

        init(_ parameters: [String: String] = [:]) {
            func number(_ name: String, or standard: Int) -> Int { parameters[name].flatMap { Int($0) } ?? standard }
            pageEntriesMax = number("stream-node-max-entries", or: 100)
            pageBytesMax = number("stream-node-max-bytes", or: 4096)
            producers = Producers(
                seconds: number("stream-idmp-duration", or: 100), idsMax: number("stream-idmp-maxsize", or: 100))
        }
    }

    /// In ascending order.
    package private(set) var entries: [Entry] = []
    private(set) var pages: [Page] = []
    package internal(set) var lastID: ID = ID()
    /// Trimming doesn't change it.
    package internal(set) var maxDeletedID: ID = ID()
    package internal(set) var entriesAdded: Int = 0
    package internal(set) var groups: [String: Group] = [:]
    package internal(set) var producers: Producers = Producers()

    package init() {}

    var firstID: ID { entries.first?.id ?? ID() }

    /// The place of the first entry whose ID is not below this one.
    private func place(of id: ID) -> Int {
        var (low, high): (Int, Int) = (0, entries.count)
        while low < high {
            let middle: Int = (low + high) / 2
            if entries[middle].id < id { low = middle + 1 } else { high = middle }
        }
        return low
    }

    func entry(_ id: ID) -> Entry? { entries[place(of: id)...].first.flatMap { $0.id == id ? $0 : nil } }

    func entries(after id: ID) -> ArraySlice<Entry> { entries[place(of: id.next)...] }

    // MARK: adding and removing

    mutating func append(_ entry: Entry, _ settings: Settings) {
        if pages.last?.hasRoom(for: entry, settings) != true { pages.append(Page(beginningWith: entry)) }
        pages[pages.count - 1].add(entry)
        entries.append(entry)
        lastID = entry.id
        entriesAdded += 1
    }

    /// Returns whether the entry existed.
    mutating func delete(_ id: ID) -> Bool {
        if entry(id) == nil { return false }
        remove(id)
        maxDeletedID = max(maxDeletedID, id)
        return true
    }

    private mutating func remove(_ id: ID) {
        entries.remove(at: place(of: id))
        guard let page = pages.firstIndex(where: { id <= $0.lastID }) else { return }
        pages[page].count -= 1
        pages[page].deletedCount += 1
        if pages[page].count == 0 { pages.remove(at: page) }
    }

    /// Whether an entry may be deleted under the KEEPREF, DELREF or ACKED of a command. DELREF first removes it from the groups.
    mutating func release(_ id: ID, by words: Words) -> Bool {
        if words.contains("DELREF") { for name in groups.keys { groups[name]?.pending[id] = nil } }
        return !words.contains("ACKED") || groups.values.allSatisfy { id <= $0.lastID && $0.pending[id] == nil }
    }

    /// Applies the trimming options of XADD or XTRIM, and returns the number of removed entries.
    mutating func trim(_ options: Words, _ settings: Settings) -> Int {
        guard let goal = options.firstIndex(where: { $0 == "MAXLEN" || $0 == "MINID" }) else { return 0 }
        let isApproximate: Bool = options[goal + 1] == "~"
        let threshold: String = options[isApproximate || options[goal + 1] == "=" ? goal + 2 : goal + 1]
        let (kept, firstKept): (Int, ID) = options[goal] == "MAXLEN" ? (Int(threshold) ?? 0, .last) : (0, ID(threshold))
        let standardLimit: Int = settings.pageEntriesMax == 0 ? 10_000 : 100 * min(settings.pageEntriesMax, 10_000)
        let limit: Int = isApproximate ? options.number(after: "LIMIT") ?? standardLimit : 0
        // With DELREF and ACKED, `~` only enables the limit.
        let needsWholePages: Bool = isApproximate && !options.contains("DELREF") && !options.contains("ACKED")
        var (removed, rest): (Int, ArraySlice<Entry>) = (0, entries[...])
        for page in pages {
            if limit > 0 && removed + page.count > limit { break }
            if needsWholePages && (entries.count - page.count < kept || page.lastID >= firstKept) { break }
            for entry in rest.prefix(page.count) where entries.count > kept && entry.id < firstKept {
                if !release(entry.id, by: options) { continue }
                remove(entry.id)
                removed += 1
            }
            rest = rest.dropFirst(page.count)
        }
        return removed
    }

    // MARK: counting what a group has read

    /// Whether counting entries from this ID on would miss a deleted one.
    private func hasGap(from id: ID) -> Bool { !entries.isEmpty && maxDeletedID != ID() && id <= maxDeletedID }

    /// How many entries were added up to this ID; nil if deletions hide that.
    private func entriesAdded(through id: ID) -> Int? {
        if entriesAdded == 0 || id == lastID || entries.isEmpty && id < lastID { return entriesAdded }
        if id > firstID || hasGap(from: firstID) || id != ID() && id < maxDeletedID { return nil }
        return entriesAdded - entries.count + (id == firstID ? 1 : 0)
    }

    /// How many entries a group has yet to read; nil if that is unknown.
    func lag(of group: Group) -> Int? {
        if entriesAdded == 0 || entries.isEmpty { return 0 }
        if group.lastID < firstID && !hasGap(from: firstID) { return entries.count }
        if let read = group.entriesRead, read <= entriesAdded, !hasGap(from: group.lastID) { return entriesAdded - read }
        return entriesAdded(through: group.lastID).map { entriesAdded - $0 }
    }

    /// Moves a group to the next entry.
    func advance(_ group: inout Group, to id: ID) {
        if let read = group.entriesRead, group.lastID >= firstID, !hasGap(from: group.lastID) {
            group.entriesRead = read + 1
        } else if entriesAdded != 0 {
            group.entriesRead = entriesAdded(through: id)
        }
        group.lastID = id
    }
}

extension Stream.ID {
    /// Parses `time-sequence`, `time`, `-` or `+`.
    init(_ text: some StringProtocol, missingSequence: UInt64 = 0) {
        let parts: [UInt64] = text.split(separator: "-").compactMap { UInt64($0) }
        self.init(time: parts.first ?? 0, sequence: parts.count == 1 ? missingSequence : parts.last ?? 0)
        if text == "+" { self = .last }
    }

    /// The test for a range, whose bounds are exclusive after `(`.
    static func range(from start: String, to end: String) -> (Stream.ID) -> Bool {
        let first: Stream.ID = Stream.ID(start.drop { $0 == "(" })
        let last: Stream.ID = Stream.ID(end.drop { $0 == "(" }, missingSequence: .max)
        let (excludesFirst, excludesLast): (Bool, Bool) = (start.hasPrefix("("), end.hasPrefix("("))
        return { (excludesFirst ? $0 > first : $0 >= first) && (excludesLast ? $0 < last : $0 <= last) }
    }
}
