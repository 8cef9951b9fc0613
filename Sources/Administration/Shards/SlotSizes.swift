import Base
import Client
import Database
import RESP

/// The keys and bytes of every slot, from KV.SHARD SIZES. Clients keep writing meanwhile, so the numbers are estimates.
struct SlotSizes {

    private(set) var keys: [Int] = Array(repeating: 0, count: KeySlot.count)
    private(set) var bytes: [Int] = Array(repeating: 0, count: KeySlot.count)

    init(of shards: [ShardProgress], _ service: ShardService, isShown: Bool) throws(Failure) {
        var bar: ProgressBar = ProgressBar("measuring", isWanted: isShown)
        defer { bar.clear() }
        var counted: Int = 0
        for shard in shards where !shard.slots.isEmpty {
            var cursor: Int = 0
            repeat {
                let parts: [Reply] = try service.ask(shard.shard, ["KV.SHARD", "SIZES", "\(cursor)"]).elements ?? []
                guard parts.count == 3, let slots = parts[1].elements else { throw SlotSizes.unexpected }
                cursor = try SlotSizes.number(parts[0])
                counted += try add(slots: slots)
                bar.show(counted, of: shards.reduce(0) { $0 + $1.keys }, keys: counted)
            } while cursor != 0
        }
    }

    func keys(in slots: SlotSet) -> Int { slots.ranges.joined().reduce(0) { $0 + keys[$1] } }
    func bytes(in slots: SlotSet) -> Int { slots.ranges.joined().reduce(0) { $0 + bytes[$1] } }

    /// Returns the number of keys.
    private mutating func add(slots: [Reply]) throws(Failure) -> Int {
        var total: Int = 0
        for index in stride(from: 0, to: slots.count - 2, by: 3) {
            let (slot, count): (Int, Int) = (try SlotSizes.number(slots[index]), try SlotSizes.number(slots[index + 1]))
            if slot >= KeySlot.count { throw SlotSizes.unexpected }
            keys[slot] += count
            bytes[slot] += try SlotSizes.number(slots[index + 2])
            total += count
        }
        return total
    }

    private static let unexpected: Failure = Failure("unexpected reply to KV.SHARD SIZES; the server may run another kvd version")

    private static func number(_ reply: Reply) throws(Failure) -> Int {
        guard case .integer(let number) = reply, number >= 0 else { throw unexpected }
        return Int(number)
    }
}
