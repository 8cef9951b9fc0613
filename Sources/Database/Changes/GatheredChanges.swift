import Base
import RESP

/// The entries of a transaction's gathered commands. The home has captured them, but each key's entries must take the way of its
/// earlier and later ones. So they travel to the key's shard with the commit, between the growth and the `ShippedValues`:
///
///     UInt8 255 | varint length | for each of the home's rules: `ChangeStream` | varint length, `ChangeEntry`s
struct GatheredChanges {
    /// No record of `ShippedValues` begins with it.
    private static let mark: UInt8 = 255
    private static let growthBytes: Int = 8

    private var streams: [ChangeStream] = []
    /// The entries for each of `streams`.
    private var entries: [ShardID: [ByteBuffer]] = [:]

    /// Copies the pending entries.
    ///
    /// - Parameter keys: all keys that the commands could use.
    init(of keys: [(name: [UInt8], owner: ShardID)], _ execution: Execution) {
        let rules: [ChangeCapture.ActiveRule] = execution.changeCapture.rules
        guard !rules.isEmpty, let first = keys.first else { return }
        streams = rules.map(\.rule.stream)
        let owners: [[UInt8]: ShardID] = Dictionary(keys.map { ($0.name, $0.owner) }, uniquingKeysWith: min)
        for (position, active) in rules.enumerated() {
            ChangeEntry.forEach(in: active.pending.view) { entry in
                let owner: ShardID = owners[entry.key.array] ?? first.owner
                let buffers: [ByteBuffer] = entries[owner] ?? rules.map { _ in ByteBuffer(capacity: 64) }
                entry.append(to: buffers[position])
                entries[owner] = buffers
            }
        }
    }

    func byteCount(for shard: ShardID) -> Int { entries[shard]?.reduce(0) { $0 + $1.count } ?? 0 }

    /// - Parameter changes: the payloads of the commits.
    func adding(to changes: [ShardID: [UInt8]]) -> [ShardID: [UInt8]] {
        if streams.isEmpty { return changes }
        var all: [ShardID: [UInt8]] = changes
        for shard in Set(changes.keys).union(entries.keys) {
            let body: [UInt8] = ByteBuffer.bytes { buffer in
                for (position, stream) in streams.enumerated() {
                    stream.append(to: buffer)
                    buffer.append(word: entries[shard]?[position].view ?? .empty)
                }
            }
            let part: [UInt8] = ByteBuffer.bytes { buffer in
                buffer.append(byte: GatheredChanges.mark)
                buffer.append(word: body)
            }
            all[shard, default: [UInt8](repeating: 0, count: GatheredChanges.growthBytes)].insert(
                contentsOf: part, at: GatheredChanges.growthBytes)
        }
        return all
    }

    /// Makes the entries at the start of `payload` pending in the keys' shard.
    ///
    /// - Returns: the rest of the payload, and the bits of the rules that the home did not have when it ran the commands.
    static func take(from payload: ByteView, _ execution: Execution) -> (values: ByteView, unknownRules: UInt32) {
        let capture: ChangeCapture = execution.changeCapture
        var (outer, unknown): (ByteReader, UInt32) = (ByteReader(payload), .max)
        guard execution.clusterVersion >= .changeStreams, outer.integer(UInt8.self) == mark, let body = outer.word() else {
            return (payload, unknown)
        }
        var reader: ByteReader = ByteReader(body)
        while let stream = ChangeStream(&reader), let entries = reader.word(), ChangeEntry.areWellFormed(entries) {
            guard let position = capture.rules.firstIndex(where: { $0.rule.stream.name == stream.name }) else { continue }
            unknown &= ~(1 << position)
            ChangeEntry.forEach(in: entries) { capture.add($0, to: capture.rules[position], execution) }
        }
        return (payload.dropFirst(outer.offset), unknown)
    }

    /// Call for each value that a commit stores. A rule that was created during the transaction has missed its events.
    static func noteStored(_ key: ByteView, in database: Int, unknownRules: UInt32, _ execution: Execution) {
        let capture: ChangeCapture = execution.changeCapture
        let bits: UInt32 = capture.rules(for: key, in: database, event: nil) & unknownRules
        for (position, active) in capture.rules.enumerated() where bits & 1 << position != 0 {
            capture.addLoss(to: active, execution)
        }
    }
}
