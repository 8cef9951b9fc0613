import Base
import Database
import Node

@testable import Simulator

/// The message history, and subscribers that resume from it.
final class ResumingDrills: CommandDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("offsets", offsets), exercise("names", names), exercise("closes", closes), exercise("progress", progress),
            exercise("sharedNames", sharedNames) { $0.nodeCount = 3 }, exercise("failover", failover) { $0.nodeCount = 3 },
            exercise("move", move) { $0.shardCount = 2 }, exercise("unseenCrash", unseenCrash) { $0.nodeCount = 3 },
        ]
    }

    /// A channel keeps its newest messages within the limits, and a subscriber gets a gap message for any others.
    func offsets() throws(Violation) {
        func replay(_ channel: String, first: Int, _ messages: String...) throws(Violation) {
            let (client, next): (Terminal, Int) = (try open(leader), first + messages.count)
            for offset in [0] + Array(max(first - 1, 1)...next) {
                try client.check(["KV.SUBSCRIBE \(channel) FROM \(offset)": "[subscribe \(channel) :1 :\(max(offset, first))]"])
                if offset > 0 && offset < first { try client.expect("[message __kv__:gap \(first) \(channel)]") }
                for message in messages.dropFirst(max(offset - first, 0)) { try client.expect("[message \(message)]") }
            }
            try client.check(["KV.SUBSCRIBE \(channel) FROM \(next + 1)": "-ERR the next…offset \(next)", "RESET": "+RESET"])
        }
        let long: String = filler("m", count: 95)
        try open(leader).check([
            "CONFIG GET pubsub-history-messages": "[… 1000]", "CONFIG GET pubsub-history-bytes": "[… 1048576]",
            "CONFIG GET pubsub-history-seconds": "[… 300]", "CONFIG SET pubsub-history-bytes 96": "+OK",
        ])
        try replay("c", first: 1)
        // A message is stored with its channel's name and 30 more bytes.
        for message in ["a", "b", "c", "d"] { try publish("c", message) }
        try replay("c", first: 2, "c b", "c c", "c d")
        try reload()
        try publish("c", long + "m")
        try replay("c", first: 3, "c c", "c d", "__kv__:gap 6 c")
        try publish("c", long)
        try replay("c", first: 6, "c \(long)")
        world.skip(.milliseconds(300_000), suspends: true)
        try publish("other", "m")
        try reload()
        try replay("c", first: 7)
        for limit in ["messages", "bytes", "seconds"] {
            let client: Terminal = try open(leader)
            try client.check([
                "CONFIG SET pubsub-history-\(limit) 0": "+OK", "PUBLISH c m": ":0", "KV.SUBSCRIBE c": "-ERR no messages…",
            ])
            try check(client, items: 2, ["CLIENT SETNAME n": "+OK", "SUBSCRIBE c": "[…:1]", "RESET": "+RESET"])
            try client.check(["CONFIG SET pubsub-history-\(limit) 100": "+OK"])
            try expectStored([.history: 1])
            let first: Int = Int(values(of: .history, in: state)[0][0]) + 1
            try require(first > 7, "offsets are used again")
            try replay("c", first: first)
            try publish("c", "m")
            try replay("c", first: first, "c m")
        }
    }

    /// A position is kept for an hour, under the subscriber's last name if that identifies it, and only while resuming is on.
    func names() throws(Violation) {
        for (name, resumes) in [
            (filler("n", count: 256), true), (filler("n", count: 257), false), ("", false),
            ("ioredis-cluster(subscriber)", false),
        ] {
            let client: Terminal = try open(leader)
            try client.check([
                "HELLO 3 SETNAME '\(name.hasSuffix(")") ? name : "old")'": "%…", "SUBSCRIBE c": ">[subscribe c :1]",
                "CLIENT SETNAME '\(name)'": "+OK",
            ])
            try expectStored([.subscriberName: resumes ? 1 : 0])
            try quit(client)
            try expectStored([.departure: resumes ? 1 : 0, .subscriberName: 0])
            try publish("c", "m")
            try subscriber(name, to: "c", gets: resumes ? ["m"] : []).check(["RESET": "+RESET"])
        }
        // An event without subscribers is kept only while there is a departure.
        func expectDeparture(_ count: Int) throws(Violation) {
            try expectStored([.departure: count])
            let before: UInt64 = state.execution.nextOffset(.channel, ByteView("__keyevent@0__:set"))
            try open(leader).check(["CONFIG SET notify-keyspace-events E$": "+OK", "SET k v": "+OK"])
            try same(Int(state.execution.nextOffset(.channel, ByteView("__keyevent@0__:set")) - before), count, "kept events")
        }
        try expectDeparture(0)
        for (age, kept): (Int, UInt64) in [(300, 3_600), (4_000, 4_000)] {
            try quit(try subscriber("n", to: "c"))
            try ask(leader, "CONFIG SET pubsub-history-seconds 4000", gives: .ok)
            let expiry: Instant = world.time + .milliseconds(kept * 1_000)
            if age == 300 { try reload() }
            world.skip(expiry - (world.time + .milliseconds(500)), suspends: true)
            try expectDeparture(1)
            try wait(.milliseconds(600))
            try expectDeparture(0)
        }
        for word in ["no", "yes"] {
            try quit(try subscriber("n", to: "c"))
            try open(leader).check([
                "CONFIG SET pubsub-resume-by-name \(word)": "+OK", "CONFIG GET pubsub-resume-by-name": "[… \(word)]",
            ])
            try expectDeparture(0)
        }
        for isLost in [false, true, false] {
            for count in isLost ? [0, 9] : [] { try ask(leader, "CONFIG SET pubsub-history-messages \(count)", gives: .ok) }
            let (client, resumes): (Terminal, Bool) = (try open(leader), !values(of: .departure, in: state).isEmpty)
            try client.check([
                "PUBLISH pb 1": ":0", "SPUBLISH pa 2": ":0", "PUBLISH pa 3": ":0", "CLIENT SETNAME n": "+OK",
                "PSUBSCRIBE p*": "[…:1]",
            ])
            if isLost { try client.expect("[message __kv__:gap 0 p*]") }
            if resumes { try client.expect("[pmessage p* pb 1]", "[pmessage p* pa 3]") }
            try quit(client)
        }
    }

    /// After an orderly close, a subscriber resumes at the first of the last 64 writes that its host has not acknowledged in full.
    func closes() throws(Violation) {
        // Each message has 32 bytes.
        for (count, lost, again) in [(3, 0, 0), (3, 1, 1), (3, 32, 1), (3, 33, 2), (66, 64 * 32, 64), (66, 64 * 32 + 1, 66)] {
            let (client, messages): (Terminal, [String]) = (try subscriber("n", to: "c"), (0..<count).map { "\($0 + 10)" })
            for message in messages { try publish("c", message, to: client) }
            if case .server(_, _, let id) = client.link.ends[1] {
                world.post(.event(.clientAcknowledged(id, unacknowledged: lost)), to: leader)
            }
            client.close()
            try wait(promptly)
            try subscriber("n", to: "c", gets: messages.suffix(again)).check(["RESET": "+RESET"])
        }
    }

    /// After a reset or a crash, a subscriber resumes at its unsent messages, 50 ms before the end, or at its node's last report.
    func progress() throws(Violation) {
        var client: Terminal = try subscriber("n", to: "c")
        for (delay, again): (UInt64, [String]) in [(49_300, ["m"]), (50_200, [])] {
            try wait(.milliseconds(600))
            try publish("c", "m", to: client)
            try wait(.microseconds(delay))
            client.close()
            try wait(promptly)
            client = try subscriber("n", to: "c", gets: again)
        }
        try wait(.milliseconds(600))
        try publish("c", "a", to: client)
        let start: Instant = world.time
        try wait(promptly)
        let before: UInt64 = itemCount
        try expect("a report", at: start + .microseconds(249_800), slack: .milliseconds(1)) { itemCount > before }
        try wait(.milliseconds(600))
        try same(itemCount - before, 1, "reports")
        for crashes in [false, true] {
            let unnamed: Terminal = try waiter("SUBSCRIBE c", isSlow: true)
            client.stopReading(bytes: 31)
            for message in ["b", "c", "d"] { try publish("c", message) }
            try wait(.milliseconds(300))
            let stalled: UInt64 = itemCount
            try wait(.milliseconds(300))
            try same(itemCount, stalled, "log items without progress")
            if crashes { try reload() }
            for closed in [client, unnamed] { closed.close() }
            try expectStored([.departure: 1, .deliveryProgress: crashes ? 0 : 1])
            client = try subscriber("n", to: "c", gets: ["c", "d"])
        }
    }

    /// The messages that a subscriber has lost go to the first later subscriber of its name, and only the last one departs.
    func sharedNames() throws(Violation) {
        for places in [[0, 0, 0], [2, 1, 0]] {
            let bystanders: [Terminal] = [try subscriber("n", to: "b"), try subscriber("other", to: "c")]
            var clients: [Terminal] = []
            for (number, place) in places.enumerated() {
                clients.append(try subscriber("n", to: "c", at: machines[place]))
                try publish("c", "\(number)", to: bystanders[1])
                for client in clients { try client.expect("[message c \(number)]") }
            }
            // A reset loses the last 50 ms, which is all that these clients have got.
            for number in 1...2 {
                clients[number - 1].close()
                for lost in 0..<number { try clients[number].expect("[message c \(lost)]") }
                try expectStored([.departure: 0])
            }
            clients[2].close()
            try expectStored([.departure: 1])
            for client in [try subscriber("n", to: "c", gets: ["0", "1", "2"])] + bystanders {
                try client.check(["RESET": "+RESET"])
            }
        }
    }

    /// The subscribers of a crashed node resume from its last report or their own start, before and after the crash is logged.
    func failover() throws(Violation) {
        let victim: Machine = anyFollower()
        let (early, late): (Terminal, Terminal) = (
            try subscriber("early", to: "c", at: victim), try subscriber("late", to: "c", at: victim)
        )
        try quit(try subscriber("resumed", to: "c"))
        // It keeps the node from reporting progress beyond the first message.
        try subscriber("stalled", to: "c", at: victim).stopReading(bytes: 31)
        try publish("c", "a", to: early, late)
        try wait(.milliseconds(300))
        for link in links(victim, followers.filter { $0 !== victim }[0]) { simulation.network.reset(link) }
        try publish("c", "b", to: early, late)
        try subscriber("resumed", to: "c", at: victim, gets: ["a", "b"])
        try subscriber("new", to: "c", at: victim)
        try subscriber("early", to: "c", gets: ["b"]).check(["RESET": "+RESET"])
        // A lost contact counts for 10 s.
        world.skip(.milliseconds(10_000), suspends: false)
        try wait(keepaliveInterval * 3)
        let successor: Terminal = try subscriber("early", to: "c")
        try crash(victim)
        try successor.expect("[message c b]")
        try publish("c", "c", to: successor)
        try expectStored([.departure: 0])
        try subscriber("new", to: "c", gets: ["c"])
        try subscriber("resumed", to: "c", gets: ["a", "b", "c"])
        try subscriber("early", to: "c").check(["RESET": "+RESET"])
        try quit(try subscriber("late", to: "c", gets: ["b", "c"]))
        try expectStored([.departure: 1])
        try restart(victim)
        try expectStored([.departure: 2, .subscriberName: 3, .deliveryProgress: 1])
        try subscriber("late", to: "c")
    }

    /// A subscriber gets what it missed although no running node has seen the crash of its earlier node.
    func unseenCrash() throws(Violation) {
        try subscriber("x", to: "c", at: machines[0])
        try settle()
        // An old report of lost contact must not hide the new one.
        for link in links(machines[0], machines[1]) { simulation.network.reset(link) }
        try wait(keepaliveInterval * 3)
        world.skip(.milliseconds(10_000), suspends: false)
        for machine in machines { try crash(machine) }
        for machine in machines.dropFirst() { try simulation.nodeDriver.start(machine) }
        // Both commands wait for the election, so they race with the leader's report.
        let client: Terminal = try open(machines[1])
        try client.pipeline(
            ["CLIENT SETNAME x": "+OK", "PUBLISH c missed": ":…", "SUBSCRIBE c": "[subscribe c :1]"],
            within: raft.electionTimeoutMax * 5)
        try client.expect("[message c missed]", within: nodeOptions.absenceTimeout + promptly)
    }

    /// Positions in shard channels, KV.ONCE replies and unsent elements follow their slot, and nothing else does.
    func move() throws(Violation) {
        let (a, b, stays): (String, String, String) = (key("a", in: 0), key("b", in: 0), key("s", in: 0, slot: 1))
        var owner: Machine = leader
        func subscribe(_ name: String, _ channel: String, isFixed: Bool = false) throws(Violation) -> Terminal {
            let client: Terminal = try open(owner, isFixed ? .cluster : .ordinary)
            try client.check(["CLIENT SETNAME \(name)": "+OK", "SSUBSCRIBE \(channel)": "[ssubscribe \(channel) :1]"])
            return client
        }
        let client: Terminal = try open(leader)
        for channel in [a, b, stays] { try quit(try subscribe("x", channel)) }
        try quit(try subscriber("w", to: a))
        let (current, slow): (Terminal, Terminal) = (try subscribe("current", a), try subscribe("slow", a, isFixed: true))
        try client.check(["KV.ONCE i RPUSH \(a) e": ":1", "KV.ONCE j INCR \(stays)": ":1", "SPUBLISH \(a) old": ":2"])
        for receiver in [current, slow] { try receiver.expect("[smessage \(a) old]") }
        try quit(current)
        let (second, popper): (Terminal, Terminal) = (
            try subscribe("slow", a, isFixed: true), try waiter("BLPOP \(a) 0", isSlow: true)
        )
        try client.ask("KV.SHARD MOVE \(World.slot(of: bytes(a))) 1")
        try wait(keepaliveInterval)
        for ended in [slow, second] { try ended.expect("[sunsubscribe \(a) :0]") }
        for closed in [slow, second, popper] { closed.close() }
        try expectStored([.departure: 2, .pendingDelivery: 0])
        try same(values(of: .userOnceReply, in: state(of: leader(of: 1))).count, 1, "moved replies")
        try client.check([
            "KV.ONCE i RPUSH \(a) e": ":1", "LRANGE \(a) 0 -1": "[e]", "SPUBLISH \(a) new": ":0", "SPUBLISH \(b) new": ":0",
        ])
        owner = leader(of: 1)
        for name in ["x", "slow"] { try subscribe(name, a).expect("[message __kv__:gap … \(a)]", "[smessage \(a) new]") }
        try subscribe("x", b).expect("[smessage \(b) new]")
        try subscribe("current", a).expect("[smessage \(a) new]")
    }
}
