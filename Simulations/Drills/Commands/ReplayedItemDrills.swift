import Base
import Database
import Node
import RESP

@testable import Simulator

/// Log items that no node proposes, or that are too large to send through the simulated network and disk. They are applied to a
/// copy of the node's state, as a restore applies an archived log.
final class ReplayedItemDrills: CommandDrill, DrillSuite {
    static var exercises: [Exercise] {
        [exercise("malformed", malformed), exercise("trimming", trimming), exercise("largeLimit", largeLimit)]
    }

    private let payload: ByteBuffer = ByteBuffer()

    /// Applies an item of the node's first connection, some milliseconds after the last one. Returns the beginning of its reply.
    @discardableResult
    private func apply(_ kind: CommandBatch.ItemKind, _ words: [[UInt8]], to copy: StateMachine, after delay: Int64 = 0) -> String
    {
        let (arguments, buffer): (Arguments, ByteBuffer) = (Arguments(), ByteBuffer())
        guard let last = copy.lastApplied(of: leader.id) else { unreachable("the node has raised the cluster version") }
        arguments.replace(with: words)
        CommandBatch.appendItem(kind, database: 0, connection: 1, arguments: arguments, to: buffer)
        payload.removeAll()
        CommandBatch.beginPayload(time: WallTime(microseconds: copy.time.microseconds + delay * 1_000), seed: 1, to: payload)
        CommandBatch.appendBatchHeader(
            owner: leader.id, incarnation: last.incarnation, first: last.number + 1, count: 1, byteCount: buffer.count,
            to: payload)
        payload.append(buffer.view)
        buffer.removeAll()
        copy.begin(payload: payload.view, index: copy.appliedIndex.next, term: copy.appliedTerm)
        while copy.nextItem() { copy.execute(reply: ReplyWriter(buffer)) }
        copy.end()
        return buffer.view.slice(0, min(buffer.count, 200)).text
    }

    private func run(
        _ command: String, _ rest: [[UInt8]] = [], on copy: StateMachine, after delay: Int64 = 0, gives reply: String
    ) throws(Violation) {
        let words: [[UInt8]] = command.split(separator: " ").map { Array($0.utf8) }
        try require(apply(.command, words + rest, to: copy, after: delay), matches: reply + "…", "the reply to \(command)")
    }

    /// Publishes to `channel`, a Lua expression of `i`.
    private func publish(_ count: Int, to channel: String, on copy: StateMachine, after delay: Int64 = 0) throws(Violation) {
        let script: String = "local long=([[c]]):rep(4092) for i=1,\(count) do redis.call('publish',\(channel),'m') end"
        try run("EVAL", [bytes(script), bytes("0")], on: copy, after: delay, gives: "$-1")
    }

    /// An internal command or a transaction has no effect unless its arguments have exactly the documented form.
    func malformed() throws(Violation) {
        try open(leader).check([
            "CONFIG SET notify-keyspace-events Em": "+OK", "EVAL 'return 1' 0": ":1", "EVAL 'return 2' 0": ":2", "WATCH k": "+OK",
            "CLIENT SETNAME n": "+OK", "PSUBSCRIBE *": "[…:1]",
        ])
        let (one, node): ([UInt8], [UInt8]) = (bytes(1), bytes(UInt64(leader.id.rawValue)))
        let incarnation: [UInt8] = bytes(leader.node?.incarnation.rawValue ?? 0)
        let valid: [[[UInt8]]] = [
            [[1], one, one], [[18], node, incarnation, bytes(itemCount + 1), one], [[32], one], [[64], one, [97]],
            [[65], node, incarnation, one], [[66], bytes(.max)], [[79], bytes("return 3")],
            [[82], bytes("e0e1f9fabfc9d4800c877a703b823ac0578ff8db")], [[97], node],
        ]
        var cases: [([[UInt8]], Bool)] = [
            ([[48], [15], one], true), ([[48], [16], one], false), ([[48], [0, 0], one], false), ([[48]], false),
            ([[255]], false), ([[19]], false), ([[20]], true), ([[66], bytes(0)], false), ([[65], node, bytes(0), one], false),
            ([[18], node, incarnation, one, one], false), ([[18], node, bytes(0), bytes(itemCount + 1), one], false),
        ]
        for words in valid {
            cases += [(words, true), (words + [one], false), ([words[0]], false)]
            for place in 0...1 { cases.append((words.enumerated().map { $0 == place ? $1 + [40] : $1 }, false)) }
        }
        for (words, isValid) in cases {
            let copy: StateMachine = try loadedState()
            apply(.internalCommand, words, to: copy)
            try same(copy.changes > state.changes, isValid, "whether the internal command \(words) changes the state")
        }
        let tables: KeyValuePairs<[UInt8], String?> = [
            [0, 1, 2]: "*1\r\n-ERR WATCH inside MULTI…", [2, 2, 1, 1, 97]: "*2\r\n-ERR wrong number…-ERR unknown command…",
            [1, 1, 2]: "*-1…", [2, 2, 1, 1, 98]: "*2…-ERR a node answers 'ping'…", []: nil, [0, 3, 1, 1, 0]: nil,
            [0, 2, 2, 0]: nil, [0, 1, 3]: nil, [0, 1, 1]: nil,
            [0, 1, 2, 97]: nil, [2, 1, 2]: nil,
        ]
        let copy: StateMachine = try loadedState()
        for (table, reply) in tables {
            let found: String = apply(.transaction, [bytes("watch"), bytes(table.last == 98 ? "ping" : "x"), table], to: copy)
            try require(found, matches: reply ?? "-ERR the transaction can't be read…", "the reply for the table \(table)")
        }
    }

