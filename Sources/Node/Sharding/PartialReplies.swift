import Base
import Database

/// The replies of several shards to one read, which the node holds until the last has arrived.
final class PartialReplies {
    private(set) var replies: [[UInt8]]
    private let charge: MemoryCharge

    init(count: Int, _ account: MemoryAccount) {
        replies = Array(repeating: [], count: count)
        charge = MemoryCharge(to: account)
    }

    /// Stores an error instead if the replies together exceed their share of the account. Merging copies them once more.
    func set(_ reply: ByteView, at position: Int) {
        let limit: Int = charge.account.shareBytes(holding: charge.bytes)
        if reply.count > MemoryAccount.shareBytesMin && charge.bytes + reply.count > limit {
            replies[position] = Array("-\(ErrorText.replyTooLarge(limit: limit, wasExecuted: false))\r\n".utf8)
            return
        }
        replies[position] = reply.array
        charge.bytes += reply.count
    }

    /// Returns the replies for merging. The merged reply takes over their charge.
    func take() -> [[UInt8]] {
        charge.bytes = 0
        return exchange(&replies, with: [])
    }
}
