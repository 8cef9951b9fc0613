import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// XDELEX, XACKDEL, and trimming with KEEPREF, DELREF and ACKED.
@Suite struct StreamReferenceTests {
    private let machine = LogDriver()
    private let wrongType = "-WRONGTYPE Operation against a key holding the wrong kind of value"
    private let syntaxError = "-ERR syntax error"

    /// Entries 1 to 9 in nodes of three. Group `g` has read 1 to 7 and group `h` 1 to 6, and nothing is acknowledged.
    init() {
        machine.call("KV.SET-PARAMETER stream-node-max-entries 3")
        for id in 1...9 { machine.call("XADD s \(id) f v") }
        for (group, count) in [("g", 7), ("h", 6)] {
            machine.call("XGROUP CREATE s \(group) 0")
            machine.call("XREADGROUP GROUP \(group) c COUNT \(count) STREAMS s >")
        }
    }

    private func ids(_ command: String) -> [Int] {
        machine.call(command).split(separator: "\r\n").filter { $0.hasSuffix("-0") }.compactMap { Int($0.dropLast(2)) }
    }

    private var entries: [Int] { ids("XRANGE s - +") }
    private func pending(_ group: String) -> [Int] { ids("XPENDING s \(group) - + 99") }

    @Test func xdelexAppliesEachPolicy() {
        machine.expect(
            """
            XDELEX s IDS 3 1 1 99 => *3|:1|:-1|:-1
            XDELEX s KEEPREF IDS 1 2 => *1|:1
            XDELEX s IDS 2 2 3 DELREF => *2|:-1|:1
            XACK s g 4 5 7 => :3
            XACK s h 5 => :1
            XDELEX s ACKED IDS 5 1 4 5 7 99 => *5|:2|:2|:1|:2|:2
            """)
        #expect(entries == [4, 6, 7, 8, 9] && pending("g") == [1, 6] && pending("h") == [1, 4, 6])
    }

    @Test func xackdelDeletesOnlyPendingEntries() {
        machine.expect(
            """
            XACKDEL s g IDS 3 1 1 8 => *3|:1|:-1|:-1
            XACKDEL s h IDS 1 1 => *1|:1
            XACKDEL s g DELREF IDS 1 2 => *1|:1
            XACKDEL s g ACKED IDS 2 3 7 => *2|:2|:2
            XACKDEL s h ACKED IDS 2 3 4 => *2|:1|:2
            """)
        #expect(entries == [4, 5, 6, 7, 8, 9] && pending("g") == [4, 5, 6] && pending("h") == [5, 6])
    }

    @Test func invalidArgumentsChangeNothing() {
        machine.expect(
            """
            XDELEX none IDS 2 1 x => *2|:-1|:-1
            XACKDEL s none IDS 1 1 => *1|:-1
            XACKDEL s g IDS 2 1 x => -ERR Invalid stream ID specified as stream command argument
            XDELEX s IDS 0 1 => -ERR Number of IDs must be a positive integer
            XDELEX s IDS 9223372036854775807 1 => -ERR The `numids` parameter must match the number of arguments
            XDELEX s IDS 1 1 2 => \(syntaxError)
            XDELEX s ACKED DELREF IDS 1 1 => \(syntaxError)
            XTRIM s MAXLEN 0 ACKED DELREF => \(syntaxError)
            SET k 1 => +OK
            XDELEX k IDS 1 1 => \(wrongType)
            """)
        #expect(entries.count == 9 && pending("g").count == 7)
    }

    @Test func ackedTrimmingSkipsReferencedEntries() {
        machine.call("XACK s g 2 3 4 5 6 7")
        machine.call("XACK s h 1 2 4 5 6")
        machine.expect(
            """
            XTRIM s MAXLEN ~ 0 LIMIT 3 ACKED => :1
            XTRIM s MINID 5 ACKED => :1
            """)
        expectEqual(entries, [1, 3, 5, 6, 7, 8, 9])
        machine.expect(
            """
            XTRIM s MAXLEN 6 ACKED => :1
            XADD s ACKED MAXLEN 0 10 f v => $4|10-0
            """)
        expectEqual(entries, [1, 3, 7, 8, 9, 10])
        for group in ["g", "h"] { machine.call("XGROUP DESTROY s \(group)") }
        machine.expect(
            """
            XTRIM s MAXLEN 0 ACKED => :6
            XLEN s => :0
            """)
    }

    @Test(arguments: [(10, 999, 1), (10, 1000, 0), (1500, 1499, 1), (1500, 1500, 0), (0, 1500, 1)])
    func limitBoundsTheEntriesThatAckedTrimmingSkips(limit: Int, pending: Int, removed: Int) {
        for id in 1...pending + 1 { machine.call("XADD t \(id) f v") }
        for setup in ["XGROUP CREATE t g 0", "XREADGROUP GROUP g c STREAMS t >", "XACK t g \(pending + 1)"] {
            machine.call(setup)
        }
        machine.expect(
            """
            XTRIM t MAXLEN ~ 0 LIMIT \(limit) ACKED => :\(removed)
            XTRIM t MAXLEN 0 ACKED => :\(1 - removed)
            """)
    }

    @Test func delrefTrimmingRemovesPendingEntries() {
        machine.expect(
            """
            XTRIM s KEEPREF MAXLEN 8 => :1
            XADD s DELREF MINID ~ 6 10 f v => $4|10-0
            """)
        #expect(entries == [6, 7, 8, 9, 10] && pending("g") == [1, 6, 7] && pending("h") == [1, 6])
    }

    @Test(arguments: [
        "XACKDEL s g ACKED IDS 1 1", "XDELEX s DELREF IDS 1 2", "XTRIM s MAXLEN 4 DELREF", "XTRIM s MAXLEN 0 ACKED",
    ])
    func anOpenViewKeepsTheEarlierStream(command: String) throws {
        for setup in ["XDEL s 2", "XACK s g 5", "XACK s h 5"] { machine.call(setup) }
        func load(_ encode: (ByteBuffer) -> Bool) throws -> StateMachine {
            let bytes = ByteBuffer()
            while !encode(bytes) {}
            return try EncodedState.load(bytes.view.array).get()
        }
        let before = machine.machine.digest()
        let earlier = try #require(machine.machine.openView())
        let contents = (entries, pending("g"))
        machine.call(command)
        #expect(contents != (entries, pending("g")))
        try expectEqual(load { earlier.encode(into: $0, budgetBytes: 1 << 20) }.digest(), before)
        let later = try #require(machine.machine.openView())
        try expectEqual(load { later.encode(into: $0, budgetBytes: 1 << 20) }.digest(), machine.machine.digest())
    }
}
