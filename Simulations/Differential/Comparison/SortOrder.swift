import Base
import RESP

/// The replies that a SORT may give, computed from its elements and their weights.
struct SortOrder {
    private struct Options {
        var by: Word?
        var gets: [Word] = []
        var isAlphabetic: Bool = false
        var isDescending: Bool = false
        var stores: Bool = false
        var offset: Int = 0
        var sorts: Bool { by?.contains(UInt8(ascii: "*")) ?? true }

        init?(_ step: Step) {
            guard step.words.count > 1 else { return nil }
            var rest: ArraySlice<Word> = step.words.dropFirst(2)
            while let word = rest.popFirst() {
                switch word.lowercasedText {
                case "asc": isDescending = false
                case "desc": isDescending = true
                case "alpha": isAlphabetic = true
                case "by" where !rest.isEmpty: by = rest.removeFirst()
                case "get" where !rest.isEmpty: gets.append(rest.removeFirst())
                case "store" where !rest.isEmpty:
                    stores = true
                    rest.removeFirst()
                case "limit" where rest.count > 1:
                    offset = Int(max(0, rest.removeFirst().withView { parseInteger($0) } ?? 0))
                    rest.removeFirst()
                default: return nil
                }
            }
        }
    }

    /// An element's weight, which is nil if it is missing, and what SORT returns for the element.
    private typealias Row = (weight: Word?, values: [ReplyNode])

    private let options: Options
    private let rows: [Row]
    private let isSet: Bool

    /// The command that lists the rows without sorting them.
    static func query(_ step: Step) -> Step? {
        guard let options = Options(step) else { return nil }
        let patterns: [Word] = [options.by ?? "#".word] + (options.gets.isEmpty ? ["#".word] : options.gets)
        return Step(["sort_ro".word, step.words[1], "by".word, "nosort".word] + patterns.flatMap { ["get".word, $0] })
    }

    init?(_ step: Step, _ before: Observed) {
        guard let options = Options(step), let table = before.contents, table.isAggregate else { return nil }
        self.options = options
        isSet = before.type == "set"
        rows = table.chunks(of: 1 + max(1, options.gets.count)).map { ($0[0].isNull ? nil : $0[0].text, Array($0.dropFirst())) }
    }

    /// The tolerance by which both replies are right; nil if there is none.
    func tolerance(_ ours: ReplyNode, _ theirs: ReplyNode) -> Tolerance? {
        guard ours.isAggregate, ours.hasSameShape(as: theirs) else { return nil }
        if !options.sorts {
            return isSet && allows(ours, by: { _ in [] }) && allows(theirs, by: { _ in [] }) ? .elementOrder : nil
        }
        return options.isAlphabetic && options.by != nil && allows(ours, by: { $0 }) && allows(theirs, by: { $0 })
            ? .sortTies : nil
    }

    /// Whether Coracle has sorted by whole weights, and Redis by their bytes before the first zero.
    func differsByZeroBytes(_ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        options.isAlphabetic && options.sorts && !options.stores && ours.isAggregate && ours.hasSameShape(as: theirs)
            && allows(ours, by: { $0 }) && allows(theirs, by: { Word($0.prefix { $0 != 0 }) })
    }

    /// Whether C's `strtod` takes every weight without an error.
    var hasOnlyNumbers: Bool {
        rows.allSatisfy { row in
            let text: Word = Word((row.weight ?? []).prefix { $0 != 0 })
            let number: String = String(decoding: text.drop { $0 == 0x20 || (0x09...0x0D).contains($0) }, as: UTF8.self)
            return text.isEmpty || Double(number)?.isNaN == false
        }
    }

    /// Whether each position of the reply has another row with the sort key that belongs there.
    private func allows(_ reply: ReplyNode, by key: (Word) -> Word) -> Bool {
        // The first byte puts a missing weight before all others.
        var unused: [(key: Word, values: [ReplyNode])] = rows.map {
            (options.sorts ? $0.weight.map { [1] + key($0) } ?? [0] : [], $0.values)
        }
        var keys: [Word] = unused.map(\.key).sorted { $0.lexicographicallyPrecedes($1) }
        if options.isDescending { keys.reverse() }
        let found: [[ReplyNode]] = reply.chunks(of: max(1, options.gets.count))
        let expected: ArraySlice<Word> = keys.dropFirst(options.offset)
        return found.count <= expected.count
            && zip(found, expected).allSatisfy { values, key in
                guard let index = unused.firstIndex(where: { $0.key == key && $0.values == values }) else { return false }
                unused.remove(at: index)
                return true
            }
    }
}
