import Base
import Node

@testable import Simulator

/// What differs between a node's listeners (docs/guides/sentinel-and-cluster.md).
final class ListenerReplyDrills: ReportDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("modes", modes), exercise("sentinelPort", sentinelPort),
            exercise("addresses", addresses) { $0.nodeCount = 2 },
            exercise("clusterPort", clusterPort) { $0.nodeCount = 2 },
            exercise("shardedClusterPort", clusterPort) { $0.shardCount = 2 },
        ]
    }

    /// The listener and the first commands, even denied ones, decide the mode and the sections of INFO.
    func modes() throws(Violation) {
        try open(leader).check(["ACL SETUSER u on nopass": "+OK"])
        let rows: [(sent: [String], sentinel: Bool, cluster: Bool)] = [
            (["INFO cpu", "RESET"], true, true), (["INFO", "INFO sentinel"], false, false), (["INFO sentinel cpu"], false, false),
            (["INFO sentinel", "INFO"], true, true), (["AUTH u x", "INFO"], false, true),
            (["AUTH u x", "SENTINEL MASTERS"], true, true),
            (["AUTH u x", "INFO", "SENTINEL MASTERS"], false, false),
        ]
        for row in rows {
            let user: Terminal = try open(leader)
            for command in row.sent + ["AUTH default x"] { try user.ask(command) }
            try user.check(["CLUSTER NODES": row.cluster ? "… 0-16383\n" : "-ERR This…disabled for a connection…"])
            try user.check(["CLUSTER SLOTS": "[[:0 …", "SENTINEL MYID": row.sentinel ? name(leader) : "-ERR…"])
        }
        let usual: String = "Server Clients Memory Persistence Stats Replication CPU Modules Errorstats Cluster Keyspace Coracle"
        let sections: [(ClientListener, String, String)] = [
            (.ordinary, "", usual), (.ordinary, "sentinel DEFAULT", usual + " Sentinel"),
            (.ordinary, "everything", usual + " Commandstats Latencystats"),
            (.sentinel, "all", "Server Clients Stats CPU Sentinel"), (.sentinel, "cpu memory", "CPU"),
            (.cluster, "sentinel cpu sharding", "CPU"),
        ]
        for (listener, asked, titles) in sections {
            let lines: [Substring] = try open(leader, listener).ask("INFO \(asked)").plain.split { $0 == "\r\n" }
            try require(
                lines.filter { $0.first == "#" }.map { $0.dropFirst(2) }.joined(separator: " "), matches: titles, "INFO \(asked)")
        }
        try reconfigure(leader) { $0.server.isStandaloneOnly = true }
        try open(leader).check([
            "CLUSTER SLOTS": "-ERR This instance has cluster support disabled", "SENTINEL HELP": "-ERR…on this listener…",
        ])
    }

    /// The Sentinel port counts its commands, and allows 128 subscriptions of 256 bytes.
    func sentinelPort() throws(Violation) {
        let (user, longest): (Terminal, String) = (try open(leader, .sentinel), filler("c", count: 256))
        try open(leader).check(["CONFIG SET sentinel-master-names 'a b'": "+OK", "ACL SETUSER u": "+OK"])
        try user.pipeline([
            "SENTINEL MASTER b": "[name b …num-slaves 0 …quorum 1 …]", "SENTINEL REPLICAS a": "[]",
            "SENTINEL CKQUORUM a": "+OK 1 …", "INFO sentinel": "…master1:name=b,…slaves=0,sentinels=1\r\n",
            "CLIENT UNBLOCK 1": "-ERR unknown command…", "SELECT 0": "-ERR unknown…",
            "SUBSCRIBE a x\(longest)": "-ERR a client…128 subscriptions…256 bytes", "PSUBSCRIBE \(longest)": "[psubscribe c… :1]",
            "PING": "[pong ]", "PUNSUBSCRIBE x\(longest)": "[… :1]", "PUNSUBSCRIBE": "[… :0]", "CLIENT ID": ":1",
        ])
        user.send("SUBSCRIBE \(numbered("c", 128))")
        for index in 0..<128 { try user.expect("[subscribe c\(index) :\(index + 1)]") }
        try user.pipeline([
            "SUBSCRIBE c0": "[… :128]", "PSUBSCRIBE c0": "-ERR a client…", "UNSUBSCRIBE c0": "[… :127]",
            "PSUBSCRIBE c0": "[… :128]",
        ])
        try open(leader).check(["ACL SETUSER v": "+OK", "ACL DELUSER v": ":1"])
        try skip(milliseconds: 2_000)
        try user.check(["GET a": "-ERR unknown…"])
        try open(leader).check([
            "CLIENT LIST ID 1": "… idle=0 … sub=127 psub=1 …", "LATENCY HISTOGRAM subscribe": "[subscribe [calls :2 …",
        ])
        try requireCalls(leader, ["subscribe": (2, 1, 0)])
    }

    /// A node gives a client an address of itself that the client can use.
    func addresses() throws(Violation) {
        let node: Machine = machines[0]
        func check(_ listener: ClientListener, _ table: KeyValuePairs<String, String>) throws(Violation) {
            for (local, given) in table {
                try open(node, listener, from: "a", to: local).check([
                    "KV.SHARDS": "…id :1 address … client \(given) linked :1] [id :2…"
                ])
            }
        }
        try check(.ordinary, ["10.0.0.1:7005": "machine1:7000", "127.0.0.1:7005": "127.0.0.1:7005"])
        try check(.cluster, ["127.0.0.2:7400": "127.0.0.2:7000"])
        try check(.unix, ["/socket:0": "127.0.0.1:7000"])
        for peer in ["10.0.0.8:7100", "localhost:7100"] {
            try reconfigure(node) { $0.server.listeners.announced.peer = ClientAddress(text: peer) }
            try check(.cluster, ["10.0.0.1:7400": "10.0.0.1:7000"])
        }
        try reconfigure(node) {
            $0.server.listeners.announced.client = ClientAddress(text: "a<\"~:1")
            $0.server.plainAddresses = [ClientAddress(text: "0.0.0.0:7005")].compactMap { $0 }
        }
        try check(.ordinary, ["10.0.0.1:7005": "10.0.0.1:7005", "10.0.0.1:7000": "a<\"~:1"])
        for machine in machines { try require(try dashboard(machine), has: #"nodes.0.address=a\u003c\u0022~:1"#) }
        // Unknown fields of a later release are skipped, up to 4096 bytes in all.
        for size in [4_096, 4_097] {
            let text: String = "later=a:1,http,cluster=a:2=b,http=h:\(size),"
            let (frame, link): (ByteBuffer, Link) = (ByteBuffer(), links(node, machines[1])[0])
            Array((text + filler("x", count: size - text.count)).utf8).withView {
                PeerFrame.encode(.listeners, payload: $0, into: frame)
            }
            simulation.network.transmit(frame.view.array, on: link, from: link.machines[0] == node.index ? 0 : 1)
            try wait(promptly)
            try require(try dashboard(machines[1]), ["nodes.0.dashboard": size == 4_096 ? "h:4096" : ""])
        }
    }

    /// The cluster port has only database 0, and PUBSUB reports the node's own subscribers, even those still in flight.
    func clusterPort() throws(Violation) {
        let own: String = key("k", in: world.options.shardCount - 1)
        let (user, subscriber): (Terminal, Terminal) = (try open(machines[1], .cluster), try open(machines[1], .cluster))
        try open(machines[0]).check(["SUBSCRIBE a": "…", "SUBSCRIBE far": "…", "PSUBSCRIBE far": "…"])
        try subscriber.check(["SUBSCRIBE a": "…", "SSUBSCRIBE \(own)": "…", "PUBSUB NUMPAT": "-ERR Can't execute…"])
        try user.pipeline(
            [
                "COPY \(own) \(own)2 DB 0": ":0", "COPY \(own) \(own)2 DB": "-ERR syntax error", "SELECT x": "-ERR value…",
                "SWAPDB 0 1": "-ERR SWAPDB is not…", "DEL \(own)": ":0", "PUBSUB CHANNELS": "[a]", "PUBSUB CHANNELS b*": "[]",
                "PUBSUB NUMSUB a far none": "[a :1 far :0 none :0]", "PUBSUB SHARDCHANNELS *k": "[\(own)]",
                "PUBSUB SHARDCHANNELS a b": "-ERR…subcommand…", "PUBSUB SHARDNUMSUB \(own)": "[\(own) :1]",
                "LATENCY HISTOGRAM pubsub|shardnumsub": "[…calls :1 …]", "HELLO 3": "%[…",
            ], within: promptly * 2)
        for count in 1...2 {
            subscriber.send("PSUBSCRIBE \(count)")
            try wait(.microseconds(80))
            user.send("PUBSUB NUMPAT")
            try user.expect(":\(count)", within: .microseconds(2_900))
            try subscriber.expect("[psubscribe …")
        }
        try user.check(["SUBSCRIBE a": ">[…", "PUBSUB NUMSUB a": "[a :2]", "CLIENT PAUSE 20": "+OK"])
        user.send("PUBSUB SHARDCHANNELS none")
        try expect(user, "[]", after: 20)
        try requireCalls(machines[1], ["pubsub|shardchannels": (3, 0, 1), "swapdb": (0, 1, 0)])
        if !world.options.isSharded { try user.check(["MULTI": "+OK", "PUBSUB NUMPAT": "+QUEUED", "EXEC": "[:3]"]) }
    }
}
