extension Stream {
    /// Consecutive entries that trimming with `~` removes together. A page is full when Redis's listpack would be.
    struct Page: Equatable, Sendable {
        private let firstID: ID
        /// The fields of the first entry. An entry with the same fields stores only its values.
        private let names: Words
        /// Deleted entries count too, until the page has no others.
        private(set) var lastID: ID
        private var elementBytes: Int
        var count: Int = 0
        var deletedCount: Int = 0

        init(beginningWith entry: Entry) {
            firstID = entry.id
            lastID = entry.id
            names = entry.fields.pairs(from: 0).map(\.0)
            elementBytes = Page.bytes(of: [names.count, 0]) + Page.bytes(of: names)
        }

        func hasRoom(for entry: Entry, _ settings: Settings) -> Bool {
            let bytes: Int = 7 + Page.bytes(of: [count, deletedCount]) + elementBytes
            let bytesMax: Int = settings.pageBytesMax == 0 ? 1 << 20 : min(settings.pageBytesMax, 1 << 20)
            return entry.fields.reduce(bytes) { $0 + $1.utf8.count } < bytesMax
                && (settings.pageEntriesMax == 0 || count + deletedCount < settings.pageEntriesMax)
        }

        mutating func add(_ entry: Entry) {
            let pairs: [(String, String)] = entry.fields.pairs(from: 0)
            let flagsAndID: [Int] = [0, entry.id.time &- firstID.time, entry.id.sequence &- firstID.sequence].map {
                Int(truncatingIfNeeded: $0)
            }
            if pairs.map(\.0) == names {
                elementBytes += Page.bytes(of: flagsAndID + [pairs.count + 3]) + Page.bytes(of: pairs.map(\.1))
            } else {
                elementBytes += Page.bytes(of: flagsAndID + [pairs.count, 2 * pairs.count + 4]) + Page.bytes(of: entry.fields)
            }
            lastID = entry.id
            count += 1
        }

        private static func bytes(of numbers: [Int]) -> Int {
            numbers.reduce(0) { (sum: Int, number: Int) in
                if (0...127).contains(number) { return sum + 2 }
                let bits: Int = 65 - (number < 0 ? ~number : number).leadingZeroBitCount
                return sum + (bits <= 13 ? 3 : bits <= 16 ? 4 : bits <= 24 ? 5 : bits <= 32 ? 6 : 10)
            }
        }

        private static func bytes(of texts: Words) -> Int {
            texts.reduce(0) { (sum: Int, text: String) in
                if let number = Int(text), "\(number)" == text { return sum + bytes(of: [number]) }
                let body: Int = text.utf8.count + (text.utf8.count < 64 ? 1 : text.utf8.count < 4096 ? 2 : 5)
                return sum + body + (body < 128 ? 1 : body < 16_383 ? 2 : 3)
            }
        }
    }
}
