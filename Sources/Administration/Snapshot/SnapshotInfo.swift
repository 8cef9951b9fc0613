import Client
import RESP

/// One node's view of a snapshot: the reply to KV.SNAPSHOT STATUS, or one element of KV.SNAPSHOT LIST.
package struct SnapshotInfo: Equatable, Sendable {
    package var id = ""
    /// "open", "complete", "partial", "aborted" or "unknown"; "stored" for a snapshot from before the node's last restart.
    package var state = ""
    package var isStrict = false
    /// The state of this node's part: "none", "recording" or "stored".
    package var part = ""
    /// The sizes of the node's files; 0 for a file that does not exist.
    package var partBytes = 0
    package var manifestBytes = 0
    package var inFlight = 0
    /// The nodes without a part. Only the initiator reports these, once the snapshot has finished.
    package var missing: [Missing] = []

    /// A node without a part.
    package struct Missing: Equatable, Sendable {
        package var node: Int
        package var reason: String

        var fields: Fields { ["node": node, "reason": reason] }
    }

    /// Nil if the reply has another shape.
    package init?(_ reply: Reply) {
        guard let id = reply.value(named: "id")?.text, let state = reply.value(named: "state")?.text else { return nil }
        func number(_ name: String) -> Int { reply.number(named: name) ?? 0 }
        self.id = id
        self.state = state
        isStrict = number("strict") == 1
        part = reply.value(named: "part")?.text ?? "none"
        partBytes = number("part-bytes")
        manifestBytes = number("manifest-bytes")
        inFlight = number("in-flight")
        missing = (reply.value(named: "missing")?.elements ?? []).compactMap { item in
            item.number(named: "node").map {
                Missing(node: $0, reason: item.value(named: "reason")?.text ?? "no reason is given")
            }
        }
    }

    /// The missing nodes and reasons on one line. A partial snapshot with no missing node has an incompletely recorded channel.
    package static func text(_ missing: [Missing]) -> String {
        missing.isEmpty
            ? "no parts, but some in-flight frames are unknown"
            : missing.map { "node \($0.node): \($0.reason)" }.joined(separator: "; ")
    }
}
