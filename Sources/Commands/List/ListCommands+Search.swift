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
        let element: PackedElement = PackedElement(arguments[2])
        var matches = Matches(search)
        var examined: Int = search.probeCount == 0 ? list.count : min(search.probeCount, list.count)
        if search.isBackwards {
            let end: Int = list.count - examined
            var index = list.count
            list.forEachReversed(from: index - 1) { here in
                index -= 1
                if here.equals(element), matches.accept() { reply.integer(index) }
                return !matches.isDone && index > end
            }
            // One more than was examined. What a script is charged is replicated, so this can't be corrected.
            examined = list.count - index + 1
        } else {
            list.forEachIndex(of: element, below: examined) { index in
                if matches.accept() { reply.integer(index) }
                if matches.isDone { examined = index + 1 }
                return !matches.isDone
            }
        }
        execution.scriptMeter.passed(elements: examined)
        if !isOne { return reply.end(array, count: matches.count) }
        if matches.count == 0 { reply.null() }
    }

    /// The progress of a search through a list.
    private struct Matches {
        private let most: Int
        private var skip: Int
        /// The number of matches so far, excluding the skipped ones.
        private(set) var count = 0

        init(_ search: Search) {
            most = search.count == 0 ? Int.max : search.count ?? 1
            skip = search.skip
        }

        /// Whether there are enough matches.
        @inline(__always) var isDone: Bool { count >= most }

        /// Counts a match, and returns whether to report it.
        @inline(__always)
        mutating func accept() -> Bool {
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
