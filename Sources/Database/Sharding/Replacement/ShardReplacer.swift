import Base
import RESP

/// What one healthy shard must do for a replacement: the argument of KV.SHARD REPLACE.
///
///     UInt8 shard count | UInt8 1 if it sends the settings | UInt64 generation | UInt64 epoch | `ShardMembers`
package struct ReplacementOrder: Equatable, Sendable {
    /// The new shard.
    package let members: ShardMembers
    let generation: UInt64
    /// The number of shards for which the new one was built.
    let shardCount: Int
    let sendsSettings: Bool
    /// The epoch with which this shard takes the slots that it has received from the lost one; 0 to abort that move.
    let epoch: UInt64

    package var encoded: [UInt8] {
        ByteBuffer.bytes { buffer in
            buffer.append([UInt8(shardCount), sendsSettings ? 1 : 0])
            buffer.append(integer: generation)
            buffer.append(integer: epoch)
            members.encode(into: buffer)
        }
    }
}

extension ReplacementOrder {
    package init?(_ bytes: ByteView) {
        var reader: ByteReader = ByteReader(bytes)
        guard let head = reader.bytes(2), let generation = reader.integer(UInt64.self), let epoch = reader.integer(UInt64.self),
            max(generation, epoch) < StateLoader.counterLimit, let members = ShardMembers(bytes.dropFirst(reader.offset))
        else { return nil }
        self.init(members: members, generation: generation, shardCount: Int(head[0]), sendsSettings: head[1] == 1, epoch: epoch)
    }
}

/// Cuts a lost shard off, and lets its replacement join (docs/internals/shard-replacement.md). Since cluster version 6.
struct ShardReplacer {
    private let machine: StateMachine
    private var execution: Execution { machine.execution }
    private var shard: ShardState { execution.shardState }

    init(_ machine: StateMachine) { self.machine = machine }

    // MARK: in the healthy shards

    /// Returns the reason if it is refused.
    func replace(_ order: ReplacementOrder) -> String? {
        let lost: ShardID = order.members.shard
        guard shard.record.isOther(lost), order.shardCount == shard.record.slots.shardCount else {
            return "the shards have changed since the replacement of shard \(lost) was built; run the command again"
        }
        if shard.members(of: lost)?.identity == order.members.identity { return nil }
        if order.generation <= machine.lastApplied(of: lost.sender)?.incarnation.rawValue ?? 0 {
            return "another replacement of shard \(lost) has begun meanwhile"
        }
        if shard.moves.move.peer == lost && shard.moves.move.phase == .ready && order.epoch > 0 {
            shard.moves.target.take(epoch: order.epoch, execution)
        }
        sever(lost, reason: "shard \(lost) was replaced")
        execution.setShardMembers(order.members)
        machine.beginSession(of: lost.sender, Incarnation(order.generation))
        if order.sendsSettings { SettingsCopy(machine).resend(to: lost) }
        execution.send(ShardMessage(kind: .welcome, payload: shard.record.slots.encoded), to: lost)
        return nil
    }

    /// Ends everything that waits for a shard, and drops the messages for it. Their numbers begin again.
    func sever(_ lost: ShardID, reason: String) {
        if shard.moves.move.peer == lost {
            shard.moves.source.abort(reason, execution)
            shard.moves.target.abort(reason, execution)
        }
        if lost == .first { RuleChanger(execution).abandon(reason) } else { RuleChanger(execution).abort(reason) }
        shard.transactions.coordinator.sever(lost, execution)
        shard.transactions.participant.releaseShares(of: lost, execution)
        MessageParts.drop(from: lost, execution)
        execution.changeQueues.sever(lost, execution)
        execution.removeOutbox(for: lost)
        stopAwaiting(lost)
    }

    // MARK: in the new shard

    func receive(_ message: ShardMessage, from sender: ShardID) {
        if machine.clusterVersion < .shardReplacement { return }
        message.payload.withView { payload in
            switch message.kind {
            case .settingsReset: SettingsCopy(machine).reset(payload)
            case .settingResent: SettingsCopy(machine).take(message.number, payload)
            default:
                if let map = SlotMap(payload) { execution.learn(map) }
                stopAwaiting(sender)
            }
        }
    }

    /// Once all shards have cut the old one off, no client can reach its data through them, and the settings have arrived.
    private func stopAwaiting(_ other: ShardID) {
        if !shard.repair.awaited.contains(other) { return }
        execution.set(.awaited, false, for: [other])
        if shard.isRejoining { return }
        for lagging in shard.repair.lagging { SettingsCopy(machine).resend(to: lagging) }
        execution.set(.lagging, false, for: shard.repair.lagging)
        // The lost shard may have owed an added shard its greeting, or the source of a move its confirmation.
        for target in shard.record.slots.shards where target != shard.record.shard {
            execution.send(ShardMessage(kind: .slots, number: 1, payload: shard.record.slots.encoded), to: target)
        }
    }
}
