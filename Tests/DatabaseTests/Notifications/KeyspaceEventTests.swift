import Base
import Commands
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Keyspace events (`notify-keyspace-events`). Tests/Integration/test_keyspace_events.py compares them with Redis's.
@Suite struct KeyspaceEventTests {
    /// A machine with one client that subscribes to all events.
    private struct Listener {
        let machine = LogDriver()

        init(_ kinds: String) {
            machine.call("PSUBSCRIBE __key*")
            machine.call("KV.SET-PARAMETER notify-keyspace-events \(kinds)")
            machine.machine.execution.deliveries.removeAll()
        }

        /// Runs a command and returns its events: the channel without its prefix, and the message.
        func events(_ command: String) -> [String] {
            machine.call(command)
            return taken()
        }

        func taken() -> [String] {
            let deliveries = machine.machine.execution.deliveries
            defer { deliveries.removeAll() }
            return deliveries.list.compactMap { delivery in
                guard case .message(let range, _) = delivery else { return nil }
                let words = deliveries.bytes.view.slice(range.lowerBound, range.count).text.split(separator: "\r\n")
                return words[6].dropFirst("__key".count) + " " + words[8]
            }
        }
    }

    @Test func eachChangeIsPublishedOnBothChannels() {
        let listener = Listener("KEA")
        expectEqual(
            listener.events("SET a 1 EX 10"),
            [
                "space@0__:a set", "event@0__:set a", "space@0__:a expire", "event@0__:expire a",
            ])
        expectEqual(listener.events("GET a"), [])
        expectEqual(listener.events("SADD a 1"), [])
        listener.machine.database = 3
        expectEqual(listener.events("RPUSH l 1"), ["space@3__:l rpush", "event@3__:rpush l"])
        expectEqual(listener.events("LPOP l"), ["space@3__:l lpop", "event@3__:lpop l", "space@3__:l del", "event@3__:del l"])
    }

    @Test func onlyEnabledEventsArePublished() {
        let listener = Listener("Kl")
        expectEqual(listener.events("SET a 1"), [])
        expectEqual(listener.events("RPUSH l 1"), ["space@0__:l rpush"])
        expectEqual(listener.events("RPOP l"), ["space@0__:l rpop"])
        listener.machine.call("KV.SET-PARAMETER notify-keyspace-events En")
        expectEqual(listener.events("SET a 1"), [])
        expectEqual(listener.events("SET b 1"), ["event@0__:new b"])
        listener.machine.call("KV.SET-PARAMETER notify-keyspace-events A")
        expectEqual(listener.events("SET c 1"), [])
    }

    @Test func storeCommandsPublishKeyMissForMissingSources() {
        let listener = Listener("Em")
        for command in ["ZUNIONSTORE d 2 a b", "ZINTERSTORE d 2 a b", "ZDIFFSTORE d 2 a b", "SUNIONSTORE d a b"] {
            expectEqual(listener.events(command), ["event@0__:keymiss a", "event@0__:keymiss b"], "\(command)")
        }
        expectEqual(listener.events("ZRANGESTORE d a 0 -1"), ["event@0__:keymiss a"])
    }

    @Test func lazyAndActiveExpiryPublishOneEvent() {
        let listener = Listener("Ex$")
        listener.machine.call("SET a 1 PX 10")
        listener.machine.call("SET b 1 PX 10")
        listener.machine.call("DEBUG SET-ACTIVE-EXPIRE 0")
        _ = listener.taken()
        listener.machine.pass(milliseconds: 20)
        expectEqual(listener.events("SET a 2"), ["event@0__:expired a", "event@0__:set a"])
        expectEqual(listener.events("APPEND b 2"), ["event@0__:expired b", "event@0__:append b"])
        listener.machine.call("DEBUG SET-ACTIVE-EXPIRE 1")
        listener.machine.call("SET c 1 PX 10")
        _ = listener.taken()
        listener.machine.pass(milliseconds: 20)
        listener.machine.tick()
        expectEqual(listener.taken(), ["event@0__:expired c"])
    }

    @Test(arguments: [
        "RENAME a b", "RENAMENX a b", "COPY a b REPLACE", "MSET b 1", "SUNIONSTORE b s", "ZUNIONSTORE b 1 s", "SORT s STORE b",
        "BITOP NOT b a", "SMOVE s b 1",
    ])
    func anExpiredDestinationPublishesItsEvent(command: String) {
        let listener = Listener("Ex")
        for setup in ["DEBUG SET-ACTIVE-EXPIRE 0", "SET a 1", "SADD s 1", "SET b 1 PX 10"] { listener.machine.call(setup) }
        listener.machine.pass(milliseconds: 20)
        expectEqual(listener.events(command), ["event@0__:expired b"])
    }

