import Base

/// Whether a shard can store more data, as its vote tells the home of a transaction.
enum ShardMemory: Equatable {
    case available
    /// It refuses new data with this error, but lets a queue drain into it.
    case full(String)
    /// It refuses that too.
    case exhausted(String)

    /// Every release since cluster version 6 sends only the error, and ends it like this if the shard is `exhausted`. So these words are
    /// a part of the vote's format.
    static let exhaustedEnding: String =
        "field TTLs and moves between shards stop at 90 %. The command was not executed. Delete data or add memory."

    init(_ execution: Execution) {
        let budget: MemoryBudget = execution.budget
        if !budget.isExhausted {
            self = .available
        } else if execution.clusterVersion >= .drainingAtMemoryLimit && budget.drainRemaining <= 0 {
            self = .exhausted(ErrorText.drainLimit(budget))
        } else {
            self = .full(budget.refusal)
        }
    }

    init(encoded: ByteView) {
        let error: String = encoded.text
        self = error.isEmpty ? .available : error.hasSuffix(ShardMemory.exhaustedEnding) ? .exhausted(error) : .full(error)
    }

    var encoded: [UInt8] { Array((refusal(onlyDrains: false) ?? "").utf8) }

    /// The error for a transaction that would grow the shard's data.
    ///
    /// - Parameter onlyDrains: the transaction only moves elements or sets TTLs.
    func refusal(onlyDrains: Bool) -> String? {
        switch self {
        case .available: nil
        case .full(let error): onlyDrains ? nil : error
        case .exhausted(let error): error
        }
    }
}
