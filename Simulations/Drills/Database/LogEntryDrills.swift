import Base
import Commands
import Database
import RESP

@testable import Simulator

/// The format of log entries, sessions, fragments, and the listing of commands for operators.
final class LogEntryDrills: StoredDataDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("validation", validation), exercise("sessions", sessions), exercise("fragments", fragments),
            exercise("listing", listing), exercise("search", search) { $0.nodeCount = 3 },
        ]
    }

    private let replay: EntryReplay = EntryReplay()

    private func list(_ batches: [UInt8], _ lister: inout CommandLister) -> String {
        let commands: [LoggedCommand] = replay.payload(batches).withView { lister.list($0)?.commands ?? [] }
        return commands.map { "\($0.kind) \($0.text)\($0.isTruncated ? " (cut)" : "")\($0.isRepeat ? " (repeat)" : "")" }.joined(
            separator: "; ")
    }

    /// Only complete entries of a known format are valid, and each field of an item is decoded.
    func validation() throws(Violation) {
        func expect(_ payload: [UInt8], _ isValid: Bool) throws(Violation) {
            var lister: CommandLister = CommandLister(shortens: true)
            let found: [Bool] = payload.withView { [CommandBatch.validatePayload($0), lister.list($0) != nil] }
            try require(found, equals: [isValid, isValid], "the validity of \(payload)")
        }
        let item: [UInt8] =
            [0x60, 0x80, 0x80, 1] + EntryReplay.item(EntryReplay.words("GET k"), code: 0x8F, connection: Stored.variable(.max))
        let batch: [UInt8] = EntryReplay.batch([item])
        let payload: [UInt8] = replay.payload(batch + batch)
        for count in 0...payload.count { try expect(Array(payload.prefix(count)), (count - 17) % batch.count == 0) }
        for format in 0...4 as ClosedRange<UInt8> { try expect([format] + payload.dropFirst(), (1...3).contains(format)) }
        var items: [[UInt8]] = [
            item + [0], [0x70, 0, 1, 0], [0x61, 0, 1, 0], [0, 0, 0],
            Stored.join([0], Array(repeating: 255, count: 9), [2, 1, 0]),
        ]
        items += item.indices.map { Array(item.prefix($0)) }
        for invalid in items { try expect(replay.payload(EntryReplay.batch([invalid]) + batch), false) }
        let batches: [([UInt8], Bool)] = [
            (EntryReplay.batch([item], node: 0), false), (EntryReplay.batch([item], first: 0), false),
            (EntryReplay.batch([item], first: .max), false),
            (EntryReplay.batch([item], first: .max - 1), true), (EntryReplay.batch([]), true),
            (EntryReplay.batch([[0, 0, 1, 0]]), true),
            (EntryReplay.batch([item, []]), false), (EntryReplay.batch([item, []]) + item, false),
            (EntryReplay.batch([item + batch]), false),
        ]
        for (batch, isValid) in batches {
            try expect(replay.payload(batch), isValid)
            try require(batch.withView(CommandBatch.validateBatch), equals: isValid, "the validity of the batch \(batch)")
        }
        var found: String = ""
        let reply: String = replay.apply(batch) {
            let current: StateMachine.Item = replay.state.current
            found = "\(current.user) \(current.database) \(current.connection) \(current.version)"
        }
        try require(found, equals: "16384 15 \(UInt64.max) three", "the fields of an item")
        try require(reply.hasPrefix("-") && !reply.hasSuffix("_"), "an unknown user gets \(reply)")
    }

    /// An item executes only if it is the next one of its node's newest incarnation, and a listing marks repeated items.
    func sessions() throws(Violation) {
        func batch(_ node: UInt32, _ incarnation: UInt64, _ numbers: ClosedRange<UInt64>) -> [UInt8] {
            EntryReplay.batch(
                numbers.map { EntryReplay.item("INCRBY n \($0)") }, node: node, incarnation: incarnation,
                first: numbers.lowerBound)
        }
        let batches: [UInt8] = Stored.join(
            batch(3, 2, 1...2), batch(3, 2, 1...3), batch(3, 2, 5...5), batch(3, 1, 4...5), batch(2, 1, 1...1), batch(3, 3, 1...2)
        )
        try require(replay.apply(batches), equals: ":1 :3 :6 :7 :8 :10", "the replies")
        let statistics: DatabaseStatistics = replay.state.execution.statistics
        try require([statistics.itemsExecuted, statistics.itemsSkipped], equals: [6, 5], "the executed and skipped items")
        var lister: CommandLister = CommandLister(after: try replay.reloaded().state)
        let more: [UInt8] = Stored.join(
            batch(3, 3, 2...3), batch(3, 3, 1...3), batch(3, 3, 5...5), batch(3, 3, 4...4), batch(2, 2, 1...1))
        let repeats: [Int]? = replay.payload(more).withView { lister.list($0)?.commands.map { $0.isRepeat ? 1 : 0 } }
        try require(repeats, equals: [1, 0, 1, 1, 1, 0, 0, 0], "the repeated items")
        try replay.check([
            "NOSUCH": "-ERR unknown command…", "GET": "-ERR wrong number…'get' command", "MONITOR": "-ERR …from the Raft log",
        ])
        replay.state.resetSessions()
        try require(replay.apply(batch(3, 1, 1...1)), equals: ":11", "an earlier incarnation after a restore")
    }

    /// A large command executes with its last fragment, also across a state file, and never if a fragment does not fit.
    func fragments() throws(Violation) {
        let whole: [UInt8] = EntryReplay.item("STRLEN " + filler("k", count: 65))
        func first(_ total: UInt64, _ bytes: [UInt8]) -> [UInt8] { EntryReplay.item([Stored.fixed(total), bytes], code: 0x10) }
        func part(_ code: UInt8, _ range: Range<Int>) -> [UInt8] { EntryReplay.item([Array(whole[range])], code: code) }
        let (start, middle, end): ([UInt8], [UInt8], [UInt8]) = (
            first(76, Array(whole[..<4])), part(0x20, 4..<75), part(0x30, 75..<76)
        )
        let broken: [[[UInt8]]] = [
            [middle, end], [start, end], [start, part(0x20, 4..<76)], [start, part(0x30, 3..<76)], [start, first(76, whole)],
            [first(640 << 20 + 1, [0])], [start, EntryReplay.item([[], [0]], code: 0x20)],
            [EntryReplay.item([Stored.fixed(76)], code: 0x10)],
            [EntryReplay.item([Stored.fixed(76, 0), [0]], code: 0x10)], [first(77, whole), end],
            [first(5, [0x20, 0, 1, 1]), end],
        ]
        let idle: Int = replay.state.usedMemory
        for items in broken {
            try require(
                replay.apply(replay.next(items)) == "" && replay.state.usedMemory == idle, "the fragments \(items) have an effect"
            )
        }
        for node in [3, 2, 4] as [UInt32] { replay.apply(EntryReplay.batch([start], node: node)) }
        try require(replay.state.usedMemory - idle, equals: 3 * 76, "the memory of three partial commands")
        var lister: CommandLister = CommandLister(after: try replay.reloaded().state)
        let rest: [UInt8] = EntryReplay.batch([start, middle], node: 2) + EntryReplay.batch([middle, end], node: 2, first: 2)
        try require(
            list(rest, &lister),
            matches: "fragment 4 bytes (repeat); fragment 71 bytes; fragment 71 bytes (repeat); command STRLEN k…k... (cut)",
            "the listing")
        lister = CommandLister(shortens: false, search: CommandSearch(command: nil, key: nil, table: .standard))
        try require(list(rest, &lister), matches: "command STRLEN k…k", "the search result")
        let loaded: EntryReplay = try replay.reloaded(budget: 3)
        try require(loaded.apply(rest + EntryReplay.batch([middle, end], node: 3, incarnation: 2)), equals: ":0", "the replies")
        try require((1...4).filter { loaded.state.hasFragments(of: NodeID($0)) }, equals: [4], "the nodes with fragments")
        loaded.state.resetSessions()
        try require(loaded.state.usedMemory, equals: idle, "the memory after a restore")
    }

    /// A listing quotes and shortens arguments, names internal commands, and shows no password.
    func listing() throws(Violation) {
        func expect(_ item: [UInt8], _ expected: String, shortens: Bool = true) throws(Violation) {
            var lister: CommandLister = CommandLister(shortens: shortens)
            try require(list(EntryReplay.batch([item]), &lister), equals: expected, "the listing")
        }
        let (long, many): (String, String) = (filler("x", count: 64), String(repeating: " 7", count: 15))
        let commands: KeyValuePairs<String, String> = [
            "SET  it's \n !&(]": #"SET "" "it's" "\n" !&(]"#, "GET \(long)": "GET \(long)",
            "GET \(long)y": "GET \(long)... (cut)",
            "DEL\(many)": "DEL\(many)", "DEL\(many) 8": "DEL\(many) ... (cut)", "auth a b": "auth (redacted)", "HELLO": "HELLO",
            "ACL": "ACL",
            "ACL SETUSER u >p": "ACL SETUSER (redacted)",
            "KV.ONCE a KV.ONCE b MIGRATE c": "KV.ONCE a KV.ONCE b MIGRATE (redacted)",
            "KV.ONCE auth": "KV.ONCE auth", "CONFIG SET a b requirepass c d": "CONFIG SET a b requirepass (redacted)",
            "CONFIG SET a b": "CONFIG SET a b", "SET requirepass a": "SET requirepass a",
        ]
        for (command, text) in commands { try expect(EntryReplay.item(command), "command " + text) }
        try expect(EntryReplay.item("DEL\(many) \(long)y"), "command DEL\(many) \(long)y", shortens: false)
        let (seven, header): ([UInt8], [UInt8]) = (Stored.fixed(7), Stored.fixed(5))
        let letters: [[UInt8]] = Array(repeating: Array("abcdefgh".utf8), count: 16)
        let internals: [([[UInt8]], String)] = [
            ([[1], seven], "internal clientGone 7"), ([[16]] + Array(repeating: seven, count: 15), "internal handedOver\(many)"),
            ([[16]] + letters, "internal handedOver" + String(repeating: " abcdefgh", count: 16)),
            ([[64], letters[0]], "internal listenerNamed abcdefgh"),
            ([[129], [0x20], letters[0]], #"internal evict " " abcdefgh"#),
            ([[112], seven], "internal firstUsers (redacted)"), ([[250], seven], "internal unknown-250 (cut)"),
            ([[]], "internal unknown-0"),
            ([[1, 2]], "internal unknown-1"), ([[198], [0] + header, [65], [66]], "command A B"),
            ([[198], [4] + header, [65], [66], [67], [0, 2, 1, 2]], "transaction A; transaction B C"),
        ]
        for (words, text) in internals { try expect(EntryReplay.item(words, code: 0x50), text) }
        var current: [String] = []
        replay.run(["GET \(long)y"]) { current = replay.state.currentCommands.map(\.text) }
        try require(current, equals: ["GET \(long)..."], "the command in a crash report")
    }

    /// A search of a cluster's log finds the commands with a name or a key, also inside transactions and KV.ONCE.
    func search() throws(Violation) {
        let terminal: Terminal = try open(anyFollower())
        let commands: [String] = [
            "SET a b", "MSET c a b a", "KV.ONCE a SET b 1", "XGROUP CREATE s a 0 MKSTREAM", "FLUSHDB", "SET c 1", "DEL a",
        ]
        for command in [["SELECT 3"], commands[..<5], ["MULTI"], commands[5...], ["EXEC"]].joined() { try terminal.ask(command) }
        let payloads: [[UInt8]] = wire.entries.values.sorted { $0.index < $1.index }.filter { $0.kind == .command }.map(
            \.payload.array)
        let unknown: [UInt8] = replay.payload(EntryReplay.batch([EntryReplay.item("NOSUCH a"), EntryReplay.item("EVAL x 2 a")]))
        let cases: [(String?, String?, [Int])] = [
            ("set", nil, [0, 2, 5]), (nil, "a", [0, 6]), (nil, "b", [1, 2]), ("set", "b", [2]), ("kv.once", nil, [2]),
            ("xgroup", "s", [3]),
        ]
        for (name, key, expected) in cases {
            let command: Command? = name.flatMap { Array($0.utf8).withView { CommandTable.standard.find($0) } }
            let search: CommandSearch = CommandSearch(command: command, key: key.map { Array($0.utf8) }, table: .standard)
            var lister: CommandLister = CommandLister(shortens: true, search: search)
            let found: [LoggedCommand] = (payloads + [unknown]).flatMap { $0.withView { lister.list($0)?.commands ?? [] } }
            try require(found.map(\.text), equals: expected.map { commands[$0] }, "the search result")
            try require(found.allSatisfy { $0.node == terminal.machine.id && $0.database == 3 }, "a listing has the wrong origin")
        }
    }
}
