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

    /// The largest key that can move; nil for any. Before cluster version 6 a key moves in one piece of at most 64 MiB, and each
    /// node needs up to five times its size for that.
    ///
    /// - Parameter infos: the INFO of each shard's leader.
    package static func keyBytesMax(infos: [String]) -> Int? {
        func number(_ name: String, in info: String) -> Int {
            info.split(whereSeparator: \.isNewline).first { $0.hasPrefix("\(name):") }.flatMap {
                Int($0.dropFirst(name.count + 1))
            } ?? 0
        }
        if infos.allSatisfy({ number("cluster_version", in: $0) >= ClusterVersion.largeKeyMoves.rawValue }) { return nil }
        return infos.reduce(64 << 20) { limit, info in
            let memory: Int = number("node_memory_limit_bytes", in: info)
            return memory == 0 ? limit : min(limit, max(0, memory - number("node_memory_used_bytes", in: info)) / 5)
        }
    }
}
