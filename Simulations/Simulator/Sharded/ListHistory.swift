/// Transactions that append unique tokens to lists and read them, and the check that they are strictly serializable.
///
/// The final lists give the order of all appends, and each read names a position in that order. These dependencies, the real-time
/// order and the order of each connection must form no cycle (Adya, 1999; Kingsbury and Alvaro, 2020).
struct ListHistory {
    enum Step {
        /// `length` is the reply.
        case append(list: Int, token: String, length: Int? = nil)
        case length(list: Int, Int)
        /// A read of the last token; nil if the list was empty.
        case last(list: Int, String?)
    }

    private struct Transaction {
        /// Nil if it was sent on several connections.
        var connection: Int?
        /// How many replies had arrived when it was sent.
        let invokedAfter: Int
        var steps: [Step]
        var isRefused: Bool = false
        /// How many replies had arrived with its own.
        var returnedAs: Int?
    }

    private var transactions: [Transaction] = []
    private var replyCount: Int = 0

    /// Notes that a transaction with these appends was sent, and returns its number.
    mutating func invoke(_ appends: [Step], connection: Int?) -> Int {
        transactions.append(Transaction(connection: connection, invokedAfter: replyCount, steps: appends))
        return transactions.count - 1
    }

    mutating func refuse(_ number: Int) { transactions[number].isRefused = true }

    mutating func complete(_ number: Int, _ steps: [Step]) {
        replyCount += 1
        (transactions[number].steps, transactions[number].returnedAs) = (steps, replyCount)
    }

    func check(final lists: [[String]]) throws(Violation) {
        var positions: [String: Int] = [:]
        for list in lists {
            for (position, token) in list.enumerated() where positions.updateValue(position, forKey: token) != nil {
                throw Violation(.exactlyOnce, "\(Self.name(token)) was appended twice")
            }
        }
        let executed: [Int] = try executedTransactions(positions)
        var writers: [[Int]] = lists.map { Array(repeating: -1, count: $0.count) }
        for number in executed {
            for case .append(let list, let token, let length) in transactions[number].steps {
                guard let position = positions[token], lists[list].dropFirst(position).first == token,
                    length ?? position + 1 == position + 1
                else {
                    throw Violation(.exactlyOnce, "\(describe(number)) is not at that position of the final list")
                }
                writers[list][position] = number
            }
        }
        if writers.contains(where: { $0.contains(-1) }) {
            throw Violation(.exactlyOnce, "a list has a token that no client sent")
        }
        try checkForCycle(try edges(of: executed, writers, positions))
    }

    /// The transactions that took effect: all answered ones, no refused one, and some of the others.
    private func executedTransactions(_ positions: [String: Int]) throws(Violation) -> [Int] {
        var executed: [Int] = []
        for (number, transaction) in transactions.enumerated() {
            let hasEffect: Bool = transaction.steps.contains {
                if case .append(_, let token, _) = $0 { positions[token] != nil } else { false }
            }
            if hasEffect && transaction.isRefused {
                throw Violation(.exactlyOnce, "\(describe(number)) was refused, but executed")
            }
            if hasEffect || transaction.returnedAs != nil { executed.append(number) }
        }
        return executed
    }

    /// For each vertex, those that must come later. The transactions are followed by one vertex for the moment after each reply.
    private func edges(of executed: [Int], _ writers: [[Int]], _ positions: [String: Int]) throws(Violation) -> [[Int]] {
        var later: [[Int]] = Array(repeating: [], count: transactions.count + replyCount + 1)
        func order(_ first: Int, _ second: Int) { if first != second { later[first].append(second) } }
        for moment in 0..<replyCount { order(transactions.count + moment, transactions.count + moment + 1) }
        for list in writers { for (first, second) in zip(list, list.dropFirst()) { order(first, second) } }
        var lastOfConnection: [Int: Int] = [:]
        for number in executed {
            let transaction: Transaction = transactions[number]
            order(transactions.count + transaction.invokedAfter, number)
            if let moment = transaction.returnedAs { order(number, transactions.count + moment) }
            if let connection = transaction.connection, let previous = lastOfConnection.updateValue(number, forKey: connection) {
                order(previous, number)
            }
            for step in transaction.steps {
                let (list, length): (Int, Int)
                switch step {
                case .append: continue
                case .length(let read, let count): (list, length) = (read, count)
                case .last(let read, let token): (list, length) = (read, token.map { (positions[$0] ?? .max - 1) + 1 } ?? 0)
                }
                guard length <= writers[list].count else {
                    throw Violation(.serializability, "\(describe(number)) has read something that the final list lacks")
                }
                if length > 0 { order(writers[list][length - 1], number) }
                if length < writers[list].count { order(number, writers[list][length]) }
            }
        }
        return later
    }

    /// Removes vertices without predecessors (Kahn, 1962). Each vertex that remains has a remaining predecessor.
    private func checkForCycle(_ later: [[Int]]) throws(Violation) {
        var earlierCounts: [Int] = Array(repeating: 0, count: later.count)
        for vertex in later.joined() { earlierCounts[vertex] += 1 }
        var free: [Int] = later.indices.filter { earlierCounts[$0] == 0 }
        while let vertex = free.popLast() {
            for next in later[vertex] {
                earlierCounts[next] -= 1
                if earlierCounts[next] == 0 { free.append(next) }
            }
        }
        let remaining: [Int] = later.indices.filter { earlierCounts[$0] > 0 }
        guard var vertex = remaining.first else { return }
        var path: [Int] = []
        while !path.contains(vertex) {
            path.append(vertex)
            vertex = remaining.first { later[$0].contains(vertex) } ?? vertex
        }
        let cycle: [Int] = path.drop { $0 != vertex }.reversed().filter { $0 < transactions.count }
        throw Violation(
            .serializability, "each must precede the next, and the last the first: " + cycle.map(describe).joined(separator: "; ")
        )
    }

    private static func name(_ token: String) -> String { abbreviated(Array(token.utf8)) }

    private func describe(_ number: Int) -> String {
        let steps: [String] = transactions[number].steps.map { step in
            switch step {
            case .append(let list, let token, let length):
                "append \(Self.name(token)) to \(list) → \(length.map(String.init) ?? "unknown")"
            case .length(let list, let count): "length of \(list) → \(count)"
            case .last(let list, let token): "last of \(list) → \(token.map(Self.name) ?? "null")"
            }
        }
        return "[\(steps.joined(separator: ", "))]" + (transactions[number].connection.map { " on connection \($0)" } ?? "")
    }
}
