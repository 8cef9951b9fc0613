import Base
import Node

@testable import Simulator

/// Subscriptions in other shards (docs/internals/sharding.md#shard-channels).
final class ShardChannelDrills: ShardDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("confirmations", confirmations), exercise("plainChannels", plainChannels),
            exercise("permissions", permissions), exercise("moves", moves) { $0.shardCount = 3 },
        ]
    }

    /// Channels are confirmed in the order given, and up to 128 adjacent ones of a shard share a request.
    func confirmations() throws(Violation) {
        let (terminal, publisher): (Terminal, Terminal) = (try client(origin), try client(host))
        try terminal.pipeline([
            "INCR {1:}k": ":1", "SUNSUBSCRIBE": "[sunsubscribe nil :0]", "SUNSUBSCRIBE {1:}a": "[sunsubscribe {1:}a :0]",
            "SSUBSCRIBE {0:}a {1:}\(filler("c", count: 4_093))": "-ERR…4097 bytes, over the limit of 4096",
        ])
        wire.frames = []
        terminal.send("SSUBSCRIBE {1:}b {1:}a {0:}a {1:}b {1:}c")
        for text in ["{1:}b :1", "{1:}a :2", "{0:}a :3", "{1:}b :3", "{1:}c :4"] { try terminal.expect("[ssubscribe \(text)]") }
        try require(mentions(of: "{1:}", in: .proposals), is: [2, 1], "the channels in each request")
        try terminal.check(["GET k": "-ERR Can't execute 'get'…", "SUNSUBSCRIBE {1:}c": "[sunsubscribe {1:}c :3]"])
        try publisher.check(["SPUBLISH {1:}c m": ":0", "SPUBLISH {1:}a m": ":1", "SPUBLISH {0:}a n": ":1", "CLIENT ID": ":…"])
        try terminal.expect("[smessage {1:}a m]", "[smessage {0:}a n]")
        terminal.send("SUNSUBSCRIBE", "GET k")
        try terminal.expect("[sunsubscribe {0:}a :2]", "[sunsubscribe {1:}a :1]", "[sunsubscribe {1:}b :0]", "nil")
        // Without arguments, SUNSUBSCRIBE groups the channels by shard, although their names alternate between the shards.
        let names: [String] = ["b{0:}", "d{0:}", "a{1:}", "c{1:}", "e{1:}"]
        for name in names.sorted(by: >) { try terminal.ask("SSUBSCRIBE \(name)") }
        wire.frames = []
        terminal.send("SUNSUBSCRIBE")
        for (index, name) in names.enumerated() { try terminal.expect("[sunsubscribe \(name) :\(4 - index)]") }
        try require(mentions(of: "{1:}", in: .proposals), is: [3], "the channels in each request")
        wire.frames = []
        terminal.send("SSUBSCRIBE" + (1...129).map { " {1:}\($0)" }.joined())
        for number in 1...129 { try terminal.expect("[ssubscribe {1:}\(number) :\(number)]") }
        try require(mentions(of: "{1:}", in: .proposals), is: [128, 1], "the channels in each request")
        try holding(origin, host) { () throws(Violation) in
            try terminal.check(["RESET": "+RESET"])
            try publisher.check(["SPUBLISH {1:}1 late": ":1"])
        }
        try terminal.check(["SSUBSCRIBE {0:}a": "[ssubscribe {0:}a :1]"])
        terminal.close()
        try wait(promptly)
        try publisher.check(["PUBSUB SHARDCHANNELS": "[]"])
    }

    /// Subscribers of other shards' nodes are counted and get their messages, also with replies turned off.
    func plainChannels() throws(Violation) {
        let (first, second): (Terminal, Terminal) = (
            try client(host, "HELLO 3", "SUBSCRIBE c", "PSUBSCRIBE p*", "PSUBSCRIBE q*"), try client(host)
        )
        let (publisher, other): (Terminal, Terminal) = (try client(host), try client(origin, "SUBSCRIBE c"))
        try first.check(["CLIENT INFO": "… sub=1 psub=2 ssub=0 …"])
        try holding(host, origin) { () throws(Violation) in
            second.send("CLIENT REPLY OFF", "SUBSCRIBE c")
            try wait(promptly)
            try start("PUBSUB NUMSUB c", on: publisher)
        }
        try publisher.expect("[c :3]")
        try client(host, on: .cluster).check(["PUBSUB NUMSUB c": "[c :2]"])
        try publisher.check(["PUBLISH c m": ":3"])
        try first.expect(">[message c m]")
        try second.expect("[subscribe c :1]", "[message c m]")
        try other.expect("[message c m]")
        try first.check([
            "RESET": "+RESET", "GET {0:}k": "nil", "PUBSUB NUMPAT": ":0", "CONFIG SET notify-keyspace-events Em": "+OK",
        ])
        try other.ask("SUBSCRIBE __keyevent@0__:keymiss")
        try publisher.check(["GET {0:}k": "nil"])
        try other.expect("[message __keyevent@0__:keymiss {0:}k]")
    }

    /// A change of a user closes exactly the subscribers that may have lost a permission.
    func permissions() throws(Violation) {
        let admin: Terminal = try client(origin, "ACL SETUSER u on nopass +@all &{0:}a &{0:}b &c")
        var users: [Terminal] = []
        for command in ["SSUBSCRIBE {0:}a", "SUBSCRIBE c", "SSUBSCRIBE {0:}b", "SUBSCRIBE c", "PING", "PING"] {
            users.append(try client(host, "AUTH u x", command))
        }
        try users[1].ask("UNSUBSCRIBE")
        try users[3].ask("SUBSCRIBE c")
        try admin.check(["ACL SETUSER other": "+OK"])
        for user in users { try user.expectNothing() }
        try holding(host, origin) { () throws(Violation) in
            try start("SSUBSCRIBE {0:}b", on: users[4])
            try start("SUBSCRIBE c", on: users[5])
            try start("ACL SETUSER u resetchannels &{0:}a", on: admin)
            for user in users[2...] { try user.expectClose() }
        }
        try admin.expect("+OK")
    }

    /// A subscription follows its slot without a gap; a Cluster client is told instead, and without history it is closed.
    func moves() throws(Violation) {
        let (terminal, third): (Terminal, Machine) = (try client(origin, "SSUBSCRIBE {1:}a", "SSUBSCRIBE {1:}b"), leader(of: 2))
        let direct: Terminal = try client(host, "SSUBSCRIBE {1:}a", on: .cluster)
        let (publisher, reset): (Terminal, Terminal) = (try client(third), try client(origin, "SSUBSCRIBE {1:}c"))
        try holding(origin, third) { () throws(Violation) in
            try holding(origin, host) { () throws(Violation) in
                try reset.check(["RESET": "+RESET"])
                try move("{1:}", from: host, to: 2)
            }
            try direct.expect("[sunsubscribe {1:}a :0]")
            try publisher.ask("SPUBLISH {1:}b early")
            try start("SUNSUBSCRIBE {1:}b", on: terminal)
        }
        try terminal.expect("[smessage {1:}b early]", "[sunsubscribe {1:}b :1]")
        for (source, target) in [(third, 0), (origin, 1)] {
            try wait(keepaliveInterval)
            try move("{1:}", from: source, to: target)
            try publisher.check(["SPUBLISH {1:}a m": ":1", "SPUBLISH {1:}b m": ":0", "SPUBLISH {1:}c m": ":0"])
            try terminal.expect("[smessage {1:}a m]")
        }
        try publisher.check(["CONFIG SET pubsub-history-messages 0": "+OK"])
        try wait(keepaliveInterval)
        try move("{1:}", from: host, to: 2)
        try terminal.expectClose()
        try expectLog(origin, .warning, "closed subscriber \(terminal.address): it can't follow a moved shard channel: …")
    }
}
