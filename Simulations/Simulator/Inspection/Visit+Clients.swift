import Base
import Node

// CLIENT LIST, CLIENT KILL, SLOWLOG, LATENCY and MONITOR, as Redis documents them and docs/reference/differences.md amends.
extension Visit {
    private func clientList(_ wire: Wire, _ filter: String = "") -> [Fields] {
        ask(wire, "CLIENT LIST \(filter)").plain.split(separator: "\n").map { Fields(String($0), items: " ", sides: "=") }
    }

    func checkClientList() {
        let listener: ClientListener = random.choice(of: [.ordinary, .unix])
        let (own, database) = (open(listener), random.index(below: 16))
        let (noEvict, noTouch) = (random.chance(1, in: 2), random.chance(1, in: 2))
        converse(
            own,
            [
                "CLIENT ID": "\(own.id.rawValue)", "SELECT \(database)": "OK", "CLIENT SETINFO lib-name probe": "OK",
                "CLIENT SETINFO LIB-VER 1.2": "OK", "CLIENT SETINFO colour red": "-ERR", "CLIENT NO-EVICT perhaps": "-ERR",
                "CLIENT NO-EVICT \(noEvict ? "on" : "off")": "OK", "CLIENT NO-TOUCH \(noTouch ? "on" : "off")": "OK",
                "CLIENT LIST ID 0": "-ERR", "CLIENT LIST TYPE none": "-ERR", "CLIENT LIST all": "-ERR",
                "CLIENT LIST TYPE master": "",
            ])
        let flags: String = (listener == .unix ? "U" : "") + (noEvict ? "e" : "") + (noTouch ? "T" : "")
        expect(
            Fields(String(ask(own, "CLIENT INFO").plain.dropLast()), items: " ", sides: "="),
            [
                "id": "\(own.id.rawValue)", "db": database, "flags": flags.isEmpty ? "N" : flags, "lib-name": "probe",
                "lib-ver": "1.2",
                "cmd": "client|info", "user": "default", "resp": 2, "multi": -1, "sub": 0, "watch": 0, "redir": -1, "omem": 0,
            ])
        let wires: [Wire] = listedWires.sorted { $0.id < $1.id }
        let rows: [Fields] = clientList(own)
        require(rows.count == wires.count, "\(rows.count) clients are listed, and \(wires.count) are connected")
        for (row, wire) in zip(rows, wires) {
            let age: Int = seconds(since: wire.openedAt)
            expect(
                row,
                ["id": "\(wire.id.rawValue)", "addr": wire.address, "laddr": wire.local, "age": age, "idle": Between(0, age)])
            guard wire.isIdle else { continue }
            require(
                row["flags"].contains("x") == (wire.queuedCount != nil) && !row["flags"].contains("b"), "flags=\(row["flags"])")
            expect(row, ["qbuf": wire === own ? 0 : wire.incompleteBytes])
        }
        func count(_ flag: Character) -> Int { rows.count { $0["flags"].contains(flag) } }
        let ids: String = rows.map { $0["id"] }.filter { _ in random.chance(1, in: 4) }.joined(separator: " ")
        require(clientList(own, "ID \(ids) 1000000").map { $0["id"] }.joined(separator: " ") == ids, "other clients are listed")
        expect("the number of subscribers", "\(clientList(own, "TYPE pubsub").count)", count("P"))
        // A connection that the node is closing is still listed, but gets no more messages.
        let subscribers: Int = zip(rows, wires).count { $0["flags"].contains("P") && !$1.isClosing }
        expect(
            askInfo(own, "clients"),
            [
                "blocked_clients": Between(count("b"), wires.count { !$0.isIdle }), "tracking_clients": count("t"),
                "pubsub_clients": Between(subscribers - wires.count { !$0.isOpen }, subscribers),
                "client_recent_max_input_buffer": rows.map { $0.number("qbuf") }.max() ?? 0,
                "client_recent_max_output_buffer": rows.map { $0.number("omem") }.max() ?? 0,
            ])
    }

    /// A connection may outlive its client, but only if it had unanswered commands.
    var listedWires: [Wire] { record.wires.values.filter { $0.isOpen || !$0.isIdle && node.hasConnection($0.id) } }

