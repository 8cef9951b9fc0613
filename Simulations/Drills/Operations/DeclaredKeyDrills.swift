@testable import Simulator

/// The keys that scripts and SORT may use in a sharded cluster.
final class DeclaredKeyDrills: ShardDrill, DrillSuite {
    static var exercises: [Exercise] { [exercise("rules", rules)] }

    /// A script uses its declared keys or their common tag, and a SORT pattern needs the tag of a key in the executing shard.
    func rules() throws(Violation) {
        let terminal: Terminal = try client(origin, "RPUSH {0:}l 1", "RPUSH {1:}l 1", "RPUSH b 1", "SET {1:}1 v")
        let call: String = "EVAL 'return redis.call(unpack(ARGV))'"
        let (undeclared, pattern): (String, String) = (
            "-ERR in a sharded cluster a script may only use…", "-ERR in a sharded cluster, the"
        )
        let keys: String = "{b}1 {b}2 {c}3 {c}4 {g}5"
        for other in 6...12 { try terminal.check(["\(call) 5 \(keys) DEL {b}1 {b}\(other)": undeclared]) }
        try terminal.check(
            [
                "\(call) 5 \(keys) DEL \(keys)": ":0", "\(call) 0 DEL {b}1": undeclared, "\(call) 2 {b}1 {b}2 DEL {b}3": ":0",
                "\(call) 1 {b}1 DEL {c}3": undeclared, "\(call) 2 {b}1 {c}1 DEL {b}3": undeclared, "\(call) 0 PUBLISH n m": ":0",
                "\(call) 1 {b}1 SPUBLISH {b}1 m": ":0", "\(call) 0 DBSIZE": "-ERR in a sharded cluster a script can't call…",
                "\(call) 2 {0:}1 {1:}1 GET {1:}1": "v",
                "\(call) 2 {0:}1 {1:}1 GET {0:}2": "-ERR across shards a script may only…",
                "\(call) 2 {0:}1 {1:}1 SPUBLISH {0:}1 m": "-ERR a script with keys in several shards can't call SPUBLISH…",
                "SORT {1:}l BY nosort GET # GET {1:}*": "[1 v]", "SORT {1:}l BY {0:}*": "\(pattern) BY…",
                "SORT {1:}l GET *{1:}": "\(pattern) GET…", "SORT b GET b*": "\(pattern) GET…", "SORT b GET {b}*": "[nil]",
                "\(call) 2 {0:}l {1:}l SORT {1:}l GET {1:}*":
                    "-ERR across shards, SORT with a GET pattern must sort the first key…",
            ], within: promptly * 2)
        try transact(
            terminal, "GET {1:}1", "PING", "PING a", "ECHO b", "PING a b", gives: "[v +PONG a b -ERR wrong number…'ping' command]"
        )
    }
}
