import Base
import ReferenceModel

/// The messages and key writes of the whole run, for the checks of what nodes push to their clients.
final class PushLog {
    private(set) var messages: [Message] = []
    /// The writes of each key, each with the index of its entry.
    private(set) var writes: [String: [(index: UInt64, writer: ClientID?)]] = [:]
    /// The last entry that flushed or swapped a database of the model.
    private(set) var lastFlush: UInt64 = 0
    /// What clients have sent to the volatile channel.
    var volatileTexts: Set<String> = []

    /// Call after each entry.
    func note(_ model: Model) {
        messages += model.pubSub.published
        for write in model.pubSub.keyWrites {
            if let key = write.key {
                writes[key, default: []].append((model.index, write.writer))
            } else {
                lastFlush = model.index
            }
        }
    }
}

extension TypedReply {
    /// The bulk strings of an array, with an empty string for any other element.
    var texts: [String] {
        guard case .array(let parts) = reply else { return [] }
        return parts.map { if case .bulk(let bytes) = $0 { bytes.text } else { "" } }
    }

    var isMessage: Bool {
        guard case .array(let parts) = reply, case .bulk(let word)? = parts.first else { return false }
        return word.count <= 8 && word.suffix(7).elementsEqual("message".utf8)
    }
}