    /// Commands whose replies hardly depend on the node's state.
    func checkFixedReplies() {
        let wire: Wire = open()
        let module: String = ["ReJSON", "search", "bf"].map { "module:name=\($0),ver=80800\r\n" }.joined()
        converse(
            wire,
            [
                "INFO cluster modules": "# Modules\r\n\(module)\r\n# Cluster\r\ncluster_enabled:0\r\n",
                "MODULE LIST": "[[name ReJSON ver…",
                "MODULE LOAD a": "-ERR MODULE is not", "MIGRATE a 1 k 0 1": "-ERR MIGRATE is not",
                "FAILOVER": "-ERR FAILOVER is not",
                "REPLICAOF no one": "-ERR REPLICAOF is not", "MEMORY MALLOC-STATS": "Stats not supported…", "LOLWUT x": "-ERR",
                "LOLWUT VERSION 5": " …", "LATENCY GRAPH none": "-ERR No samples", "LATENCY HISTOGRAM none": "[]",
                "BGSAVE now": "-ERR syntax", "SHUTDOWN ABORT": "-ERR No shutdown", "SHUTDOWN SAVE NOSAVE": "-ERR syntax",
                "KV.TRANSFER-LEADER 99": "-ERR no such node", "KV.MEMBER ADD nowhere": "-ERR", "KV.MEMBER REMOVE 0": "-ERR",
                "DEBUG SLEEP -1": "-ERR", "DEBUG RELOAD now": "-ERR", "READONLY": "OK",
            ])
        if node.machine.usedMemory < 1 << 20 {
            let warning: String = askInfo(wire, "memory")["memory_warning"]
            converse(wire, ["MEMORY DOCTOR": warning.isEmpty ? "This node uses too little memory…" : "Warning: \(warning)…"])
        }
        require(!ask(wire, "LATENCY DOCTOR").isError, "the reply is an error")
        let container: String = random.choice(of: ["CLIENT", "CLUSTER", "SLOWLOG", "LATENCY", "MEMORY", "MODULE", "KV.MEMBER"])
        converse(wire, ["\(container) HELP": "[\(container) …"])
    }

