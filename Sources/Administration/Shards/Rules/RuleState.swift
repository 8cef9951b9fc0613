import Client
import Database
import RESP
import Transfer

/// A node's reply to KV.SHARD RULES.
struct RuleState {
    let rules: PlacementRules
    /// The current or last change. Its failure is empty unless it was aborted.
    let changeID: Int
    let phase: String
    let failure: String
    /// How far the shard has walked its keys.
    let cursor: String?

    var isIdle: Bool { changeID == 0 || phase == "finished" }
    var isDecided: Bool { isIdle || phase == "cleaning" }
    /// Whether `cursor` shows progress.
    var isWalking: Bool { phase == "checking" || phase == "cleaning" }

    init(_ reply: Reply) throws(Failure) {
        guard let rules = PlacementRules(reply: reply), let id = reply.number(named: "change-id"),
            let phase = reply.value(named: "change-phase")?.text, let failure = reply.value(named: "change-failure")?.text
        else { throw Failure("unexpected reply to KV.SHARD RULES; the server may run another kvd version") }
        self.rules = rules
        changeID = id
        cursor = reply.value(named: "change-cursor")?.text
        self.phase = printable(phase)
        self.failure = printable(failure)
    }
}
