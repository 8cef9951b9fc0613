import Testing

@testable import ReferenceModel
@testable import TestSupport

@Suite struct DataModelTests {
    /// Executes commands that are separated by commas, and returns the last reply.
    @discardableResult private func run(_ commands: String, _ data: inout Databases) -> Answer? {
        commands.split(separator: ",").map { data.execute($0.split(separator: " ").map(String.init), in: 8) }.last
    }

    @Test(arguments: [
        ("SET a 1 PX 5, SET a 2 KEEPTTL, APPEND a 3, RENAME a b, PTTL b", Answer.integer(5)),
        ("SET a 1 PX 5, SET a 2, PEXPIRE a 9 GT", .integer(0)),
        ("SETRANGE a 1 x, GET a", .text("\0x")),
        ("RPUSH a 1 2 1 3, LREM a -1 1, LMOVE a a LEFT RIGHT, LRANGE a 0 -1", .texts(["2", "3", "1"])),
        ("ZADD a 2 y 2 x, ZADD a NX 0 y, ZPOPMAX a", .array([.text("y"), .double("2")])),
        ("SADD a 1, COPY a b, SADD a 2, SCARD b", .integer(1)),
        ("SET a 1, SWAPDB 8 9, DBSIZE", .integer(0)),
        ("XADD a * f 1, XGROUP CREATE a g 0, XREADGROUP GROUP g c STREAMS a >, XDEL a 0-1, XACK a g 0-1 0-1", .integer(1)),
        ("SADD a 1, GET a", .error(Databases.Failure.wrongType.text)),
    ])
    func commandsReplyAsInRedis(commands: String, answer: Answer) {
        var data: Databases = Databases()
        expectEqual(run(commands, &data), answer)
    }

    @Test(arguments: [
        (
            "XRANGE s (1-0 3",
            Answer.array([.array([.text("2-0"), .texts(["f", "2"])]), .array([.text("3-0"), .texts(["f", "3"])])])
        ),
        ("XADD s 3-* f 4", .text("3-1")),
        ("XTRIM s MAXLEN ~ 1", .integer(0)),
        ("XACK s g 2, XTRIM s MAXLEN 0 ACKED", .integer(1)),
        ("XACKDEL s g ACKED IDS 2 1 3", .array([.integer(1), .integer(-1)])),
        ("XDELEX s DELREF IDS 1 1, XGROUP DELCONSUMER s g c", .integer(1)),
        ("XDEL s 1, XAUTOCLAIM s g d 0 0 COUNT 1", .array([.text("2-0"), .array([]), .texts(["1-0"])])),
        ("XCLAIM s g d 0 2, XPENDING s g - + 9 d", .array([.array([.text("2-0"), .text("d"), .integer(0), .integer(2)])])),
        ("XNACK s g SILENT IDS 1 2, XPENDING s g 2 + 9", .array([.array([.text("2-0"), .text(""), .integer(-1), .integer(0)])])),
        ("XADD s IDMP p i * f 4, XADD s IDMP p i * f 5", .text("3-1")),
    ])
    func streamCommandsReplyAsInTheManual(commands: String, answer: Answer) {
        var data: Databases = Databases()
        run("XADD s 1 f 1, XADD s 2 f 2, XADD s 3 f 3, XGROUP CREATE s g 0, XREADGROUP GROUP g c COUNT 2 STREAMS s >", &data)
        expectEqual(run(commands, &data), answer)
    }

    @Test(arguments: [
        ("JSON.GET d $..a", #"[[1,2.5,{"a":"x"}],"x"]"#),
        ("JSON.GET d $.a[-1,0:2]", #"[{"a":"x"},1,2.5]"#),
        ("JSON.GET d $.a[?(@>1||@.a=~'^x')]", #"[2.5,{"a":"x"}]"#),
        ("JSON.NUMMULTBY d $.a[*] 4e15;JSON.GET d a", #"[4000000000000000.0,1e16,{"a":"x"}]"#),
        ("JSON.DEL d $.a;JSON.GET d", #"{"c":null,"b":true}"#),
        (#"JSON.MERGE d $ {"a":{"e":null,"f":1},"c":null};JSON.GET d"#, #"{"a":{"f":1},"b":true}"#),
        ("JSON.MSET d $.b 1 d $.x.y 2;JSON.GET d b", "true"),
        ("JSON.ARRTRIM d a 1 -2;JSON.ARRPOP d a 9", "2.5"),
    ])
    func documentCommandsReplyAsInTheManual(commands: String, text: String) {
        var data: Databases = Databases()
        let all: [Substring] = [#"JSON.SET d $ {"a":[1,2.50,{"a":"x"}],"b":true,"c":null}"#] + commands.split(separator: ";")
        expectEqual(all.map { data.execute($0.split(separator: " ").map(String.init), in: 8) }.last, .text(text))
    }

    @Test(arguments: [
        ("SET a 1 PX 5", "new set expire"), ("RPUSH a 1, LMOVE a b LEFT LEFT", "new rpush new lpush lpop del"),
        ("GET a, SADD a 1, SADD a 1, MOVE a 9", "keymiss new sadd new move_from move_to"),
    ])
    func eventsAreInTheOrderOfRedis(commands: String, events: String) {
        var data: Databases = Databases()
        run(commands, &data)
        expectEqual(data.changes.map(\.event).joined(separator: " "), events)
    }

    @Test func expiredKeysAndFieldsAreHiddenBeforeTheyAreRemoved() {
        var data: Databases = Databases()
        run("SET a 1 PX 5, HSET h f 1 g 2, HPEXPIRE h 4 FIELDS 1 f", &data)
        (data.now, data.changes) = (5, [])
        expectEqual(run("HLEN h", &data), .integer(1))
        expectEqual(run("DBSIZE", &data), .integer(1))
        expectEqual(data.counts(of: 8), [2, 1, 1])
        data.removeExpired()
        expectEqual(data.changes.map(\.event), ["hexpired", "expired"])
        expectEqual(data.counts(of: 8), [1, 0, 0])
    }

    @Test(arguments: [("*s*0", true), ("l?st0", true), ("[m-a]*", true), ("[^l]*", false), ("list0?", false), ("list\\*", false)])
    func globPatternsMatchAsInRedis(pattern: String, matches: Bool) { expectEqual(Glob(pattern).matches("list0"), matches) }
}
