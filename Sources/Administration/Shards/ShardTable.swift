import ArgumentParsing
import Base
import Client
import Database

/// `kvctl shard list`. A shard that does not respond is reported, and does not hide the others.
struct ShardTable {
    private var rows: [(listing: ShardListing, progress: ShardProgress?, leader: Int?)] = []
    private var problems: [String] = []

    static func run(_ values: Values) throws(Failure) -> Int32 {
        let table: ShardTable = try ShardTable(try ShardService(values, patience: .milliseconds(2000)), values)
        Console.output(values[Tool.json] ? table.json : table.text)
        if !table.problems.isEmpty { throw Failure(table.problems.joined(separator: "; ")) }
        return 0
    }

    private init(_ service: ShardService, _ values: Values) throws(Failure) {
        for listing in try ShardListing.all(at: try Servers.connect(values).address) {
            do throws(Failure) {
                let progress: ShardProgress = try service.progress(of: listing.shard)
                rows.append((listing, progress, service.leaderID(of: listing.shard)))
            } catch {
                rows.append((listing, nil, nil))
                problems.append(error.message)
            }
        }
    }

    private var text: String {
        var notes: String = ""
        var cells: [[String]] = []
        for (listing, progress, leader) in rows {
            let slots: SlotSet = progress?.slots ?? listing.slots
            cells.append([
                "\(listing.shard)", progress?.status ?? "unavailable", leader.map { "\($0)" } ?? "none",
                "\(listing.members.count)",
                progress.map { "\($0.keys)" } ?? "-", progress.map { byteSize(Int64($0.bytes)) } ?? "-", "\(slots.count)",
                slots.summary,
            ])
            guard let progress, case let move = progress.move, move.source == listing.shard.rawValue else { continue }
            if !move.failure.isEmpty {
                notes += "the last move of \(move.title) was aborted: \(move.failure)\n"
            } else if !progress.isIdle {
                notes += "moving \(move.title): \(move.state), \(byteSize(Int64(move.bytes))) sent\n"
            }
        }
        return TextTable(["SHARD", "STATE", "LEADER", "NODES", "KEYS", "DATA", "SLOTS", "RANGES"], cells).text + notes
    }

    private var json: String {
        let list: [String] = rows.map { listing, progress, leader in
            JSON.object([
                ("shard", "\(listing.shard)"), ("state", JSON.string(progress?.status ?? "unavailable")),
                ("leader", leader.map { "\($0)" } ?? "null"), ("nodes", JSON.list(listing.members.map { "\($0.id)" })),
                ("keys", progress.map { "\($0.keys)" } ?? "null"), ("bytes", progress.map { "\($0.bytes)" } ?? "null"),
                ("slots", JSON.string("\(progress?.slots ?? listing.slots)")),
                ("move", progress.flatMap { $0.move.id == 0 ? nil : ShardTable.json($0.move) } ?? "null"),
            ])
        }
        return JSON.object([("shards", JSON.list(list))]) + "\n"
    }

    private static func json(_ move: ShardProgress.Move) -> String {
        JSON.object([
            ("id", "\(move.id)"), ("source", "\(move.source)"), ("target", "\(move.target)"),
            ("slots", JSON.string("\(move.slots)")),
            ("phase", JSON.string(move.phase)), ("permille", "\(move.permille)"), ("bytes", "\(move.bytes)"),
            ("failure", move.failure.isEmpty ? "null" : JSON.string(move.failure)),
        ])
    }
}
