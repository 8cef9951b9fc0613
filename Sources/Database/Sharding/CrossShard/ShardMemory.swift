import Base

/// Whether a shard can store more data, as its vote tells the home of a transaction.
enum ShardMemory: Equatable {
    case available
    /// It refuses new data with this error, but lets a queue drain into it.
    case full(String)
    /// It refuses that too.
    case exhausted(String)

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

    /// Empty if it is `available`. Otherwise UInt8 1 if it is `exhausted` or else 0, and the error.
    init(encoded: ByteView, isTyped: Bool) {
        if encoded.isEmpty {
            self = .available
        } else if isTyped {
            self = encoded[0] == 1 ? .exhausted(encoded.dropFirst(1).text) : .full(encoded.dropFirst(1).text)
        } else {
            self = UntypedTransactions.memory(encoded.text)
        }
    }

    func encoded(isTyped: Bool) -> [UInt8] {
        guard let error = refusal(onlyDrains: false) else { return [] }
        return (isTyped ? [self == .exhausted(error) ? 1 : 0] : []) + error.utf8
    }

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
