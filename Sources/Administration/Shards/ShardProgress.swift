import Client
import Database
import RESP

/// A node's reply to KV.SHARD STATUS.
struct ShardProgress {
    struct Move {
        let id: Int
        let phase: String
        let source: Int
        let target: Int
        let slots: SlotSet
        let permille: Int
        let bytes: Int
        /// Empty unless the move was aborted.
        let failure: String

        var title: String { "\(counted(slots.count, "slot")) from shard \(source) to \(target)" }
        var status: String {
            let state: String = ["copying", "cleaning"].contains(phase) ? "\(phase), \(permille / 10) %" : phase
            return "\(title): \(state), \(byteSize(Int64(bytes))) sent"
        }

        var fields: Fields {
            [
                "id": id, "source": source, "target": target, "slots": slots, "phase": phase, "permille": permille,
                "bytes": bytes,
                "failure": failure.nilIfEmpty,
            ]
        }
    }

    let shard: ShardID
    /// `unsharded`, or a `ShardRecord.Status`.
    let status: String
    let shardCount: Int
    let acceptsSlots: Bool
    let slots: SlotSet
    let keys: Int
    let bytes: Int
    /// The current or last one.
    let move: Move

    var isSharded: Bool { status != "unsharded" }
    var isLeaving: Bool { status == "leaving" || status == "left" }
    var isIdle: Bool { move.phase == "none" || move.phase == "finished" }

    init(ofUnreachable listing: ShardListing, shardCount: Int) {
        (shard, slots, status, self.shardCount) = (listing.shard, listing.slots, "member", shardCount)
        (acceptsSlots, keys, bytes) = (false, 0, 0)
        move = Move(id: 0, phase: "none", source: -1, target: -1, slots: SlotSet(), permille: 0, bytes: 0, failure: "")
    }

    init(_ reply: Reply) throws(Failure) {
        func need<Value>(_ value: Value?) throws(Failure) -> Value {
            guard let value else { throw Failure("unexpected reply to KV.SHARD STATUS; the server may run another kvd version") }
            return value
        }
        func text(_ name: String) throws(Failure) -> String { try need(reply.value(named: name)?.text) }
        func number(_ name: String) throws(Failure) -> Int { try need(reply.number(named: name)) }
        (shard, status) = (ShardID(try number("shard")), try text("status"))
        shardCount = try need(reply.number(named: "shards").flatMap { (1...ShardID.countMax).contains($0) ? $0 : nil })
        (acceptsSlots, slots) = (try number("accepts-slots") == 1, try need(SlotSet(text: try text("slots"))))
        (keys, bytes) = (try number("keys"), try number("bytes"))
        move = Move(
            id: try number("move-id"), phase: try text("move-phase"), source: try number("move-source"),
            target: try number("move-target"), slots: try need(SlotSet(text: try text("move-slots"))),
            permille: try number("move-permille"), bytes: try number("move-bytes"), failure: printable(try text("move-failure")))
    }
}
