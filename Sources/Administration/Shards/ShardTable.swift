import ArgumentParsing
import Base
import Client
import Database

/// `kvctl shard list`. A shard that does not respond is reported, and does not hide the others.
struct ShardTable {
    private var rows: [Fields] = []
    private var notes: String = ""

    static func run(_ values: Values) throws(Failure) -> Int32 {
        let service: ShardService = try ShardService(values, patience: .milliseconds(2000))
        var table: ShardTable = ShardTable()
        var problems: [String] = []
        let listings: [ShardListing] = try ShardListing.all(at: try Servers.connect(values).address)
        let leaderless: [ShardID: Failure] = service.leaderlessShards()
        for listing in listings {
            do throws(Failure) {
                if let failure = leaderless[listing.shard] { throw failure }
                let progress: ShardProgress = try service.progress(of: listing.shard)
                table.add(listing, progress, leader: service.leaderID(of: listing.shard))
            } catch {
                table.add(listing, nil, leader: nil)
                problems.append(error.message)
            }
        }
        Report(["shards": table.rows], text: TextTable(table.rows).text + table.notes).print(values)
        if !problems.isEmpty { throw Failure(problems.joined(separator: "; ")) }
        return 0
    }

    private mutating func add(_ listing: ShardListing, _ progress: ShardProgress?, leader: Int?) {
        let slots: SlotSet = progress?.slots ?? listing.slots
        let move: ShardProgress.Move? = progress?.move
        rows.append([
            "shard": Column("SHARD", listing.shard),
            "state": Column("STATE", progress?.status ?? "unavailable"),
            "leader": Column("LEADER", leader, absent: "none"),
            "nodes": Column("NODES", listing.members.map(\.id), text: "\(listing.members.count)"),
            "keys": Column("KEYS", progress?.keys),
            "bytes": Column("DATA", bytes: progress?.bytes),
            nil: Column("SLOTS", slots.count),
            "slots": Column("RANGES", slots, text: slots.summary),
            "move": move?.id == 0 ? nil : move?.fields,
        ])
        guard let progress, let move, move.source == listing.shard.rawValue else { return }
        if !move.failure.isEmpty {
            notes += "the last move of \(move.title) was aborted: \(move.failure)\n"
        } else if !progress.isIdle {
            notes += "moving \(move.status)\n"
        }
    }
}
