import Client
import Transfer

/// The difference between two snapshots, formatted for `kvctl snapshot diff`.
package struct SnapshotDifference: Sendable {
    /// One of the two snapshots.
    package struct Side: Equatable, Sendable {
        package var path: String
        package var id: String
        package var cluster: String
        /// The snapshot's start as Unix time in milliseconds, by the initiator's clock.
        package var milliseconds: Int64
        package var outcome: String
        package var isStrict: Bool
        package var nodes: [SnapshotNodeSummary]
        /// The node whose data is compared.
        package var source: Int
        /// The last log index applied to that data.
        package var index: UInt64
        /// Why the snapshot can't be restored; nil if it can.
        package var problem: String?
    }

    package var before: Side
    package var after: Side
    package var data: KeyspaceDifference

    /// Whether `data` compares the keys of all shards together, because keys have changed their shards.
    var coversAllShards: Bool = false

    package var isSameCluster: Bool { before.cluster == after.cluster }

    package var text: String { heading + body }

    /// The lines that are the same for all shards.
    var heading: String {
        var text = ""
        for side in [before, after] {
            text += "\(side.path): snapshot \(side.id), \(UTC.text(milliseconds: side.milliseconds)) UTC, \(side.outcome)"
            text += side.isStrict ? ", strict (point in time)\n" : ", not a point in time\n"
        }
        if isSameCluster {
            let seconds = Double(after.milliseconds - before.milliseconds) / 1000
            text += "the same cluster, \(fixed(abs(seconds), 3)) s \(seconds < 0 ? "earlier" : "later")\n"
        } else {
            text +=
                "different clusters: \(before.cluster) and \(after.cluster); their terms and log indexes are not comparable\n"
        }
        return text
    }

    var body: String {
        var text: String = table
        text +=
            coversAllShards
            ? "data of all shards together, because slots have moved or the placement rules differ:\n"
            : "data, as restored: entry \(before.index) of node \(before.source) -> entry \(after.index) of node \(after.source)\n"
        for side in [before, after] {
            guard let problem = side.problem else { continue }
            text += "  \(side.path) can't be restored (\(problem)); comparing the applied state of node \(side.source) instead\n"
        }
        return text + data.text(comparesVersions: isSameCluster)
    }

    private var table: String {
        let header = ["NODE", "INCARNATION", "ROLE", "TERM", "COMMIT", "APPLIED", "KEYS", "DIGEST"]
        return TextTable(header, Set(before.nodes.map(\.node) + after.nodes.map(\.node)).sorted().map(row)).text
    }

    private func row(_ node: Int) -> [String] {
        let old = before.nodes.first { $0.node == node }
        let new = after.nodes.first { $0.node == node }
        func cell<Value: Equatable>(_ value: (SnapshotNodeSummary) -> Value) -> String {
            let texts = [old, new].map { $0.map { "\(value($0))" } ?? "missing" }
            return texts[0] == texts[1] ? texts[0] : "\(texts[0]) -> \(texts[1])"
        }
        var cells = ["\(node)", cell(\.incarnation), cell(\.role), cell(\.term), cell(\.commit), cell(\.applied), cell(\.keys)]
        cells.append(old == nil || new == nil ? "-" : old?.digest == new?.digest ? "same" : "differs")
        return cells
    }

    package var fields: Fields {
        ["sameCluster": isSameCluster, "before": Self.fields(before), "after": Self.fields(after), "data": data.fields]
    }

    private static func fields(_ side: Side) -> Fields {
        let nodes: [Fields] = side.nodes.map { node in
            [
                "id": node.node, "run": node.incarnation, "role": node.role, "term": node.term, "commitIndex": node.commit,
                "appliedIndex": node.applied, "keys": node.keys, "digest": node.digest,
            ]
        }
        return [
            "directory": side.path, "id": side.id, "cluster": side.cluster, "milliseconds": side.milliseconds,
            "outcome": side.outcome, "strict": side.isStrict, "nodes": nodes, "source": side.source, "index": side.index,
            "problem": side.problem,
        ]
    }
}