    @Test func fieldExpiryPublishesEvents() {
        let listener = Listener("Ehg")
        expectEqual(listener.events("HSET h a 1 b 2"), ["event@0__:hset h"])
        expectEqual(listener.events("HPEXPIRE h 10 FIELDS 1 a"), ["event@0__:hexpire h"])
        listener.machine.pass(milliseconds: 20)
        listener.machine.tick()
        expectEqual(listener.taken(), ["event@0__:hexpired h"])
        expectEqual(listener.events("HPEXPIRE h 10 FIELDS 1 b"), ["event@0__:hexpire h"])
        listener.machine.pass(milliseconds: 20)
        listener.machine.tick()
        expectEqual(listener.taken(), ["event@0__:hexpired h", "event@0__:del h"])
    }

    @Test func increxPublishesItsEvents() {
        let listener = Listener("EAnm")
        for (command, events) in [
            ("INCREX k UBOUND 0", ""), ("INCREX k EX 9 ENX", "new incrby expire"), ("INCREX k EX 9 ENX", "incrby"),
            ("INCREX k PERSIST", "incrby persist"), ("INCREX k BYFLOAT 1 PERSIST", "incrbyfloat"), ("INCREX k EXAT 1", "del"),
        ] {
            expectEqual(listener.events(command), events.split(separator: " ").map { "event@0__:\($0) k" }, "\(command)")
        }
    }

    @Test func commandsOfClusterVersion5PublishTheirEvents() {
        let listener = Listener("EAnm")
        for (command, events) in [
            ("SET k a IFNE a EX 9", "new set expire"), ("SET k a IFNE a", ""), ("DELEX k IFEQ a", "del"),
            ("DELEX k IFEQ a", "keymiss"), ("MSETEX 1 k a EX 9", "new set expire"), ("DELIFEQ k a", "del"),
            ("HSETEX k PXAT 5 FIELDS 1 a 1", "new hset hdel del"), ("HSETEX k EX 9 FIELDS 3 a 1 b 2 c 3", "new hset hexpire"),
            ("HGETEX k PERSIST FIELDS 1 a", "hpersist"), ("HGETEX k PERSIST FIELDS 1 a", ""),
            ("HGETEX k EX 9 FIELDS 1 a", "hexpire"),
            ("HGETEX k EX 0 FIELDS 1 a", "hdel"), ("HGETDEL k FIELDS 2 b c", "hdel del"), ("XACKDEL k g IDS 1 1", "keymiss"),
            ("XADD k ACKED MAXLEN 0 1 f v", "new xadd xtrim"), ("XADD k 2 f v", "xadd"), ("XDELEX k IDS 1 2", "xdel"),
            ("XDELEX k IDS 1 2", ""),
        ] {
            expectEqual(listener.events(command), events.split(separator: " ").map { "event@0__:\($0) k" }, "\(command)")
        }
    }

    @Test func eventFlagsAreFormattedAsInRedis() {
        for (given, shown) in [
            ("KEA", "AKE"), ("AKEnm", "AKEm"), ("g$lshzxetdKE", "AKE"), ("mnK", "nKm"), ("$gE", "g$E"), ("xE", "xE"),
        ] {
            let kinds = Array(given.utf8).withView { KeyspaceEventKinds($0) }
            expectEqual(kinds?.text, shown, "\(given)")
        }
        #expect(Array("Kq".utf8).withView { KeyspaceEventKinds($0) } == nil)
        let machine = LogDriver()
        #expect(machine.call("KV.SET-PARAMETER notify-keyspace-events Kq").hasPrefix("-ERR Invalid event class character"))
    }

    @Test func eventSettingSurvivesAReload() throws {
        let machine = LogDriver()
        let before = machine.machine.digest()
        machine.call("KV.SET-PARAMETER notify-keyspace-events KEA")
        #expect(machine.machine.digest() != before)
        let record = try #require(machine.machine.openView())
        let bytes = ByteBuffer()
        while !record.encode(into: bytes, budgetBytes: 1 << 20) {}
        let loader = StateLoader()
        try loader.load(bytes.view)
        let loaded = try loader.finish()
        #expect(loaded.parameter("notify-keyspace-events") == "AKE" && loaded.digest() == machine.machine.digest())
    }
}
