import Base
import Testing

@testable import Database

/// Changes of the rules that move keys.
extension ThreeShards {
    /// Starts a change. A nil tag spreads the keys.
    func place(_ pattern: String, tag: String?) {
        let rules = PlacementRules([PlacementRule(pattern: Array(pattern.utf8), tag: tag.map { Array($0.utf8) })])
        let request = ShardRequest.place(rules, removing: [], movingAmong: 3)
        #expect(self[0].send(.internalCommand, request.words, from: nil, connection: 50).hasPrefix(":"))
    }

    var isChangingRules: Bool { shards.contains { $0.state.isChanging } }

    func changeRules() { changeRules { true } }

    /// Takes small steps, and delivers one message at a time, until the change is over or `observe` returns false.
    func changeRules(while observe: () throws -> Bool) rethrows {
        for _ in 0..<2_000 where isChangingRules {
            for shard in shards where shard.machine.wantsMoveStep {
                shard.tell(.moveStep, shard.state.moves.transfer.id, 8, 256, 128, 1024)
                if try !observe() { return }
            }
            for pair in 0..<9 { for _ in 0..<3 where deliver(from: pair / 3, to: pair % 3) { if try !observe() { return } } }
        }
        #expect(!isChangingRules)
    }
}
