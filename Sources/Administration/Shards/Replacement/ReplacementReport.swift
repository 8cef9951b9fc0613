import Base
import Client
import Database
import Transfer

/// What a replacement restores, and what may be lost.
struct ReplacementReport {
    private static let shownTransactionsMax: Int = 20

    let plan: ReplacementPlan
    /// The source's origin and last entry; nil for an empty shard.
    let source: (origin: String, index: LogIndex, time: WallTime)?
    let account: KeyAccount

    private var keys: Int { account.written }

    /// The shard's slots that start empty.
    var emptySlots: SlotSet { plan.slots.slots(of: plan.shard).subtracting(plan.restoredSlots) }

    var text: String {
        var text: String = "shard \(plan.shard) starts empty\n"
        if let source {
            text = "shard \(plan.shard) gets \(counted(keys, "key")) from \(source.origin), through entry \(source.index)\n"
            text += account.text + "\n"
            text += "may be lost: its writes after \(CommandText.text(source.time)), and its part of transactions since then\n"
        }
        if !emptySlots.isEmpty { text += "lost: all keys of \(counted(emptySlots.count, "slot")) (\(emptySlots.summary))\n" }
        return text + ReplacementReport.text(plan.unfinished)
    }

    var fields: [(String, String)] {
        [
            ("shard", "\(plan.shard)"), ("source", source.map { JSON.string($0.origin) } ?? "null"),
            ("index", source.map { "\($0.index)" } ?? "null"), ("time", source.map { "\($0.time.milliseconds)" } ?? "null"),
            ("keys", "\(keys)"), account.field, ("emptySlots", JSON.string("\(emptySlots)")),
            ("transactions", ReplacementReport.json(plan.unfinished)),
        ]
    }

    static func text(_ transactions: [UnfinishedTransaction]) -> String {
        if transactions.isEmpty { return "" }
        let rows: [[String]] = transactions.prefix(shownTransactionsMax).map {
            ["\($0.home)", "\($0.id)", "\($0.shard)", $0.keys.map { ReplyText.quoted($0) }.joined(separator: " ")]
        }
        let rest: Int = transactions.count - rows.count
        return "these transactions were still open, and may be partial:\n"
            + TextTable(["HOME", "ID", "MISSING IN SHARD", "KEYS THERE"], rows).text
            + (rest > 0 ? "and \(rest) more, which --json lists\n" : "")
    }

    static func json(_ transactions: [UnfinishedTransaction]) -> String {
        JSON.list(
            transactions.map { transaction in
                let keys: [String] = transaction.keys.map { JSON.string(String(decoding: $0, as: UTF8.self)) }
                return JSON.object([
                    ("home", "\(transaction.home)"), ("id", "\(transaction.id)"), ("shard", "\(transaction.shard)"),
                    ("keys", JSON.list(keys)),
                ])
            })
    }
}
