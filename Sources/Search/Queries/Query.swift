import Base
import RESP

/// A parsed query. Numbers of fields are positions in the schema.
struct Query {
    indirect enum Node {
        case all, nothing
        case every([Node])
        case any([Node])
        case not(Node)
        /// It matches everything, and only adds to the score.
        case optional(Node)
        case weighted(Node, Double)
        case missing(field: Int)
        case tags(field: Int, [Pattern])
        case numbers(field: Int, ClosedRange<Double>)
        case circle(field: Int, center: GeoPoint, metres: Double)
        /// These two have positions in `terms`.
        case term(Int)
        case phrase([Int])
        /// A position in `probes`.
        case near(Int, radius: Double)
    }

    /// A word or pattern to look for in text fields.
    struct Term {
        let fields: [Int]
        let pattern: Pattern
        /// Nil if only the word itself matches.
        let stem: [UInt8]?
    }

    /// A vector to which distances are measured.
    struct Probe {
        let field: Int
        let vector: [UInt8]
        /// Under which the reply has the distance.
        var name: [UInt8]?
    }

    var filter: Node = .nothing
    var terms: [Term] = []
    var probes: [Probe] = []
    /// KNN: only that many matches count, those nearest to the last probe.
    var nearestCount: Int?
}

/// What a tag or word is compared with.
struct Pattern {
    enum Kind { case whole, prefix, suffix, infix, wildcard }

    let kind: Kind
    let text: [UInt8]

    func matches(_ value: ByteView, _ meter: WorkMeter) -> Bool {
        if kind == .whole && text.count != value.count { return false }
        return text.withView { text in
            switch kind {
            case .whole: value.equals(text)
            case .prefix: text.count <= value.count && value.slice(0, text.count).equals(text)
            case .suffix: text.count <= value.count && value.dropFirst(value.count - text.count).equals(text)
            case .infix: Pattern.contains(text, value, meter)
            case .wildcard: Pattern.matches(wildcard: text, value, meter)
            }
        }
    }

    // These two can take quadratic time. They give up when the meter is exhausted, which fails the query.

    private static func contains(_ text: ByteView, _ value: ByteView, _ meter: WorkMeter) -> Bool {
        var start: Int = 0
        while start + text.count <= value.count && !meter.isExhausted {
            if value.slice(start, text.count).equals(text) { return true }
            meter.add(1 + text.count / 64)
            start += 1
        }
        return false
    }

    /// `*` stands for any characters and `?` for one, unless they follow a backslash.
    private static func matches(wildcard: ByteView, _ value: ByteView, _ meter: WorkMeter) -> Bool {
        var (next, position): (Int, Int) = (0, 0)
        var lastStar: (next: Int, position: Int)?
        while !meter.isExhausted {
            meter.add(1)
            let symbol: UInt8? = next < wildcard.count ? wildcard[next] : nil
            let length: Int = symbol == Words.backslash && next + 1 < wildcard.count ? 2 : 1
            if symbol == UInt8(ascii: "*") {
                next += 1
                lastStar = (next, position)
            } else if position == value.count {
                return symbol == nil
            } else if symbol == UInt8(ascii: "?") || symbol != nil && wildcard[next + length - 1] == value[position] {
                next += length
                position += 1
                while symbol == UInt8(ascii: "?") && position < value.count && value[position] & 0xC0 == 0x80 { position += 1 }
            } else if let star = lastStar {
                (next, position) = (star.next, star.position + 1)
                lastStar = (next, position)
            } else {
                return false
            }
        }
        return false
    }
}

extension Query.Node {
    /// The numbers between two bounds, each of which may be excluded.
    static func numbers(field: Int, from low: Bound, to high: Bound) -> Query.Node {
        if low.isExcluded && low.value == .infinity || high.isExcluded && high.value == -.infinity { return .nothing }
        let first: Double = low.isExcluded ? low.value.nextUp : low.value
        let last: Double = high.isExcluded ? high.value.nextDown : high.value
        return first <= last ? .numbers(field: field, first...last) : .nothing
    }

    /// - Parameter words: the longitude, the latitude, the radius and its unit.
    static func circle(field: Int?, _ words: [[UInt8]]) throws(SearchError) -> Query.Node {
        let numbers: [Double] = words.prefix(3).compactMap { $0.withView(parseDouble) }
        guard numbers.count == 3, let center = GeoPoint(longitude: numbers[0], latitude: numbers[1]), numbers[2] >= 0 else {
            throw SearchError("Invalid GeoFilter: it takes a longitude, a latitude and a radius")
        }
        let units: [(name: StaticString, metres: Double)] = [("m", 1), ("km", 1000), ("mi", 1609.34), ("ft", 0.3048)]
        guard let unit = units.first(where: { words[3].isKeyword($0.name) }) else {
            throw SearchError("Invalid GeoFilter unit: use m, km, mi or ft")
        }
        return field.map { .circle(field: $0, center: center, metres: numbers[2] * unit.metres) } ?? .nothing
    }
}

/// One end of a numeric range.
struct Bound {
    let value: Double
    var isExcluded: Bool = false
}
