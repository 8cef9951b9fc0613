import Base
import RESP

/// What a healthy shard knows that the replacement or removal of a lost one depends on: the reply to KV.SHARD DESCRIBE.
///
///     UInt8 format | UInt8 cluster version | UInt8 flags | UInt64 hash seed | UInt64 generation | three lists of words:
///     the `ShardRecord`, the `SlotMove` and the system key of the rules; the `ShardMembers` of the others; the `UnfinishedTransaction`s
package struct ShardDescription {
    private static let format: UInt8 = 1

    package let record: ShardRecord
    let version: ClusterVersion
    /// The flags 1 and 2.
    let isChangingRules: Bool
    let isImporting: Bool
    let seed: UInt64
    /// The highest generation that it knows of any shard.
    let generation: UInt64
    let move: SlotMove
    /// Empty if the cluster has never had rules.
    let placement: [UInt8]
    package let directory: [ShardMembers]
    package let unfinished: [UnfinishedTransaction]

    var rules: PlacementRules { placement.withView(PlacementStore.rules) ?? PlacementRules() }
    var rulesGeneration: UInt64 { placement.withView(PlacementStore.generation) }

    package init?(_ bytes: ByteView) {
        var reader: ByteReader = ByteReader(bytes)
        guard let head = reader.bytes(3), head[0] == ShardDescription.format, let seed = reader.integer(UInt64.self),
            let generation = reader.integer(UInt64.self), generation < StateLoader.counterLimit, let own = reader.words(),
            own.count == 3, let record = own[0].withView(ShardRecord.init), let directory = reader.words(),
            let unfinished = reader.words()
        else { return nil }
        self.record = record
        self.seed = seed
        self.generation = generation
        version = ClusterVersion(rawValue: head[1])
        isChangingRules = head[2] & 1 != 0
        isImporting = head[2] & 2 != 0
        move = own[1].withView(SlotMove.init) ?? SlotMove.none
        placement = own[2]
        self.directory = directory.compactMap { $0.withView(ShardMembers.init) }
        self.unfinished = unfinished.compactMap { $0.withView(UnfinishedTransaction.init) }
    }

    package static func encode(_ machine: StateMachine, about lost: ShardID) -> [UInt8] {
        let (execution, shard): (Execution, ShardState) = (machine.execution, machine.execution.shardState)
        let generations: [UInt64] = machine.nodesWithSessions.filter(machine.isSenderOfMessages).compactMap {
            machine.lastApplied(of: $0)?.incarnation.rawValue
        }
        let lists: [[[UInt8]]] = [
            [shard.record.encoded, shard.moves.move.encoded, execution.systemValue(.placement, .empty)?.array ?? []],
            shard.record.slots.shards.compactMap(shard.members).map { ByteBuffer.bytes($0.encode) },
            UnfinishedTransaction.all(in: machine, with: lost).map(\.encoded),
        ]
        return ByteBuffer.bytes { buffer in
            buffer.append([
                format, machine.clusterVersion.rawValue,
                (execution.ruleChange.isUndecided ? 1 : 0) | (execution.isImporting ? 2 : 0),
            ])
            buffer.append(integer: machine.seed)
            buffer.append(integer: generations.reduce(shard.record.generation, max))
            for list in lists { buffer.append(words: list) }
        }
    }
}
