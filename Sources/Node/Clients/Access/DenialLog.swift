import Base
import Database
import RESP

/// Recent access denials of this node's clients (ACL LOG). Not replicated.
struct DenialLog {
    private struct Item {
        let id: Int
        let denial: Denial
        let context: Denial.Context
        /// Milliseconds since 1970.
        let created: Int64
        var updated: Int64 = 0
        var count = 0
        var client = ""
    }

    /// Newest last.
    private var items: [Item] = []
    private var nextID = 0

    /// Adds a denial. If it matches one of the last ten entries and that entry is at most a minute old, that entry counts it
    /// instead.
    mutating func note(_ denial: Denial, _ context: Denial.Context, client: String, now: Int64, limit: Int) {
        let same = items.suffix(10).lastIndex { item in
            guard item.denial.reason == denial.reason, item.context == context, now - item.updated <= 60_000 else { return false }
            return item.denial.object == denial.object && item.denial.user == denial.user
        }
        var item = same.map { items.remove(at: $0) } ?? Item(id: nextID, denial: denial, context: context, created: now)
        if same == nil { nextID += 1 }
        item.count += 1
        item.updated = now
        item.client = String(client.prefix(1024))
        items.append(item)
        items.removeFirst(max(0, items.count - limit))
    }

    mutating func reset() { items = [] }

    /// Writes the newest `count` entries as a reply.
    func write(_ count: Int, now: Int64, to writer: ReplyWriter) {
        writer.array(min(count, items.count))
        for item in items.suffix(count).reversed() {
            writer.map(10)
            writer.bulk("count")
            writer.integer(item.count)
            writer.bulk("reason")
            writer.bulk(text: item.denial.noun)
            writer.bulk("context")
            writer.bulk(text: item.context.rawValue)
            writer.bulk("object")
            item.denial.object.withView { writer.bulk($0) }
            writer.bulk("username")
            item.denial.user.withView { writer.bulk($0) }
            writer.bulk("age-seconds")
            writer.double(Double(now - item.updated) / 1000)
            writer.bulk("client-info")
            writer.bulk(text: item.client)
            writer.bulk("entry-id")
            writer.integer(item.id)
            writer.bulk("timestamp-created")
            writer.integer(item.created)
            writer.bulk("timestamp-last-updated")
            writer.integer(item.updated)
        }
    }
}
