import Base
import Client
import Database
import Glibc
import RESP

enum RuleEdit {
    case set(PlacementRule)
    case remove([UInt8])

    fileprivate var words: [[UInt8]] {
        switch self {
        case .set(let rule): rule.tag.map { [Array("PIN".utf8), rule.pattern, $0] } ?? [Array("SPREAD".utf8), rule.pattern]
        case .remove(let pattern): [Array("REMOVE".utf8), pattern]
        }
    }

    fileprivate func applied(to rules: PlacementRules) -> PlacementRules {
        switch self {
        case .set(let rule): PlacementRules(rules.all + [rule])
        case .remove(let pattern): PlacementRules(rules.all.filter { $0.pattern != pattern })
        }
    }
}

/// Changes the placement rules with KV.SHARD PLACE, and waits until all shards have them. It can be repeated after a failure.
struct RuleUpdate {

    let service: ShardService
    let stop: StopSignals
    let isShown: Bool

    /// Returns the rules afterwards.
    func apply(_ edits: [RuleEdit]) throws(Failure) -> PlacementRules {
        var problem: String = ""
        waitForCleaning()
        let rules: PlacementRules = try service.wait(orFail: "the rules were not changed: \(problem)") {
            () throws(Failure) -> PlacementRules? in
            try stop.check()
            let state: RuleState = try service.rules()
            problem = "another change is under way; 'kvctl shard abort' stops it"
            if !state.isIdle { return nil }
            // This also finds that an attempt with an unknown outcome has succeeded.
            if edits.reduce(state.rules, { $1.applied(to: $0) }) == state.rules { return state.rules }
            let reply: Reply? = try service.send(
                .first, bytes: [Array("KV.SHARD".utf8), Array("PLACE".utf8)] + edits.flatMap(\.words))
            if case .integer(let id)? = reply { return try finish(Int(id)) }
            problem = printable(reply?.text ?? "shard 0 did not respond")
            if let reply { try ShardService.requireTemporary(reply, from: .first) }
            return nil
        }
        try waitForOtherShards()
        waitForCleaning()
        return rules
    }

    /// Waits for the end of the change, and aborts it at the time limit or a signal. Nil if a later change hides its outcome.
    private func finish(_ id: Int) throws(Failure) -> PlacementRules? {
        var bar: ProgressBar = ProgressBar("rules", isWanted: isShown)
        defer { bar.clear() }
        var patience: Patience = Patience(service.patience)
        var deadline: Instant = .never
        var abortReason: String?
        while true {
            let state: RuleState = try service.rules()
            if state.changeID > id { return nil }
            if state.changeID == id && state.isDecided {
                if state.failure.isEmpty { return state.rules }
                throw Failure("the rules were not changed: \(abortReason ?? state.failure)")
            }
            if abortReason == nil && (stop.isPending || patience.isExhausted(progress: cursors)) {
                abortReason =
                    stop.isPending
                    ? "kvctl was interrupted"
                    : "the shards were still \(state.phase) after \(service.patience.rawValue / 1_000_000_000) s; see 'kvctl status', "
                        + "or pass a larger --wait"
                // It may be too late, and the next look says so.
                _ = try service.send(.first, ["KV.SHARD", "ABORT"])
                deadline = monotonicNow() + .milliseconds(5000)
            } else if monotonicNow() >= deadline {
                throw Failure("the change of the rules could not be aborted and is still under way; see 'kvctl shard rules'")
            }
            bar.show(status: "the shards are \(state.phase)")
            poll(nil, 0, 25)
        }
    }

    /// Any node of a shard can tell, so this waits for no leader.
    private func state(of shard: ShardID) -> RuleState? {
        for node in service.cluster.candidates(in: shard) {
            if let state = try? RuleState(service.ask(node: node.id, ["KV.SHARD", "RULES"])) { return state }
        }
        return nil
    }

    /// How far the shards have got that are still walking their keys.
    private func cursors() -> [String] { service.cluster.shards.compactMap(state).filter(\.isWalking).compactMap(\.cursor) }

    /// No move and no other change can begin before the shards have removed their old copies. They do that without `kvctl`, so this
    /// doesn't fail.
    private func waitForCleaning() {
        var patience: Patience = Patience(service.patience)
        for shard in service.cluster.shards {
            while !stop.isPending, ["holding", "cleaning"].contains(state(of: shard)?.phase),
                !patience.isExhausted(progress: cursors)
            {
                poll(nil, 0, 25)
            }
        }
    }

    private func waitForOtherShards() throws(Failure) {
        for shard in (0..<(try service.progress(of: .first).shardCount)).dropFirst().map({ ShardID($0) }) {
            _ = try service.wait(orFail: "the rules were changed, but shard \(shard) does not have them yet; see 'kvctl status'")
            {
                () throws(Failure) -> Bool? in
                if stop.isPending { throw Failure("the rules were changed; the other shards follow by themselves") }
                return try service.rules(of: shard).rules == service.rules().rules ? true : nil
            }
        }
    }
}
