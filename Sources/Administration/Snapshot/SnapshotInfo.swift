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
    /// The nodes with and without a part. Only the initiator reports these, once the snapshot has finished.
    package var parts: [Int] = []
    package var missing: [Missing] = []

    /// A node without a part.
    package struct Missing: Equatable, Sendable {
        package var node: Int
        package var reason: String

        package init(node: Int, reason: String) {
            self.node = node
            self.reason = reason
        }

        var fields: Fields { ["node": node, "reason": reason] }
    }

    /// Nil if the reply has another shape.
    package init?(_ reply: Reply) {
        guard let fields = SnapshotInfo.fields(reply), let id = fields["id"]?.text, let state = fields["state"]?.text else {
            return nil
        }
        func number(_ name: String) -> Int { if case .integer(let value)? = fields[name] { Int(value) } else { 0 } }
        self.id = id
        self.state = state
        isStrict = number("strict") == 1
        part = fields["part"]?.text ?? "none"
        partBytes = number("part-bytes")
        manifestBytes = number("manifest-bytes")
        inFlight = number("in-flight")
        parts = (fields["parts"]?.elements ?? []).compactMap { SnapshotInfo.node($0) }
        missing = (fields["missing"]?.elements ?? []).compactMap { item in
            SnapshotInfo.node(item).map {
                Missing(node: $0, reason: SnapshotInfo.fields(item)?["reason"]?.text ?? "no reason is given")
            }
        }
    }

    private static func node(_ reply: Reply) -> Int? {
        if case .integer(let node)? = fields(reply)?["node"] { Int(node) } else { nil }
    }

    /// Names and values of a map, which RESP2 sends as an array.
    private static func fields(_ reply: Reply) -> [String: Reply]? {
        guard let elements = reply.elements, elements.count % 2 == 0 else { return nil }
        var fields: [String: Reply] = [:]
        for index in stride(from: 0, to: elements.count, by: 2) {
            guard let name = elements[index].text else { return nil }
            fields[name] = elements[index + 1]
        }
        return fields
    }

    /// The missing nodes and reasons on one line. A partial snapshot with no missing node has an incompletely recorded channel.
    package static func text(_ missing: [Missing]) -> String {
        missing.isEmpty
            ? "no parts, but some in-flight frames are unknown"
            : missing.map { "node \($0.node): \($0.reason)" }.joined(separator: "; ")
    }
}
