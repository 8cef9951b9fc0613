import Base
import Database
import Node

/// Changes the settings that would disturb the clients of a main run, and checks their effect on clients of any node.
final class SettingsProcedure: Procedure {
    override class var name: String { "settings" }

    private var anyMember: Machine { random.choice(of: members) }

    private func anyKey(_ name: String) -> String { key(name, in: random.choice(of: options.shards)) }

    override func perform() throws(Violation) {
        try performSome(of: [limitSubscribers, notifyOfMisses, switchHistory, pauseWrites, revokePermissions, evictScripts])
        if random.chance(1, in: 2) { try performSome(of: [configureInTransaction]) }
        try expect("CONFIG SET requirepass secret", "OK")
        try expect("GET \(anyKey("absent"))", "-NOAUTH")
        password = "secret"
        hasFaults = true
        try expect("GET \(anyKey("absent"))", "null")
    }

    /// A subscriber that doesn't read is closed at its output limit and not before. Another one gets every message.
    private func limitSubscribers() throws(Violation) {
        let (machine, isSoft): (Machine, Bool) = (anyMember, random.chance(1, in: 2))
        try expect("CONFIG SET client-output-buffer-limit \"pubsub \(isSoft ? "0 2500 1" : "3500 0 0")\"", "OK", at: [machine])
        let (slow, fast): (Client, Client) = (try connect(to: machine), try connect(to: machine))
        let (prefix, channel): (String, String) = (random.choice(of: ["", "s"]), anyKey("limited"))
        for client in [slow, fast] {
            try converse(client, ["\(prefix)subscribe \(channel)": "[\(prefix)subscribe \(channel) 1]"])
        }
        try expect("PUBSUB \(prefix.isEmpty ? "" : "SHARD")NUMSUB \(channel)", "[\(channel) 2]")
        stopReading(slow)
        let last: Int = isSoft ? 5 : 4
        for number in 1...last {
            if number == 5 { try wait(1_010) }
            let text: String = "\(number)" + filler("m", count: 1_000)
            try expect("\(prefix)publish \(channel) \(text)", "2")
            try receive("[\(prefix)message \(channel) \(text)]", by: fast, after: "message \(number)")
            try require(isDropped(slow) == (number == last), "message \(number) wrongly closes or keeps a slow subscriber")
        }
    }

    /// A read of a missing key causes an event. On the cluster port, a subscriber gets only those of its node's shard.
    private func notifyOfMisses() throws(Violation) {
        try expect("CONFIG SET notify-keyspace-events Em", "OK")
        let (machine, channel): (Machine, String) = (anyMember, "__keyevent@0__:keymiss")
        let (all, own): (Client, Client) = (try connect(to: anyMember), try connect(to: machine, on: .cluster))
        for client in [all, own] { try converse(client, ["SUBSCRIBE \(channel)": "[subscribe \(channel) 1]"]) }
        for (number, shard) in (options.shards + [machine.shard]).enumerated() {
            let key: String = key("missed\(number)", in: shard)
            try expect("GET \(key)", "null")
            for client in shard == machine.shard ? [all, own] : [all] {
                try receive("[message \(channel) \(key)]", by: client, after: "a miss")
            }
        }
    }

    /// A named subscriber gets the message that it has missed, unless resuming or the history was turned off in between.
    private func switchHistory() throws(Violation) {
        func subscribe() throws(Violation) -> Client {
            let client: Client = try connect(to: random.choice(of: world.group(.first)))
            try converse(client, ["CLIENT SETNAME resume:reader": "OK", "SUBSCRIBE news": "[subscribe news 1]"])
            return client
        }
        var client: Client = try subscribe()
        let switches: [(settings: [String], replayed: [String])] = [
            ([], ["[message news missed]"]), (["pubsub-resume-by-name no", "pubsub-resume-by-name yes"], []),
            (["pubsub-history-messages 0", "pubsub-history-messages 9"], ["[message __kv__:gap …"]),
        ]
        for (settings, replayed) in switches {
            simulation.connections.disconnect(client)
            try wait(for: "the subscriber's departure") { () throws(Violation) in
                try ask("PUBSUB NUMSUB news").plain == "[news 0]"
            }
            try expect("PUBLISH news missed", "0")
            for setting in settings { try expect("CONFIG SET \(setting)", "OK") }
            // A node registers no name until it has applied the change that turns the history on.
            try settle()
            client = try subscribe()
            try expect("PUBLISH news new", "1")
            for message in replayed + ["[message news new]"] {
                try receive(message, by: client, after: "resuming after \(settings)")
            }
        }
    }