    /// Each of these limits is exact. Reaching one is slow, so a run tries only one.
    func largeLimit() throws(Violation) { try random.choice(of: [counts, forgottenChannels, storedReplies])() }

    /// A client may watch 65,536 keys and have 100,000 subscriptions.
    func counts() throws(Violation) {
        let copy: StateMachine = try loadedState()
        try run("WATCH", Array(repeating: [97], count: 65_536), on: copy, gives: "+OK")
        try run("WATCH", Array(repeating: [98], count: 65_536), on: copy, gives: "-ERR a connection can watch 65536 keys")
        try same(apply(.transaction, [[1, 0]], to: copy), "*-1\r\n", "EXEC after a refused WATCH")
        for command in ["SUBSCRIBE a", "PSUBSCRIBE a", "SSUBSCRIBE a"] { try run(command, on: copy, gives: "*3") }
        let names: [[UInt8]] = Array(repeating: [98], count: 99_997)
        try run("SUBSCRIBE c", names, on: copy, gives: "-ERR a client may have 100000 subscriptions, and this one has 3")
    }

    /// A PUBLISH trims at most 32 messages for each limit, and only those that are older than the age limit.
    func trimming() throws(Violation) {
        let copy: StateMachine = try loadedState()
        func expectKept(_ count: Int) throws(Violation) {
            try same(values(of: .history, in: copy).count { $0[0] == 1 }, count, "kept messages")
        }
        try publish(40, to: "i", on: copy)
        try publish(40, to: "'c'", on: copy, after: 300_000)
        try expectKept(80)
        try run("KV.SET-PARAMETER pubsub-history-messages 1", on: copy, gives: "+OK")
        try publish(1, to: "'c'", on: copy)
        try expectKept(49)
        try publish(1_200, to: "'c'", on: copy)
        try expectKept(41)
        try publish(1, to: "'c'", on: copy, after: 1)
        // The PUBLISH trims 32 old messages, and the end of its entry the rest.
        try expectKept(1)
    }

    /// The history remembers the offsets of 16 MiB of idle channels, and forgets those first that have been idle longest.
    func forgottenChannels() throws(Violation) {
        let copy: StateMachine = try loadedState()
        func isKnown(_ channel: String) -> Bool { bytes(channel).withView { copy.execution.nextOffset(.channel, $0) } == 2 }
        try publish(2, to: "i", on: copy)
        for round in 0..<40 { try publish(30, to: "'x'..i..\(round % 2)", on: copy, after: 300_001) }
        try publish(4_096, to: "long..(1000+i)", on: copy, after: 300_001)
        try require(isKnown("1"), "a channel is forgotten too early")
        try publish(140, to: "'x10'", on: copy, after: 300_001)
        try require(!isKnown("1") && isKnown(filler("c", count: 4_092) + "1001"), "the wrong channels are forgotten")
        var count: Int = 0
        copy.execution.forEachSystemKey(.history) { _, _, _ in count += 1 }
        try same(count, 4_096 + 140 + 1, "history keys")
        try require(copy.execution.nextOffset(.channel, ByteView("x11")) > 1_200, "a forgotten channel repeats its offsets")
    }

    /// A reply is stored up to 1 MiB, and the oldest is dropped beyond 64 MiB.
    func storedReplies() throws(Violation) {
        let copy: StateMachine = try loadedState()
        // RESP adds 12 bytes to a value of this size, and the system key adds its id and 25 more.
        try run("SETRANGE k 1048564 x", on: copy, gives: ":")
        for (id, last, again) in [("a", -1, "-ERR…its reply had 1048577 bytes…limit is 1048576 bytes"), ("b", -2, "$1048564")] {
            for reply in ["$", again] { try run("KV.ONCE \(id) GETRANGE k 0 \(last)", on: copy, gives: reply) }
        }
        for id in 10..<74 { try run("KV.ONCE \(id) GETRANGE k 0 -29", on: copy, gives: "$1048537") }
        for (id, isKept) in [("10", true), ("b", false), ("11", true), ("10", false)] {
            try run("KV.ONCE \(id) GET none", on: copy, gives: isKept ? "-ERR this id" : "$-1")
        }
    }
}
