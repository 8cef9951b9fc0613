import Base
import Client
import Database
import RESP

/// Asks the healthy shards about one that is down, and tells them to go on without it.
struct LostShard {
    let shard: ShardID
    private let service: ShardService
    /// The other shards, apart from those that are lost too.
    let healthy: [ShardID]

    init(_ shard: ShardID, alsoLost: [ShardID] = [], count: Int, _ service: ShardService) {
        self.shard = shard
        self.service = service
        healthy = (0..<count).map { ShardID($0) }.filter { $0 != shard && !alsoLost.contains($0) }
    }

    /// A leader of the shard that one of the others hears; nil once they have all given up waiting for one.
    func leader() throws(Failure) -> Int? {
        for other in healthy {
            let leader: Int = try service.wait(orFail: "shard \(other) still waits for a leader of shard \(shard); try again") {
                () throws(Failure) -> Int? in
                let listed: Reply? = try service.ask(other, ["KV.SHARDS"]).elements?.dropFirst(shard.rawValue).first
                let leader: Int = listed?.number(named: "leader") ?? 0
                return leader == 0 && listed?.number(named: "available") == 1 ? nil : leader
            }
            if leader > 0 { return leader }
        }
        return nil
    }

    /// Whether the shard is down and owns no slots. With slots, a removal has to wait for it.
    func isRemovable() throws(Failure) -> Bool {
        guard try leader() == nil, let listing = try service.listings().first(where: { $0.shard == shard }) else { return false }
        if listing.slots.isEmpty { return true }
        Console.error("shard \(shard) is down and owns slots. If it is lost, run 'kvctl shard replace \(shard)' first\n")
        return false
    }

    func descriptions() throws(Failure) -> [ShardDescription] {
        var all: [ShardDescription] = []
        for other in healthy {
            guard case .bulk(let bytes) = try ask(other, "DESCRIBE", Array("\(shard)".utf8)),
                let description = bytes.withView(ShardDescription.init), description.record.shard == other
            else { throw Failure("unexpected reply to KV.SHARD DESCRIBE; use the kvctl of the nodes' release") }
            all.append(description)
        }
        return all
    }

    @discardableResult func ask(_ other: ShardID, _ subcommand: String, _ argument: [UInt8]) throws(Failure) -> Reply {
        try service.ask(other, bytes: [Array("KV.SHARD".utf8), Array(subcommand.utf8), argument])
    }

    /// Removes the shard, which must be the last one. Returns the JSON fields of the result.
    func drop(isDryRun: Bool, isShown: Bool, willLeave: () throws(Failure) -> Void) throws(Failure) -> Fields {
        let all: [ShardDescription] = try descriptions()
        let slots: SlotMap = all.reduce(all[0].record.slots) { $0.merging($1.record.slots) }
        if slots.shardCount != shard.rawValue + 1 { throw Failure("the shards have changed meanwhile; run the command again") }
        if case let owned = slots.slots(of: shard), !owned.isEmpty {
            throw Failure(
                "shard \(shard) is down and owns \(counted(owned.count, "slot")). Start its nodes, or run 'kvctl shard replace "
                    + "\(shard)' first")
        }
        let unfinished: Report = ReplacementReport.report(all.flatMap(\.unfinished))
        if isShown {
            let verb: String = isDryRun ? "would be" : "is"
            Console.output("shard \(shard) is down and owns no slots, so it \(verb) removed without its help\n")
            Console.output(unfinished.text)
        }
        if !isDryRun {
            try willLeave()
            try ask(.first, "DROP", slots.encoded)
        }
        return ["dryRun": isDryRun, "moves": [Fields]()] + unfinished.fields
    }
}