    /// From the reply to CLIENT PAUSE until its end, no node's clients change anything, in any shard.
    private func pauseWrites() throws(Violation) {
        let counter: String = anyKey("paused")
        let (writer, pauser): (Client, Client) = (try connect(to: anyMember), try connect(to: anyMember))
        write(["INCR \(counter)"], to: writer)
        _ = try simulation.advance(by: Nanoseconds(random.next(below: 3 * options.delay.upperBound.rawValue))) { false }
        try converse(pauser, ["CLIENT PAUSE 20000 WRITE": "OK"])
        write(["INCR \(counter)"], to: writer)
        let value: String = try ask("GET \(counter)").plain
        try require(value != "2", "a write has passed CLIENT PAUSE")
        try wait(60)
        try expect("GET \(counter)", value)
        try converse(pauser, ["CLIENT UNPAUSE": "OK"])
        for count in 1...2 { try receive("\(count)", by: writer, after: "a paused INCR") }
    }

    /// A permission also ends for the commands that are queued or blocked, and a deleted user's connections are closed.
    private func revokePermissions() throws(Violation) {
        let shard: ShardID = random.choice(of: options.shards)
        let list: String = key("guarded", in: shard)
        try expect("ACL SETUSER worker on nopass ~* +@all", "OK")
        let (queuing, blocked): (Client, Client) = (try connect(to: anyMember), try connect(to: anyMember))
        try converse(queuing, ["AUTH worker any": "OK", "MULTI": "OK", "DEL \(list)": "QUEUED"])
        try converse(blocked, ["AUTH worker any": "OK"])
        write(["BLPOP \(list) 0"], to: blocked)
        try wait(random.choice(of: [0, 50]))
        try expect("ACL SETUSER worker " + random.choice(of: ["resetkeys", "-@write"]), "OK")
        try expect("RPUSH \(list) a", "1")
        try receive("-NOPERM", by: blocked, after: "BLPOP")
        try converse(queuing, ["EXEC": "[-NOPERM…", "DEL \(list)": "-NOPERM"])
        try expect("ACL DELUSER worker", "1")
        try require(read(queuing) == nil, "a deleted user stays connected")
        try expect("LLEN \(list)", "1")
    }

    /// The cache keeps the 500 scripts that were used last, also if only reads have used one.
    private func evictScripts() throws(Violation) {
        let machine: Machine = anyMember
        let (client, keys): (Client, String) = (try connect(to: machine), "1 " + key("script", in: machine.shard))
        for numbers in [0..<300, 300..<501] {
            write(numbers.map { "EVAL return(\($0)) \(keys)" }, to: client)
            for number in numbers { try receive("\(number)", by: client, after: "EVAL") }
            try converse(client, ["EVALSHA_RO \(scriptHash("return(0)")) \(keys)": "0"])
        }
        // The node that has received an EVAL may supply its script again.
        try switchOff([machine])
        try switchOn([machine])
        try settle()
        for number in 0...2 {
            try expect("EVALSHA \(scriptHash("return(\(number))")) \(keys)", number == 1 ? "-NOSCRIPT" : "\(number)")
        }
    }

    /// With shards, this works only while shard 0 has all keys. The others must still get the change.
    private func configureInTransaction() throws(Violation) {
        let (client, change): (Client, String) = (try connect(to: anyMember), "CONFIG SET once-window-seconds 77")
        if options.isSharded {
            try converse(
                client, ["MULTI": "OK", change: "-CROSSSLOT", "EXEC": "-EXECABORT", "DEBUG POPULATE 3": "-ERR", "FLUSHALL": "OK"])
            try settle()
            let rule: PlacementRule = PlacementRule(
                pattern: Array("*".utf8), tag: Array(options.bareTag(in: .first, number: 0).utf8))
            try wait(for: "the rule") { () throws(Violation) in
                try ask("KV.SHARD PLACE " + rule.words.joined(separator: " "), at: world.group(.first))
                try settle()
                return options.shards.allSatisfy {
                    let execution: Execution = world.finalState(of: $0).internals
                    return execution.rules.all.map(\.onHashTag) == [rule] && execution.ruleChange.phase == .finished
                }
            }
        }
        try converse(
            client, ["DEBUG POPULATE 3": "OK", "MULTI": "OK", change: "QUEUED", "GET key:2": "QUEUED", "EXEC": "[OK value:2]"])
        try settle()
        for shard in options.shards {
            try expect("CONFIG GET once-window-seconds", "[once-window-seconds 77]", at: world.group(shard))
        }
    }
}
