/// A channel, a pattern or a shard channel.
package struct Topic: Hashable, Sendable {
    /// The raw value is the prefix of its commands and messages.
    package enum Kind: String, CaseIterable, Sendable {
        case channel = ""
        case pattern = "p"
        case shard = "s"
    }

    package var kind: Kind
    package var name: String

    package init(_ kind: Kind, _ name: String) { (self.kind, self.name) = (kind, name) }

    /// Whether a subscriber of this topic gets the messages of a channel or shard channel.
    package func covers(_ channel: Topic) -> Bool {
        kind == .pattern ? channel.kind == .channel && Glob(name).matches(channel.name) : self == channel
    }
}

/// One of the commands that subscribe and unsubscribe.
package struct SubscriptionCommand: Sendable {
    package let kind: Topic.Kind
    package let subscribes: Bool
    private let names: [String]

    package init?(_ words: Words) {
        switch words[0] {
        case "SUBSCRIBE", "UNSUBSCRIBE", "KV.SUBSCRIBE": kind = .channel
        case "PSUBSCRIBE", "PUNSUBSCRIBE": kind = .pattern
        case "SSUBSCRIBE", "SUNSUBSCRIBE": kind = .shard
        default: return nil
        }
        subscribes = !words[0].hasSuffix("UNSUBSCRIBE")
        names = words[0] == "KV.SUBSCRIBE" ? [words[1]] : Array(words.dropFirst())
    }

    /// Changes a client's topics. Returns the parts of each confirmation.
    @discardableResult func apply(to topics: inout [Topic]) -> [[Answer]] {
        let all: [String] = names.isEmpty ? topics.filter { $0.kind == kind }.map(\.name).sorted() : names
        var confirmations: [[Answer]] = []
        for name in all.isEmpty ? [nil] : all.map(Optional.some) {
            if let name {
                topics.removeAll { $0 == Topic(kind, name) }
                if subscribes { topics.append(Topic(kind, name)) }
            }
            let count: Int = topics.count { ($0.kind == .shard) == (kind == .shard) }
            let word: String = kind.rawValue + (subscribes ? "subscribe" : "unsubscribe")
            confirmations.append([.text(word), name.map(Answer.text) ?? .null, .integer(count)])
        }
        return confirmations
    }
}
