import Base
import Database
import Node

@testable import Simulator

/// Subscriptions, the delivery of messages, and keyspace events.
final class MessageDrills: CommandDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("patterns", patterns), exercise("slowSubscribers", slowSubscribers), exercise("events", events),
            exercise("parameters", parameters), exercise("reset", reset), exercise("volatile", volatile) { $0.nodeCount = 3 },
            exercise("leaders", leaders) {
                ($0.nodeCount, $0.noLeaderGrace, $0.server.clientPort) = (3, .milliseconds(300), 7_000)
                $0.server.clientAddress = "0.0.0.0"
            },
        ]
    }

    /// Many patterns match in byte order, whichever of them come and go.
    func patterns() throws(Violation) {
        let (client, other): (Terminal, Terminal) = (try open(leader), try open(leader))
        var subscribed: Set<Int> = []
        for (verb, range) in [("psubscribe", 100..<250), ("punsubscribe", 180..<250), ("punsubscribe", 100..<170)] {
            var numbers: [Int] = Array(range)
            random.permute(&numbers)
            client.send(verb + numbers.map { " [a\($0)]" }.joined())
            for number in numbers {
                subscribed.formSymmetricDifference([number])
                try client.expect("[\(verb) [a\(number)] :\(subscribed.count)]")
            }
            try other.check(["PUBLISH a m": ":\(subscribed.count)", "SPUBLISH a m": ":0"])
            for number in subscribed.sorted() { try client.expect("[pmessage [a\(number)] a m]") }
        }
        let long: String = filler("c", count: 4_096)
        try client.check([
            "SUBSCRIBE a x\(long)": "-ERR a channel or pattern to listen to has 4097 bytes, over the limit of 4096",
            "SSUBSCRIBE \(long)": "[ssubscribe \(long) :1]", "SUBSCRIBE b": "[subscribe b :11]",
            "SUBSCRIBE a": "[subscribe a :12]",
        ])
        try other.check([
            "PUBSUB CHANNELS": "[a b]", "PUBSUB CHANNELS b*": "[b]", "PUBLISH \(long) m": ":0", "PUBLISH x\(long) m": ":0",
        ])
        try require(try info(leader, "stats"), ["pubsub_channels": 2, "pubsub_patterns": 10, "pubsubshard_channels": 1])
        try same([state.execution.subscriptions.count, state.execution.subscriptions.byteCount], [13, 4_158], "subscriptions")
        client.close()
        try expectStored([.subscription: 0, .history: 7])
        try require(!state.hasSubscribers(leader.id) && state.topicCounts.isEmpty, "a closed client stays subscribed")
    }

    /// A subscriber is closed above the hard limit, or after staying above the soft limit, and resumes with its unsent messages.
    func slowSubscribers() throws(Violation) {
        // Each message has 31 bytes.
        for (limits, count, reason) in [
            ("62 0 0", 3, "hard limit of 62"), ("93 62 9", 4, "hard limit of 93"),
            ("0 62 1", 5, "soft limit of 62 for longer than 1 s"),
        ] {
            try open(leader).check(["CONFIG SET client-output-buffer-limit 'pubsub \(limits)'": "+OK"])
            let slow: Terminal = try subscriber("n", to: "\(count)")
            slow.stopReading(bytes: 0)
            for _ in 1..<count { try publish("\(count)", "m") }
            slow.resumeReading()
            for _ in 1..<count { try slow.expect("[message \(count) m]") }
            slow.stopReading(bytes: 0)
            for _ in 0..<count {
                world.skip(.milliseconds(990), suspends: true)
                try publish("\(count)", "m")
            }
            try expectLog(
                leader, .warning,
                "closed client \(slow.address): slow subscriber with \(count * 31) bytes of pending output, over the \(reason) (…"
            )
            try expectStored([.subscription: 0, .departure: 1])
            slow.close()
            try open(leader).check(["CONFIG SET client-output-buffer-limit 'pubsub 0 0 0'": "+OK"])
            try subscriber("n", to: "\(count)", gets: Array(repeating: "m", count: count)).check(["RESET": "+RESET"])
        }
    }

    /// Each letter of `notify-keyspace-events` has its stored bit, and enables exactly its own events.
    func events() throws(Violation) {
        let (client, listener): (Terminal, Terminal) = (try open(leader), try open(leader))
        try listener.check(["PSUBSCRIBE *": "[psubscribe * :1]"])
        let classes: KeyValuePairs<String, String> = [
            "K": "", "E": "", "g": "expire:k", "$": "set:k set:k", "l": "lpush:l", "s": "sadd:s", "h": "hset:h", "z": "zadd:z",
            "x": "expired:k", "e": "", "t": "xadd:t", "m": "keymiss:a keymiss:b keymiss:c", "d": "",
            "n": "new:k new:l new:s new:h new:z new:t new:k",
        ]
        for (bit, (letter, events)) in classes.enumerated() {
            try same(bytes(letter).withView { KeyspaceEventKinds($0)?.rawValue }, 1 << bit, "the stored form of \(letter)")
            try client.check(["CONFIG SET notify-keyspace-events E\(letter)": "+OK"])
            try client.pipeline([
                "SELECT 15": "+OK", "DEBUG SET-ACTIVE-EXPIRE 0": "+OK", "SET k v PX 1": "+OK", "LPUSH l v": ":1",
                "SADD s v": ":1", "HSET h f v": ":1", "ZADD z 1 v": ":1", "XADD t 1 f v": "1-0", "MGET a b": "[nil nil]",
            ])
            try wait(promptly)
            try client.pipeline(["SET k v": "+OK", "FLUSHDB": "+OK", "GET c": "nil"])
            for event in events.split(separator: " ") {
                try listener.expect("[pmessage * __keyevent@15__:\(event.dropLast(2)) \(event.suffix(1))]")
            }
            try listener.expectNothing()
        }
        for (letters, shown) in [("mEKndtexzhsl$g", "AKEm"), ("mEKntexzhsl$g", "g$lshzxetnKEm"), ("A", "A")] {
            try client.check([
                "CONFIG SET notify-keyspace-events \(letters)": "+OK",
                "CONFIG SET notify-keyspace-events K?": "-ERR…Invalid event class…",
                "CONFIG GET notify-keyspace-events": "[notify-keyspace-events \(shown)]",
            ])
        }
    }

    /// Lists of names are accepted up to their limits, survive a restart, and are stored only if they differ from the default.
    func parameters() throws(Violation) {
        for (name, count, size, usual) in [
            ("volatile-channels", 64, 4_096, ""), ("sentinel-master-names", 16, 1_024, "mymaster"),
        ] {
            let (many, long): (String, String) = (String(repeating: "~ ", count: count), filler("n", count: size))
            try open(leader).check([
                "CONFIG SET \(name) '\(many)'": "+OK", "CONFIG SET \(name) \(long)": "+OK",
                "CONFIG SET \(name) '\(many)x'": "-ERR…\(count)…", "CONFIG SET \(name) \(long)x": "-ERR…\(size) bytes…",
            ])
            try reload()
            try open(leader).check([
                "CONFIG GET \(name)": "[\(name) \(long)]", "CONFIG SET \(name) '\(usual)'": "+OK",
                "CONFIG GET \(name)": "[\(name) \(usual)]",
            ])
            try expectStored([.volatileChannels: 0, .sentinelNames: 0])
        }
        for wrong in [" ", "\u{7F}", "\u{1F}"] {
            try open(leader).check(["CONFIG SET sentinel-master-names '\(wrong)'": "-ERR…"])
        }
        for (name, usual, lowest, highest) in [
            ("bytes", 268_435_456, 1_048_576, 4_294_967_296), ("instructions", 2_000_000_000, 10_000, 1_000_000_000_000),
        ] {
            let set: String = "CONFIG SET script-max-\(name)"
            try open(leader).check([
                "CONFIG GET script-max-\(name)": "[… \(usual)]", "\(set) \(lowest - 1)": "-ERR…", "\(set) \(lowest)": "+OK",
                "\(set) \(highest)": "+OK", "\(set) \(highest + 1)": "-ERR…", "CONFIG GET script-max-\(name)": "[… \(highest)]",
            ])
        }
    }

    /// RESET ends subscriptions at once, and only a change of replicated state takes a log item.
    func reset() throws(Violation) {
        let (client, other): (Terminal, Terminal) = (try open(leader), try open(leader))
        for _ in 0..<2 {
            try check(client, items: 0, ["RESET": "+RESET", "CLIENT SETNAME n": "+OK"])
            try check(client, items: 3, ["SUBSCRIBE c": "[subscribe c :1]", "SUBSCRIBE d": "[subscribe d :2]"])
            other.send("PUBLISH c m")
            try wait(.microseconds(100))
            try client.pipeline(["RESET": "+RESET", "PING": "+PONG"])
            try other.expect(":1")
            try expectStored([.subscriberName: 0, .subscription: 0, .departure: 0])
        }
        try check(client, items: 0, ["QUIT": "+OK"])
        try client.expectClose()
    }

    /// A volatile message takes one frame for each peer if it has receivers, and no entry.
    func volatile() throws(Violation) {
        let (client, peer): (Terminal, Machine) = (try open(leader), anyFollower())
        try client.check(["CONFIG SET volatile-channels 'x v*'": "+OK", "PUBLISH v none": ":0"])
        let (near, far): (Terminal, Terminal) = (try subscriber("", to: "v"), try subscriber("", to: "v", at: peer))
        try far.check(["SSUBSCRIBE v": "[ssubscribe v :1]"])
        try check(client, items: 0, ["PUBLISH v a": ":2", "SPUBLISH v b": ":1", "PUBLISH x c": ":0"])
        try near.expect("[message v a]")
        try far.expect("[message v a]", "[smessage v b]")
        let sent: [[UInt8]] = wire.frames.filter { $0.type == .message && $0.to == peer.index }.map(\.payload)
        try same(sent, [bytes("\0\u{1}\0\0\0va"), bytes("\u{1}\u{1}\0\0\0vb")], "the frames")
        try require(try info(leader, "commandstats").row("cmdstat_publish"), ["calls": 3])
        try client.pipeline(["INCR v": ":1", "PUBLISH x d": ":0", "PUBLISH kept e": ":0", "KV.ONCE i PUBLISH x f": ":0"])
        client.send("CLIENT REPLY SKIP", "PUBLISH x g")
        try client.check(["CONFIG SET slowlog-log-slower-than 0": "+OK", "PUBLISH x h": ":0", "SLOWLOG GET 1": "…[PUBLISH x h]…"])
        try expectStored([.history: 1])
        peer.harness.getsBadFrames = true
        for payload: [UInt8] in [[2, 0, 0, 0, 0], [0, 1, 0, 0, 0]] {
            _ = leader.node?.send(.message, payload, to: peer.id, into: &leader.effects)
            world.requestTurn(leader, at: world.time)
            try expectLog(peer, .warning, "…a pub/sub message is malformed")
            try wait(keepaliveInterval)
            try elect()
        }
    }

    /// Subscribers of `+switch-master` learn of a new leader, and a node without a leader closes all subscribers.
    func leaders() throws(Violation) {
        let (client, other): (Terminal, Terminal) = (try subscriber("", to: "+switch-master"), try subscriber("", to: "c"))
        try client.check(["PSUBSCRIBE +s*": "[…:2]", "PSUBSCRIBE x*": "[…:3]"])
        try ask(leader, "KV.TRANSFER-LEADER \(anyFollower().id)", gives: .ok)
        try client.expect("[message +switch-master mymaster …]", "[pmessage +s* +switch-master mymaster …]")
        let others: [Machine] = machines.filter { $0 !== client.machine }
        for machine in others { try crash(machine) }
        try expectLog(
            client.machine, .warning, "closed 2 subscribers so that…CLUSTERDOWN…",
            within: raft.electionTimeoutMax + nodeOptions.noLeaderGrace)
        for closed in [client, other] { try closed.expectClose() }
        for machine in others { try simulation.nodeDriver.start(machine) }
        try elect()
        try wait(nodeOptions.dialRetryMax)
        try require(!takeLog(of: client.machine).contains { $0.matches("…subscribers so…") }, "the warning is repeated")
    }
}
