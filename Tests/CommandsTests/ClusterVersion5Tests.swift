import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// What cluster version 5 adds to existing commands, and that version 4 has none of it.
@Suite struct ClusterVersion5Tests {
    private static let setup = ["SET k a", "HSET h f v", "SADD t m", "ZADD z 1 m", "XADD s 1 f v", "XGROUP CREATE s g 0"]
    private static let syntaxError = "-ERR syntax error"
    private static let invalidID = "-ERR Invalid stream ID specified as stream command argument"
    private static let onlyHSCAN = "-ERR NOVALUES option can only be used in HSCAN"

    private static let options: [(command: String, before: String, after: String)] = [
        ("SET k b IFEQ a", syntaxError, "+OK"), ("SET k b IFDNE 0000000000000000", syntaxError, "+OK"),
        ("HSCAN h 0 NOVALUES", syntaxError, "*2|$1|0|*1|$1|f"), ("HSCAN h 0 NOVALUES MATCH x", syntaxError, "*2|$1|0|*0"),
        ("SSCAN t 0 NOVALUES", syntaxError, onlyHSCAN), ("ZSCAN z 0 NOVALUES", syntaxError, onlyHSCAN),
        ("SCAN 0 NOVALUES", syntaxError, onlyHSCAN), ("SCAN 0 NOVALUES COUNT 1", syntaxError, onlyHSCAN),
        ("BITOP ONE d k", syntaxError, ":1"),
        ("BITOP diff1 d k", syntaxError, "-ERR BITOP DIFF1 must be called with at least two source keys."),
        ("XREAD STREAMS s +", invalidID, "*1|*2|$1|s|*1|*2|$3|1-0|*2|$1|f|$1|v"),
        ("XREADGROUP GROUP g c STREAMS s +", invalidID, "-ERR The + ID is meaningless in the context of XREADGROUP"),
        ("XADD s ACKED 2 f v", invalidID, "$3|2-0"), ("XTRIM s MAXLEN 0 KEEPREF", syntaxError, ":2"),
    ]

