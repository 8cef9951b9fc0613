/// Why a transaction across shards is aborted.
struct TransactionRefusal {
    /// The error for the client. No decision depends on it.
    let text: String
    let retry: RetryCause?

    init(_ text: String, retry: RetryCause? = nil) {
        self.text = text
        self.retry = retry
    }

    static func otherReplies(limit: Int) -> TransactionRefusal {
        TransactionRefusal(ErrorText.otherReplies(limit: limit), retry: .otherReplies)
    }
}

/// A refusal after which the origin sends the transaction again. Raw values are part of the log format.
package enum RetryCause: UInt8 {
    /// Other replies hold the memory that it needs.
    case otherReplies = 1
    /// Its elements exceed `cross-shard-max-bytes`, so it needs `TransactionOptions.copiesElements`.
    case largeElements = 2
}