    /// On the cluster port, PUBSUB counts only the node's own subscribers.
    func checkLocalSubscribers() {
        guard !isFinal, !node.isRefusingCommands, node.hasSubscribers else { return }
        let wire: Wire = open(.cluster)
        let rows: [Fields] = clientList(wire).filter { $0["addr"].hasPrefix("client") }
        let reply: Reply = ask(wire, "PUBSUB CHANNELS")
        // The node has read its clock again, so its wait for a leader may have ended.
        if world.tolerates(.voidVisit, if: node.isRefusingCommands && world.isRefusal(reply)) { return }
        require(!reply.isError, "the reply is \(reply)")
        let channels: [String] = reply.items.map(\.plain)
        guard channels.allSatisfy({ !$0.isEmpty && $0.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7F } }) else { return }
        let counts: Fields = Fields(ask(wire, "PUBSUB NUMSUB \(channels.joined(separator: " "))"))
        for channel in channels { expect(counts, [channel: Between(1)]) }
        // The subscribers of an earlier incarnation count until the log says that it has ended.
        let subscriptions: Int = rows.reduce(0) { $0 + $1.number("sub") }
        expect("the sum", "\(channels.reduce(0) { $0 + counts.number($1) })", Between(subscriptions))
    }

    /// Kills only connections of this visit, which have a local address of their own.
    func checkKill() {
        let (killer, first, second) = (open(local: "kill:1"), open(local: "kill:1"), open(local: "kill:2"))
        let table: [(filter: String, reply: String, victims: [Wire])] = [
            (first.address, "OK", [first]), ("nobody:1", "-ERR No such client", []), ("ID \(second.id.rawValue)", "1", [second]),
            ("ADDR \(first.address)", "1", [first]), ("LADDR kill:1", "1", [first]), ("LADDR kill:1 SKIPME yes", "1", [first]),
            ("LADDR kill:1 SKIPME no", "2", [killer, first]), ("LADDR kill:2 TYPE normal", "1", [second]),
            ("LADDR kill:2 TYPE pubsub", "0", []), ("LADDR kill:2 MAXAGE 1", "0", []), ("LADDR kill:2 MAXAGE 0", "-ERR", []),
            ("LADDR kill:2 USER nobody", "-ERR No such user", []), ("LADDR kill:2 ID \(first.id.rawValue)", "0", []),
            ("LADDR kill:2 SKIPME", "-ERR syntax", []), ("ID 0", "-ERR", []),
            ("ID \(first.id.rawValue) \(second.id.rawValue) NOT-LADDR kill:1", "1", [second]),
            ("LADDR kill:1 NOT-ID \(first.id.rawValue) SKIPME no", "1", [killer]), ("LADDR kill:2 FLAGS P", "0", []),
        ]
        let row = random.choice(of: table)
        converse(killer, ["CLIENT KILL \(row.filter)": row.reply])
        for wire in [killer, first, second] {
            require(isClosedByNode(wire) == row.victims.contains { $0 === wire }, "\(wire.address) is wrongly closed or kept")
        }
    }

    func checkSlowLog() {
        let wire: Wire = open()
        let settings: Fields = Fields(ask(wire, "CONFIG GET slowlog-* latency-monitor-threshold"))
        let (slow, limit) = (settings.number("slowlog-log-slower-than"), settings.number("slowlog-max-len"))
        let threshold: Int = settings.number("latency-monitor-threshold")
        // With a threshold of 0, the questions would change the answers.
        guard slow > 0, !traffic.wasConfigured, !isVoid else { return }
        let entries: [Reply] = ask(wire, "SLOWLOG GET -1").items
        let history: [[Int]] = ask(wire, "LATENCY HISTORY command").items.map { $0.items.map { Int($0.plain) ?? -1 } }
        converse(
            wire,
            [
                "SLOWLOG LEN": "\(min(entries.count, limit))", "SLOWLOG GET": Reply.array(Array(entries.prefix(10))).plain,
                "SLOWLOG GET 1": Reply.array(Array(entries.prefix(1))).plain, "SLOWLOG GET 0": "[]", "SLOWLOG GET -2": "-ERR",
            ])
        for (index, entry) in entries.enumerated() {
            let numbers: [Int] = entry.items.prefix(3).map { Int($0.plain) ?? -1 }
            guard entry.items.count == 6 else { return require(false, "an entry is \(entry)") }
            expect("the id of an entry", entries[0].items[0].plain, numbers[0] + index)
            expect("the duration of an entry", "\(numbers[2])", Between(slow, (uptime + 1) * 1_000_000))
            guard threshold > 0, numbers[2] >= threshold * 1000, history.count < 160 else { continue }
            require(history.contains { $0.first == numbers[1] && $0[1] >= numbers[2] / 1000 }, "no latency sample for \(entry)")
        }
        for (sample, next) in zip(history, history.dropFirst()) { require(sample[0] != next[0], "two samples in one second") }
        for sample in history { expect("a latency sample", "\(sample.last ?? 0)", Between(threshold, (uptime + 1) * 1000)) }
        require(history.isEmpty == ask(wire, "LATENCY GRAPH command").isError, "the graph contradicts the history")
        let latest: Reply? = ask(wire, "LATENCY LATEST").items.first { $0.items.first?.plain == "command" }
        if let last = history.last, history.count < 160 {
            expect("the latest", latest?.plain ?? "", "[command \(last[0]) \(last[1]) \(history.map { $0[1] }.max() ?? 0)]")
        }
        converse(
            wire,
            ["LATENCY RESET none": "0", "LATENCY RESET command": latest == nil ? "0" : "1", "LATENCY HISTORY command": "[]"])
        // Long commands are shortened to 32 arguments of 128 bytes.
        let (length, count) = (127 + random.index(below: 4), 29 + random.index(below: 4))
        let words: [String] = ["CLIENT", "CAPA", filler("x", count: length)] + (2...count).map { "\($0)" }
        var kept: [String] = words.count > 32 ? words.prefix(31) + ["... (\(words.count - 31) more arguments)"] : words
        if length > 128 { kept[2] = kept[2].prefix(128) + "... (\(length - 128) more bytes)" }
        let wallSeconds: Int = askInfo(wire, "server").number("server_time_usec") / 1_000_000
        for command in ["CONFIG SET slowlog-log-slower-than 0", words.joined(separator: " ")] { ask(wire, command) }
        let logged: String = ask(wire, "SLOWLOG GET 1").items.first?.items.dropFirst().map(\.plain).joined(separator: " ") ?? ""
        expect("the entry", logged, limit == 0 ? "" : "\(wallSeconds) 0 [\(kept.joined(separator: " "))] \(wire.address) ")
        converse(wire, ["CONFIG SET slowlog-log-slower-than \(slow)": "OK", "SLOWLOG RESET": "OK", "SLOWLOG LEN": "0"])
    }

    /// Starts a monitor, which then stays for a while.
    func checkMonitor() {
        guard record.monitor == nil, node.options.limits.clientsMax > 100, node.options.limits.clientOutputBytesMax > 1 << 20
        else { return }
        let (monitor, wire, database) = (open(), open(), random.index(below: 16))
        let wall: String = askInfo(wire, "server")["server_time_usec"]
        converse(monitor, ["MONITOR": "OK"])
        converse(wire, ["SELECT \(database)": "OK", "ECHO a\"b": "a\"b", "SLOWLOG GET 0": "[]"])
        let start: String =
            "\(wall.dropLast(6)).\(wall.suffix(6)) [\(database) \(wire.address)]"
        let lines: [String] = read(monitor).map(\.plain)
        require(lines == ["\(start) \"SELECT\" \"\(database)\"", "\(start) \"ECHO\" \"a\\\"b\""], "the monitor sees \(lines)")
        if !isVoid { (record.monitor, traffic.monitoredSince, traffic.monitorBalance) = (monitor, now.instant, [:]) }
    }

    /// A monitor has seen each command on data by the time its reply leaves the node.
    func readMonitor() {
        guard let monitor = record.monitor else { return }
        for line in read(monitor) {
            let parts: [Substring] = line.plain.split(separator: "\"", maxSplits: 2)
            guard parts.count > 1 else { return require(false, "a monitor sees \(line)") }
            if !parts[0].hasSuffix(" lua] ") { traffic.monitorBalance[parts[1].lowercased(), default: 0] += 1 }
        }
        for name in ["get", "set", "incr", "rpush", "hset", "eval", "multi", "exec"] where !monitor.isClosing {
            require(traffic.monitorBalance[name] ?? 0 >= 0, "a monitor has missed a \(name)")
        }
        if !monitor.isClosing && now.instant - monitor.openedAt < .milliseconds(300) { return }
        close(monitor)
        (record.monitor, traffic.monitoredSince) = (nil, .never)
    }
}
