import Base
import Commands
import Database
import Node

@testable import Simulator

/// ACL rules, their limits and their effect, and the ACL file.
final class UserRuleDrills: ReportDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("syntax", syntax), exercise("limits", limits), exercise("permissions", permissions),
            exercise("revocation", revocation), exercise("files", files), exercise("shardedFiles", files) { $0.shardCount = 2 },
            exercise("shardedRevocation", shardedRevocation) { $0.shardCount = 2 },
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        super.configure(&options, &random)
        try? options.node.access.begin(withUsers: [], path: "users.acl", commands: .standard)
    }

    /// The SHA-256 of "abc", from FIPS 180.
    private let hash: String = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
    private let standard: String = "user default on nopass sanitize-payload ~* &* +@all"

    /// Valid rules are stored in their shortest form, and invalid ones never reach the log.
    func syntax() throws(Violation) {
        let admin: Terminal = try open(leader)
        let forms: KeyValuePairs<String, String> = [
            "'' ON nopass >abc #\(hash) skip-sanitize-payload": "on skip-sanitize-payload #\(hash) resetchannels -@all",
            "on off >x >abc <x skip-sanitize-payload sanitize-payload": "off sanitize-payload #\(hash) resetchannels -@all",
            "nopass resetpass %R~a %w~b %W~c %R~c %RW~ &a &a": "off sanitize-payload %R~a %W~b ~c ~ resetchannels &a -@all",
            ">x nopass ~a %R~* %W~* +get allcommands": "off nopass sanitize-payload ~* resetchannels +@all",
            "%W~* ~a +config|get +getex -GET -config +get": "…d %W~* ~a resetchannels -@all +getex -config +get",
            "+get (~a) clearselectors (~b +set ) ()": "… -@all +get (~b resetchannels -@all +set) (resetchannels -@all)",
            "+@json -vadd|x +bf.a -cluster|meet +debug|x": "… -@all +@json -vadd|x +bf.a -cluster|meet +debug|x",
        ]
        for (rules, line) in forms {
            try admin.pipeline(["ACL SETUSER u reset \(rules)": "+OK", "ACL LIST": "[\(standard) user u \(line)]"])
        }
        let errors: KeyValuePairs<String, [String]> = [
            "Syntax error": [
                "x", "%~a", "%R", "%RX~a", "+get|", "+config|", "'(~a) +get)'", "'~a b'", "~\t", "~\r", "~\0", "all\u{212A}eys",
            ],
            "Unknown command…": [
                "+x", "+@x", "-get|a", "-get|", "+get|a|b", "+get||", "+config|x", "-config|get|a", "+config|get|a|b", "+bf.",
                "+@json|a",
            ],
            "Allowing first-arg…": ["+config|get|a"], "…'allkeys'…": ["(~* ~a)"], "…'allchannels'…": ["(&* &a)"],
            "The password hash…": ["", "00", "/", ":", "`", "g"].map { "#\(hash.dropLast())\($0)" },
        ]
        let last: LogIndex = leader.seen.commitIndex
        for (error, rules) in errors {
            for rule in rules { try admin.check(["ACL SETUSER u \(rule)": "-ERR Error in ACL…': \(error)"]) }
        }
        try admin.pipeline([
            "ACL SETUSER u (~a +get": "-ERR Unmatched…at '(~a'.", "ACL SETUSER 'a b'": "-ERR Usernames…",
            "ACL SETUSER ''": "-ERR A username…", "ACL SETUSER \(filler("n", count: 257))": "-ERR A username…",
            "KV.ONCE i ACL SETUSER u >x": "-ERR KV.ONCE only…", "KV.SET-PARAMETER requirepass x": "-ERR 'requirepass' is set…",
            "ACL LOG 1 2": "-ERR…subcommand…",
            "ACL CAT \(filler("n", count: 129))": "-ERR Unknown category '\(filler("n", count: 128))'", "ACL CAT": "[keyspace …]",
            "ACL CAT ADMIN": "[…config|set…]", "ACL GENPASS 0": "-ERR…4096", "ACL GENPASS 4097": "-ERR…4096",
            "ACL GENPASS x": "-ERR value…",
        ])
        try require(leader.seen.commitIndex == last, "a refused command is logged")
        var passwords: Set<String> = []
        for (bits, digits) in [("1", 1), ("8", 2), ("9", 3), ("", 64), ("256", 64), ("257", 65), ("4096", 1_024)] {
            let password: String = try admin.ask("ACL GENPASS \(bits)").plain
            try require(
                password.utf8.count == digits && passwords.insert(password).inserted, "ACL GENPASS \(bits) gives \(password)")
        }
        try admin.pipeline([
            "ACL SETUSER u <x": "-ERR…does not exist", "ACL SETUSER \(filler("n", count: 256)) ~\u{1}\u{8}\u{E}!": "+OK",
            "CONFIG SET acl-pubsub-default allchannels": "+OK", "ACL SETUSER v ()": "+OK",
            "ACL LIST": "…v off sanitize-payload &* -@all (&* -@all)]", "ACL SETUSER u >hunter2": "+OK",
            "ACL DRYRUN u AUTH hunter2": "+OK", "SET a 1": "+OK",
        ])
        let users: String = try admin.ask("ACL LIST").plain
        for (name, bytes) in leader.disk.contents where name.text.hasPrefix("log-") {
            try require(!bytes.withView { globMatch(ByteView("*hunter2*"), $0) }, "the log has a password")
        }
        try admin.check(["SAVE": "+OK"], within: keepaliveInterval)
        try reconfigure(leader) { $0.access.secret = [] }
        try open(leader).check(["ACL LIST": users, "ACL GENPASS": "-ERR…no random bytes"])
    }

    private func load(_ text: String, by admin: Terminal, gives reply: String) throws(Violation) {
        admin.link.usersToLoad = text
        try admin.check(["ACL LOAD": reply], within: promptly * 2)
    }

    /// Passwords, selectors, rules and bytes are accepted up to their limits, and no further.
    func limits() throws(Violation) {
        let (admin, tooMany): (Terminal, String) = (try open(leader), "-ERR…at most 64 passwords…")
        try admin.check(["ACL SETUSER u \(numbered(">", 64)) \(numbered("(~", 64, suffix: ")"))": "+OK"])
        try admin.check(["ACL SETUSER u >x": tooMany, "ACL SETUSER u ()": tooMany])
        try admin.check(["ACL SETUSER v \(numbered("~", 511)) \(numbered("&", 512)) +get": "+OK", "ACL SETUSER v +set": tooMany])
        // The last line is invalid, so a file within the limits gets its error and need not be stored.
        func rules(bytes: Int) -> String { "off sanitize-payload ~\(filler("x", count: bytes - 43)) resetchannels -@all\n" }
        try load("user u ~\(filler("x", count: 65_537 - 43))\nend", by: admin, gives: "-ERR users.acl:1: The rules…65536 bytes…")
        try load("user u >\(filler("x", count: 65_535))\nend", by: admin, gives: "-ERR users.acl:1: The rules…")
        try admin.check(["ACL SETUSER u >\(filler("x", count: 65_535))": "-ERR The rules…"])
        let most: String = standard + "\n" + (10..<25).map { "user \($0) " + rules(bytes: 65_536) }.joined() + "user 25 "
        for (excess, error) in [(0, "18: a line begins…"), (1, "17: All users together have at most 1048576 bytes…")] {
            try load(
                most + rules(bytes: 1_048_576 + excess - most.utf8.count) + "end", by: admin, gives: "-ERR users.acl:" + error)
        }
    }

    /// A denial names the first key or channel that the best selector lacks, also where options hide the keys.
    func permissions() throws(Violation) {
        let admin: Terminal = try open(leader)
        let denials: KeyValuePairs<String, KeyValuePairs<String, String>> = [
            "+@all ~k %R~r %W~w &c*": [
                "SORT r STORE w": "", "SORT w STORE r": "w", "SORT r STORE w STORE r": "r",
                "SORT r GET store BY store LIMIT store store ALPHA": "",
                "SORT r LIMIT 0 1 STORE x": "x", "SORT r GET a STORE x": "x", "SORT r BY a STORE x": "x",
                "SORT r ALPHA STORE x": "x",
                "SORT r STORE x": "x", "SORT r STORE": "", "GEORADIUS r 0 0 1 m STORE x": "x", "GEORADIUS w 0 0 1 m STORE x": "w",
                "GEORADIUS r 0 0 1 store x": "", "GEORADIUSBYMEMBER r a 1 m STOREDIST x": "x", "XREAD STREAMS r k 0 0": "",
                "XREAD STREAMS r x 0 0": "x", "XREADGROUP GROUP streams streams STREAMS x >": "x", "MIGRATE h 1 k 0 0": "",
                "MIGRATE h 1 r 0 0": "r", "MIGRATE h 1 '' 0 0 KEYS k w": "w", "MIGRATE h 1 '' 0 0 AUTH keys KEYS k": "",
                "MIGRATE h 1 '' 0 0 AUTH2 keys keys KEYS k": "", "SET w 1": "", "SET w 1 GET": "w", "DEL r": "r",
                "LPUSH r 1": "r",
                "BITFIELD r GET u1 0": "", "SPUBLISH c1 x": "", "PUBLISH x c": "x", "SUBSCRIBE c1 x": "x", "PSUBSCRIBE c*": "",
                "PSUBSCRIBE c1": "c1", "KV.ONCE i SET r 1": "r", "KV.ONCE i NONE": "",
                "GET \(filler("x", count: 1_025))": filler("x", count: 1_024),
            ],
            "+select|1 +ping|a +echo|a -echo +debug|sleep +config|set +client|capa": [
                "SELECT 1": "", "SELECT 2": "select", "PING A": "", "PING": "ping", "ECHO a": "echo", "DEBUG SLEEP 0": "",
                "DEBUG RELOAD": "debug…", "KV.SET-PARAMETER a 1": "", "CONFIG GET a": "config|get", "AUTH a": "",
                "CLIENT CAPA a": "",
            ],
            "+@all -@admin ~* &*": [
                "DEBUG SLEEP 0": "debug…", "CLIENT LIST": "client|list", "CLIENT ID": "", "KV.SET-PARAMETER a 1": "config|set",
            ],
            "+mget ~a (+mget ~a ~b) (+mget) (+get ~*)": ["MGET a b c": "c", "MGET a b": "", "GET c": ""],
            "+@all ~*": ["PUBLISH c x": "c"], "+@all &*": ["GET k": "k"],
        ]
        for (rules, table) in denials {
            try admin.check(["ACL SETUSER u reset \(rules)": "+OK"])
            for (command, object) in table {
                try admin.check(["ACL DRYRUN u \(command)": object.isEmpty ? "+OK" : "User u has no…'\(object)' …"])
            }
        }
        try admin.check(["ACL SETUSER u on nopass": "+OK", "SET foo 1": "+OK", "SORT k GET *": "[]"])
        try admin.check(["CLUSTER GETKEYSINSLOT 12182 9": "[foo]"])
        let user: Terminal = try logIn("u")
        for (rules, sorts, lists) in [
            ("~*", true, true), ("%R~*", true, true), ("%W~*", false, false), ("%R~f*", false, true), ("(~* +get)", false, false),
        ] {
            try admin.check(["ACL SETUSER u clearselectors resetkeys ~k \(rules)": "+OK"])
            try user.check(["SORT k GET *": sorts ? "[]" : "-ERR GET option of SORT denied…"])
            try user.check(["CLUSTER GETKEYSINSLOT 12182 9": lists ? "[foo]" : "[]"])
        }
        try admin.check(["KV.ONCE i INCR k": ":1", "ACL SETUSER default -incr": "+OK"])
        try admin.check(["EVAL 'redis.call([[incr]],[[k]])' 0": "-ERR ACL failure…"])
        try user.check(["KV.ONCE i INCR k": ":2"])
    }

    /// A revoked permission fails the commands in flight, and closes exactly the connections that depend on it.
    func revocation() throws(Violation) {
        let admin: Terminal = try open(leader)
        try admin.check(["ACL SETUSER u on nopass ~* &a &b +@all": "+OK"])
        let (user, blocked, subscriber, sentinel, monitor): (Terminal, Terminal, Terminal, Terminal, Terminal) = (
            try logIn("u"), try logIn("u"), try logIn("u"), try logIn("u", .sentinel), try logIn("u")
        )
        try subscriber.check(["SUBSCRIBE a": "[subscribe a :1]"])
        try sentinel.check(["SUBSCRIBE b": "[subscribe b :1]"])
        try monitor.check(["MONITOR": "+OK"])
        var remaining: [Terminal] = [monitor, sentinel, subscriber]
        try admin.check(["ACL SETUSER u -echo": "+OK"])
        for rules in ["-monitor", "resetchannels &a", "resetchannels"] {
            for terminal in remaining { try terminal.expectNothing() }
            try admin.check(["ACL SETUSER u \(rules)": "+OK"])
            try remaining.removeFirst().expectClose()
        }
        blocked.send("BLPOP list 0")
        try blocked.expectNothing()
        try user.pipeline([
            "ACL SETUSER u -incr -blpop": "+OK", "INCR a": "-NOPERM…'incr' command", "RPUSH list x": ":1", "LLEN list": ":1",
        ])
        try blocked.expect("-NOPERM…'blpop' command")
        try user.check([
            "DECR list": "-WRONGTYPE…", "MULTI": "+OK", "ACL SETUSER u -decr -append": "+QUEUED", "APPEND a b": "+QUEUED",
            "EXEC": "[+OK -NOPERM ACLs rules changed…]", "EVAL 'redis.call([[decr]],[[k]])' 0": "-ERR ACL failure…",
            "EVAL_RO 'redis.call([[echo]],1)' 0": "-ERR ACL failure…", "MULTI": "+OK",
            "PUBLISH a 1": "-NOPERM No permissions to access a channel", "EXEC": "-EXECABORT…",
            "ACL LOG":
                "…multi object a …cmd=publish…lua object echo …lua object decr …multi object append …toplevel object blpop …toplevel object incr …",
            "ACL SETUSER u -exec": "+OK", "MULTI": "+OK", "EXEC": "-EXECABORT…NOPERM…", "DISCARD": "-ERR…without MULTI",
        ])
        try requireCalls(leader, ["incr": (0, 1, 0), "blpop": (0, 1, 0), "decr": (1, 1, 1), "publish": (0, 1, 0)])
        try require(try info(leader, "stats"), has: "acl_access_denied_cmd=6 acl_access_denied_channel=1 acl_access_denied_key=0")
        try require(try info(leader, "stats"), has: "acl_access_denied_auth=0")
        try user.check(["ACL DELUSER u": ":1"])
        for terminal in [user, blocked] { try terminal.expectClose() }
        try expectLog(leader, .notice, "audit: ACL DELUSER \"u\" by user \"u\" from \(user.address) on node 1, in log entry …")
    }

    /// A change of its own user closes a subscriber in another shard, and a client that deletes itself gets its reply first.
    func shardedRevocation() throws(Violation) {
        let (admin, channel): (Terminal, String) = (try open(leader), key("c", in: 0))
        for command in ["SUBSCRIBE c", "SSUBSCRIBE \(channel)"] {
            try admin.check(["ACL SETUSER u on nopass &* +@all": "+OK"])
            let (subscriber, user): (Terminal, Terminal) = (try open(machines[1]), try open(machines[1]))
            try subscriber.check(["AUTH u x": "+OK", command: "[…:1]"])
            try user.check(["AUTH u x": "+OK", "ACL SETUSER other": "+OK"])
            try subscriber.expectNothing()
            try user.check(["ACL SETUSER u resetchannels": "+OK"])
            try subscriber.expectClose()
            try user.check(["ACL DELUSER u": ":1"])
            try user.expectClose()
        }
        try require(!machines[1].harness.log.contains { $0.message.hasPrefix("audit") }, "shard 1 repeats the audit log")
    }

    /// ACL LOAD replaces all users on all nodes or names the first wrong line, and ACL SAVE writes only hashes.
    func files() throws(Violation) {
        let admin: Terminal = try open(leader)
        let errors: KeyValuePairs<String, String> = [
            "\n# note\nuser": "3: a line begins…", "users a": "1: a line begins…",
            "user a\nuser a": "2: Duplicate user 'a' found",
            "user a\0b": "1: Usernames…", "user a (+get": "1: Unmatched parenthesis",
            "user a on secret": "1: rule 2: Syntax error",
        ]
        for (text, error) in errors { try load(text, by: admin, gives: "-ERR users.acl:\(error); no user was changed") }
        try admin.check(["ACL SETUSER old on nopass +@all": "+OK", "CONFIG GET aclfile": "[aclfile users.acl]"])
        let old: Terminal = try logIn("old")
        try load("USER\tb >x >abc <x\r\nuser default on nopass ~* &* +@all -echo\nuser a", by: admin, gives: "+OK")
        try old.expectClose()
        try expectLog(leader, .notice, "audit: ACL LOAD by user \"default\"…")
        let lines: [String] = [
            "user a off sanitize-payload resetchannels -@all", "user b off sanitize-payload #\(hash) resetchannels -@all",
            standard + " -echo",
        ]
        for machine in machines {
            let terminal: Terminal = try open(machine)
            try terminal.pipeline(["ACL SAVE": "+OK", "PING": "+PONG", "ECHO a": "-NOPERM…"])
            try require(terminal.link.savedUsers == lines.joined(separator: "\n") + "\n", "ACL SAVE writes the wrong file")
        }
        // The permission is revoked while the node reads the file.
        let other: Terminal = try open(leader)
        other.send("ACL SETUSER default -acl|load")
        try wait(.microseconds(60))
        try load("user c", by: admin, gives: "-NOPERM…'acl|load' command")
        try other.expect("+OK")
        leader.harness.usersFile = { _ in .failed("no access") }
        try admin.check(["ACL SAVE": "-ERR no access", "ACL USERS": "[a b default]"])
        try requireCalls(leader, ["acl|save": (2, 0, 1)])
    }
}
