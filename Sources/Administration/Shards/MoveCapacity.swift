import Client
import Database

/// Compares a plan with `maxmemory`. A target that exceeds it evicts its own keys or refuses its clients' writes.
package enum MoveCapacity {
    /// Describes the first target that would exceed the limit; nil if the plan fits.
    ///
    /// - Parameters:
    ///   - shardBytes: each shard's data now.
    ///   - limit: 0 for none.
    package static func excess(of moves: [PlannedMove], slotBytes: [Int], shardBytes: [Int], limit: Int) -> String? {
        var bytes: [Int] = shardBytes
        for move in moves where limit > 0 {
            let moved: Int = move.slots.ranges.joined().reduce(0) { $0 + slotBytes[$1] }
            bytes[move.source.rawValue] -= moved
            bytes[move.target.rawValue] += moved
            if moved > 0, case let total = bytes[move.target.rawValue], total > limit {
                return
                    "shard \(move.target) would have \(byteSize(Int64(total))) of data, and maxmemory is \(byteSize(Int64(limit)))"
            }
        }
        return nil
    }

}
