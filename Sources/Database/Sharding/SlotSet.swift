import Base

/// A set of hash slots.
///
///     varint count | for each range: UInt16 first slot | UInt16 end
package struct SlotSet: Equatable, Sendable, CustomStringConvertible {
    package static let all: SlotSet = SlotSet([0..<KeySlot.count])

    /// Ascending, and neither empty nor adjacent.
    package private(set) var ranges: [Range<Int>] = []

    /// The ranges may overlap, and be in any order.
    package init(_ ranges: [Range<Int>] = []) {
        for range in ranges.ordered(by: { $0.lowerBound < $1.lowerBound }) where !range.isEmpty {
            check(range.lowerBound >= 0 && range.upperBound <= KeySlot.count, "a slot has a number from 0 to 16383")
            if let last = self.ranges.last, last.upperBound >= range.lowerBound {
                self.ranges[self.ranges.count - 1] = last.lowerBound..<max(last.upperBound, range.upperBound)
            } else {
                self.ranges.append(range)
            }
        }
    }

    /// Parses what `description` writes, such as `0-99,512`. Nil if the text is malformed.
    package init?(text: String) {
        var ranges: [Range<Int>] = []
        for part in text.isEmpty ? [] : text.split(separator: ",", omittingEmptySubsequences: false) {
            let ends: [Int?] = part.split(separator: "-", omittingEmptySubsequences: false).map { UInt16($0).map(Int.init) }
            guard ends.count <= 2, let first = ends[0], let last = ends[ends.count - 1], first <= last, last < KeySlot.count
            else { return nil }
            ranges.append(first..<last + 1)
        }
        self.init(ranges)
    }

    package var description: String {
        ranges.map { $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound)-\($0.upperBound - 1)" }.joined(separator: ",")
    }

    package var count: Int { ranges.reduce(0) { $0 + $1.count } }
    package var isEmpty: Bool { ranges.isEmpty }

    package func contains(_ slot: Int) -> Bool {
        var (low, high): (Int, Int) = (0, ranges.count)
        while low < high {
            let middle: Int = (low + high) / 2
            if ranges[middle].upperBound <= slot { low = middle + 1 } else { high = middle }
        }
        return low < ranges.count && ranges[low].lowerBound <= slot
    }

    package func contains(_ key: ByteView, _ rules: PlacementRules) -> Bool { contains(rules.slot(of: key)) }

    func overlaps(_ other: SlotSet) -> Bool { SlotSet(ranges + other.ranges).count < count + other.count }

    /// A checksum that adds up: those of several sets have the sum `SlotSet.all.coverage` if they hold each slot exactly once.
    package var coverage: UInt64 {
        func mix(_ slot: Int) -> UInt64 { withUnsafeBytes(of: UInt64(slot).littleEndian) { hash(ByteView($0), seed: 0) } }
        return ranges.reduce(0) { $0 &+ mix($1.upperBound) &- mix($1.lowerBound) }
    }

    package func append(to buffer: ByteBuffer) {
        buffer.append(variable: UInt64(ranges.count))
        for range in ranges {
            buffer.append(integer: UInt16(range.lowerBound))
            buffer.append(integer: UInt16(range.upperBound))
        }
    }

    package init?(_ reader: inout ByteReader) {
        guard let count = reader.variable(), count <= reader.remaining / 4 else { return nil }
        for _ in 0..<count {
            guard let first = reader.integer(UInt16.self), let end = reader.integer(UInt16.self), first < end,
                end <= KeySlot.count, ranges.last?.upperBound ?? -1 < first
            else { return nil }
            ranges.append(Int(first)..<Int(end))
        }
    }
}
