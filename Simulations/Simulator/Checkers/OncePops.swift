/// The reply to each blocking pop under a KV.ONCE id. Every retry must get the same reply, and no element may go to two ids.
struct OncePops {
    private var replies: [Reply] = []

    /// The first id that has no reply yet.
    var nextID: Int { replies.count }

    mutating func note(_ reply: Reply, for id: Int) throws(Violation) {
        if id == nextID {
            if reply != .null, replies.contains(reply) { throw Violation(.exactlyOnce, "\(reply) is popped under two ids") }
            replies.append(reply)
        } else if reply != replies[id] {
            throw Violation(.exactlyOnce, "one id of KV.ONCE gets \(replies[id]) and \(reply)")
        }
    }
}