    @Test func newOptionsNeedVersion5() {
        let clients = LogDriver(version: .fourth)
        for command in Self.setup { clients.run(command) }
        for row in Self.options { expectEqual(clients.run(row.command), row.before, "\(row.command)") }
        clients.tell(.clusterVersion, 5)
        for row in Self.options { #expect(clients.run(row.command).hasPrefix(row.after), "\(row.command)") }
    }

    @Test func aScriptReplyIsTruncatedAtItsDepthLimitFromVersion5() {
        let clients = LogDriver(version: .fourth)
        let script = "EVAL return(function(t)t[1]=t;return(t)end)({}) 0"
        #expect(clients.run(script).hasPrefix("-ERR the script returned tables nested deeper than 200"))
        clients.tell(.clusterVersion, 5)
        expectEqual(clients.run(script), String(repeating: "*1|", count: 201) + "-ERR reached lua stack limit")
    }

    @Test(arguments: [
        "DELEX k", "DELIFEQ k a", "DIGEST k", "MSETEX 1 k a", "HSETEX h FIELDS 1 f v", "HGETEX h FIELDS 1 f",
        "HGETDEL h FIELDS 1 f", "XDELEX s IDS 1 1", "XACKDEL s g IDS 1 1",
    ]) func newCommandsNeedVersion5(command: String) {
        let clients = LogDriver(version: .fourth)
        let script = "EVAL return(redis.pcall(unpack(ARGV))) 0 \(command)"
        let rule = "ACL SETUSER u +\(command.prefix { $0 != " " })"
        #expect(clients.run(command).hasPrefix("-ERR this command can be used when"))
        #expect(clients.run(script).hasPrefix("-ERR Unknown Redis command called from script"))
        #expect(clients.run(rule).hasPrefix("-ERR"))
        clients.tell(.clusterVersion, 5)
        for text in [command, script, rule] { #expect(!clients.run(text).hasPrefix("-"), "\(text)") }
    }

    @Test func xreadWithPlusReturnsTheLastExistingEntry() {
        let clients = LogDriver()
        func reply(_ id: Int) -> String { "*1|*2|$1|s|*1|*2|$3|\(id)-0|*2|$1|f|$1|v" }
        expectEqual(clients.run("XREAD STREAMS s +", client: 1), "*-1")
        expectEqual(clients.run("XREAD BLOCK 0 STREAMS s +", client: 1), "")
        for id in 1...3 { clients.run("XADD s \(id) f v", client: 2) }
        expectEqual(clients.takeReplies(of: 1), reply(1))
        expectEqual(clients.run("XREAD COUNT 5 BLOCK 0 STREAMS s +", client: 1), reply(3))
        clients.run("XDEL s 3", client: 2)
        expectEqual(clients.run("XREAD STREAMS s +", client: 1), reply(2))
        clients.run("XDEL s 1 2", client: 2)
        expectEqual(clients.run("XREAD STREAMS s +", client: 1), "*-1")
    }

    /// The sizes cross the word and chunk boundaries of `Bits`. The destination is also the first source.
    @Test(arguments: ["DIFF", "DIFF1", "ANDOR", "ONE"], [[3, 0, 11], [0, 9], [17, 5, 5, 8], [16_391, 33_000, 100]])
    func bitopMatchesItsDefinition(operation: String, sizes: [Int]) {
        let machine = LogDriver()
        var random = RandomGenerator(seed: 1)
        let sources: [[UInt8]] = sizes.map { size in (0..<size).map { _ in UInt8(truncatingIfNeeded: random.next()) } }
        for (index, source) in sources.enumerated() { machine.call(bytes: [Array("SET".utf8), Array("k\(index)".utf8), source]) }
        let count: Int = sizes.max() ?? 0
        var expected: [UInt8] = [UInt8](repeating: 0, count: count)
        for place in 0..<count {
            let bytes: [UInt8] = sources.map { place < $0.count ? $0[place] : 0 }
            func union(without: Int) -> UInt8 { bytes.indices.reduce(0) { $1 == without ? $0 : $0 | bytes[$1] } }
            switch operation {
            case "DIFF": expected[place] = bytes[0] & ~union(without: 0)
            case "DIFF1": expected[place] = ~bytes[0] & union(without: 0)
            case "ANDOR": expected[place] = bytes[0] & union(without: 0)
            default: for index in bytes.indices { expected[place] |= bytes[index] & ~union(without: index) }
            }
        }
        expectEqual(machine.call(["BITOP", operation, "k0"] + sizes.indices.map { "k\($0)" }), ":\(count)\r\n")
        let stored: [UInt8] = machine.call(bytes: [Array("GET".utf8), Array("k0".utf8)])
        #expect(stored.dropLast(2).suffix(count).elementsEqual(expected))
    }

    @Test(arguments: [
        ("SET k b IFEQ a", true), ("SET k b IFEQ b", false), ("DELEX k IFEQ a", true), ("DELIFEQ k b", false),
        ("MSETEX 1 k b", true), ("MSETEX 1 k b NX", false), ("HSETEX h FIELDS 1 f v", true), ("HSETEX h FNX FIELDS 1 f v", false),
        ("HGETEX h EX 9 FIELDS 1 f", true), ("HGETEX h PERSIST FIELDS 1 f", false), ("HGETDEL h FIELDS 1 f", true),
        ("HGETDEL h FIELDS 1 x", false), ("XDELEX s IDS 1 1", true), ("XACKDEL s g IDS 1 1", true),
        ("XACKDEL s g ACKED IDS 1 1", false), ("XTRIM s MAXLEN 0 DELREF", true), ("XTRIM s MAXLEN 0 ACKED", false),
    ]) func onlyChangesAbortAWatchingTransaction(command: String, isChange: Bool) {
        let clients = LogDriver()
        for text in Self.setup + ["XGROUP CREATE s other 0", "XREADGROUP GROUP g c STREAMS s >"] { clients.run(text, client: 2) }
        clients.run("WATCH k h s")
        #expect(!clients.run(command, client: 2).hasPrefix("-"))
        expectEqual(clients.exec(["GET none"], watches: true), isChange ? "*-1" : "*1|$-1")
    }

    @Test(arguments: ["DIGEST k", "DELEX k IFDEQ 0000000000000000", "XADD s ACKED MAXLEN 0 * f v"])
    func scriptsAreChargedForTheWorkOfFastCommands(command: String) {
        let machine = LogDriver()
        machine.call("SETRANGE k 100000 x")
        for id in 1...200 { machine.call("XADD s \(id) f v") }
        for text in ["XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >"] { machine.call(text) }
        machine.call("KV.SET-PARAMETER script-max-instructions 10000")
        func repeated(_ command: String) -> String {
            machine.call(
                ["EVAL", "for i = 1, 8 do redis.call(unpack(ARGV)) end", "0"] + command.split(separator: " ").map(String.init))
        }
        expectEqual(repeated("STRLEN k"), "$-1\r\n")
        #expect(repeated(command).contains("which is the limit"))
    }
}
