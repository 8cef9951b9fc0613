import Base
import Database
import Node

/// A reply to KV.SHARD RULES.
struct RuleStatus {
    /// As an operator writes them.
    var rules: [PlacementRule] = []
    /// The patterns of those that were set at cluster version 7 or later.
    var hashTagPatterns: [String] = []
    var changeID: Int64 = 0
    var isFinished: Bool = false
    var failure: String = ""

    init?(_ reply: Reply) {
        func field(_ name: String) -> Reply? { reply.elements?.drop { $0 != .text(name) }.dropFirst().first }
        guard let pairs = field("rules")?.elements, let id = field("change-id")?.wholeNumber,
            let phase = field("change-phase")?.text, let reason = field("change-failure")?.text
        else { return nil }
        for pair in pairs {
            guard let words = pair.elements, words.count == 2, let pattern = words[0].text else { return nil }
            rules.append(PlacementRule(pattern, tag: words[1].text))
        }
        hashTagPatterns = field("hash-tag-patterns")?.texts ?? []
        changeID = id
        isFinished = phase == "finished"
        failure = reason
    }
}

/// What several applications need for placement rules.
extension Application {
    final func askForRules(from client: Client, to buffer: ByteBuffer, _ check: @escaping (RuleStatus) throws(Violation) -> Void)
    {
        send(["KV.SHARD", "RULES"], from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply else { return }
            guard let status = RuleStatus(reply) else { throw unexpected(reply, to: "KV.SHARD RULES") }
            try check(status)
        }
    }

    /// Call when a command on a pinned key is sent to the cluster port. Returns the check for an error that is no refusal: only a
    /// node that has not applied the rule may redirect the client.
    final func refuseRedirection(of key: String, on link: Link) -> (Reply) throws(Violation) -> Void {
        let origin: Machine = machines[link.machines[1] ?? 0]
        /// Nil unless the node has the rule. Two later changes could have removed and restored it.
        func generation() -> UInt64? {
            guard let state = origin.node?.machine, !state.isSuspended else { return nil }
            return World.pinnedTag(of: Array(key.utf8), state.internals.rules.all).map { _ in state.internals.rulesGeneration }
        }
        let earlier: UInt64? = generation()
        return { [unowned self] reply throws(Violation) in
            if !reply.isError("MOVED ") { throw unexpected(reply, to: "a command on \(key)") }
            if earlier != nil && earlier == generation() {
                throw Violation(.placement, "\(key) is pinned, but node \(origin.id) answers \(reply)")
            }
        }
    }

    /// Call when a KV.ONCE has been executed again. An id is kept for 24 hours.
    final func mayHaveForgottenOnceID() -> Bool {
        world.tolerates(.forgottenOnceID, if: world.skippedTime.rawValue / 1_000 + world.jumpedMicroseconds > 23 * 3_600_000_000)
    }

    /// Increments a counter with a KV.ONCE whose id is the key. The reply is 1 however often this is repeated, so the stored reply
    /// must follow the key through changes of rules and moves.
    final func incrementOnce(_ key: String, from client: Client, to buffer: ByteBuffer) {
        send(["KV.ONCE", key, "INCR", key], from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply, reply != .integer(1) else { return }
            if world.tolerates(.droppedOnceReply, if: options.isDroppedOnceReply(reply)) { return }
            if reply.wholeNumber == nil { throw unexpected(reply, to: "KV.ONCE") }
            if mayHaveForgottenOnceID() { return }
            throw Violation(.exactlyOnce, "the KV.ONCE that increments \(key) has been executed \(reply) times")
        }
    }
}
