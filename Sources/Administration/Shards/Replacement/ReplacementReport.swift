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
    var unfinished: Report { ReplacementReport.report(plan.unfinished) }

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
        return text + unfinished.text
    }

    var fields: Fields {
        let origin: Fields = [
            "shard": plan.shard, "source": source?.origin, "index": source?.index, "time": source?.time, "keys": keys,
        ]
        return origin + account.fields + ["emptySlots": emptySlots] + unfinished.fields
    }

    static func report(_ transactions: [UnfinishedTransaction]) -> Report {
        let rows: [Fields] = transactions.map { transaction in
            let quoted: String = transaction.keys.map { ReplyText.quoted($0) }.joined(separator: " ")
            return [
                "home": Column("HOME", transaction.home),
                "id": Column("ID", transaction.id),
                "shard": Column("MISSING IN SHARD", transaction.shard),
                "keys": Column("KEYS THERE", transaction.keys.map { String(decoding: $0, as: UTF8.self) }, text: quoted),
            ]
        }
        let table: TextTable = TextTable(Array(rows.prefix(shownTransactionsMax)))
        var text: String = rows.isEmpty ? "" : "these transactions were still open, and may be partial:\n" + table.text
        if rows.count > table.rowCount { text += "and \(rows.count - table.rowCount) more, which --json lists\n" }
        return Report(["transactions": rows], text: text)
    }
}
