import ArgumentParsing
import Client

/// `kvctl snapshot list`: lists the snapshots stored on the nodes.
enum SnapshotList {
    static func run(_ values: Values) throws(Failure) -> Int32 {
        let cluster = try ClusterFile.chosen(values)
        var objects: [Fields] = []
        var text = ""
        var answered = 0
        let lists = Fanout.attempt(cluster.nodes) { (node) throws(Failure) -> [SnapshotInfo] in
            var server = SnapshotServer(node, of: cluster)
            return try server.list()
        }
        for (node, list) in lists {
            let items: [SnapshotInfo]
            do throws(Failure) { items = try list.get() } catch {
                text += "node \(node.id): \(error.message)\n"
                objects.append(["node": node.id, "error": error.message])
                continue
            }
            answered += 1
            for item in items {
                objects.append([
                    "node": node.id, "id": item.id, "state": item.state, "strict": item.isStrict, "part": item.part,
                    "partBytes": item.partBytes, "manifestBytes": item.manifestBytes, "inFlight": item.inFlight,
                ])
                text += "node \(node.id): snapshot \(item.id), \(item.state)\(item.isStrict ? ", strict" : ""), part \(item.part)"
                if item.partBytes > 0 { text += ", \(byteSize(Int64(item.partBytes)))" }
                if item.manifestBytes > 0 { text += ", has the manifest" }
                text += "\n"
            }
        }
        if text.isEmpty { text = "no node has a snapshot; take one with 'kvctl snapshot take DIR'\n" }
        Console.output(values[Tool.json] ? objects.json.text + "\n" : text)
        return answered > 0 ? 0 : 1
    }
}
