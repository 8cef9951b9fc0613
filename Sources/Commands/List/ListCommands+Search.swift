import Base
import Database
import RESP
import Scripting
import Structures

// LPOS.
extension ListCommands {
    static let searchDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "lpos", "key:k element [RANK rank:i] [COUNT num-matches:i] [MAXLEN len:i]",
            arity: -3, [.readonly], [.list], keys: [.key(1, [.readOnly, .access])], group: .list, since: "6.0.6",
            complexity: "O(N) for N elements examined",
            summary: "Returns the indexes at which an element occurs in a list.",
            body: .read(lpos, reply: .replicated, work: .argumentsAndReply))
    ]

    private struct Search {
        /// The number of matches to skip.
        var skip = 0
        var isBackwards = false
        /// The COUNT option: 0 for all matches; nil for one match, returned without an array.
        var count: Int?
        /// The maximum number of elements to compare; 0 for all.
        var probeCount = 0
    }

    private static func lpos(_ execution: Execution) {
        guard let search = searchOptions(execution) else { return }
        let arguments = execution.arguments
        let found = execution.read(ListValue.self, at: arguments[1])
        let isOne = search.count == nil
        guard case .value(let list) = execution.found(found, { isOne ? $0.null() : $0.array(0) }) else { return }
        let reply = execution.reply
        let array = reply.beginArray()
        var matches = Matches(PackedElement(arguments[2]), search)
        var index = search.isBackwards ? list.count - 1 : 0
        if search.isBackwards {
            list.forEachReversed(from: index) { here in
                if matches.probe(here) { reply.integer(index) }
                index -= 1
                return !matches.isDone
            }
        } else {
            list.forEach { here in
                if matches.probe(here) { reply.integer(index) }
                index += 1
                return !matches.isDone
            }
        }
        execution.scriptMeter.passed(elements: search.isBackwards ? list.count - index : index)
        if !isOne { return reply.end(array, count: matches.count) }
        if matches.count == 0 { reply.null() }
    }

    /// The progress of a search through a list.
    private struct Matches {
        private let element: PackedElement
        private let most: Int
        private var skip: Int
        private var probeCount: Int
        /// The number of matches so far, excluding the skipped ones.
        private(set) var count = 0

        init(_ element: PackedElement, _ search: Search) {
            self.element = element
            most = search.count == 0 ? Int.max : search.count ?? 1
            skip = search.skip
            probeCount = search.probeCount == 0 ? Int.max : search.probeCount
        }

        /// Whether the search is over.
        @inline(__always) var isDone: Bool { count >= most || probeCount <= 0 }

        /// Whether the next element is a match to report.
        @inline(__always)
        mutating func probe(_ here: PackedElement) -> Bool {
            probeCount -= 1
            if !here.equals(element) { return false }
            if skip > 0 {
                skip -= 1
                return false
            }
            count += 1
            return true
        }
    }

    private static func searchOptions(_ execution: Execution) -> Search? {
        let arguments = execution.arguments
        var search = Search()
        var index = 3
        while index < arguments.count {
            let word = arguments[index]
            if index + 1 == arguments.count {
                execution.syntaxError()
                return nil
            }
            if word.equalsIgnoringCase("rank") {
                guard let rank = execution.integerArgument(index + 1, in: -Int64.max...Int64.max) else { return nil }
                if rank == 0 {
                    execution.reply.error(
                        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list"
                    )
                    return nil
                }
                search.isBackwards = rank < 0
                search.skip = Int(rank.magnitude) - 1
            } else if word.equalsIgnoringCase("count") {
                guard let count = execution.integerArgument(index + 1, in: 0 ... .max, error: "ERR COUNT can't be negative")
                else { return nil }
                search.count = count
            } else if word.equalsIgnoringCase("maxlen") {
                guard let probeCount = execution.integerArgument(index + 1, in: 0 ... .max, error: "ERR MAXLEN can't be negative")
                else { return nil }
                search.probeCount = probeCount
            } else {
                execution.syntaxError()
                return nil
            }
            index += 2
        }
        return search
    }
}
