/// The indexes of the subscriptions and of the message history, both of which are stored in system keys.
struct PubSubState {
    private let seed: UInt64
    var subscriptions: SubscriptionIndex
    /// Outside shard 0: the `SubscriberCount`s. Each is one subscriber, which has the count in place of its connection.
    var counts: SubscriptionIndex
    var history: MessageHistory

    init(seed: UInt64) {
        self.seed = seed
        subscriptions = SubscriptionIndex(seed: seed)
        counts = SubscriptionIndex(seed: seed)
        history = MessageHistory(seed: seed)
    }

    mutating func clearCounts() { counts = SubscriptionIndex(seed: seed) }
    mutating func clearSubscriptions() { subscriptions = SubscriptionIndex(seed: seed) }
    mutating func clearHistory() { history = MessageHistory(seed: seed) }
}

extension Execution {
    /// The subscription index. It is read-only here, because subscribing and unsubscribing must also update the system keys.
    package var subscriptions: SubscriptionIndex { @inline(__always) _read { yield pubSub.subscriptions } }
}
