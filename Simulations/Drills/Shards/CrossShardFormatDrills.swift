import Base
import Database

@testable import Simulator

/// The bytes of the requests, messages and system keys of transactions across shards, and malformed ones.
final class CrossShardFormatDrills: ReplayedShardsDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("requests", requests), exercise("messages", messages), exercise("systemKeys", systemKeys),
            exercise("summary", summary),
        ]
    }

    /// Connection 1 of node 7.
    private let caller: Bytes = [0, 0, 0, 7] + Stored.fixed(1 << 56, 1 << 56)
    /// The part `DEL a` of a split command.
    private var share: Bytes { Stored.join(caller, Bytes(repeating: 0, count: 12), [0, 1, 2], Stored.text("DEL"), [1, 97]) }

    private func changed(_ bytes: Bytes, at offset: Int, to byte: UInt8) -> Bytes {
        Array(bytes[..<offset]) + [byte] + bytes[(offset + 1)...]
    }

    /// The home refuses a request that it can't read or run, whatever the origin has checked.
    func requests() throws(Violation) {
        let unreadable: String = "-ERR the transaction can't be read, nothing of it was executed"
        let good: [Bytes] = request("DEL b a")
        let headers: [Bytes] = good[1].indices.map { Array(good[1][..<$0]) } + [good[1] + [0], changed(good[1], at: 0, to: 4)]
        for words: [Bytes] in headers.map({ [good[0], $0] + good[2...] }) + [[good[0]], [good[0], good[1]]] {
            try require(apply(words, in: 0, connection: 1), is: unreadable, "the reply to \(words)")
        }
        for command in ["INFO", "OBJECT IDLETIME a", "SUBSCRIBE c", "WATCH a", "CLIENT ID", "SCRIPT FLUSH", "KV.ONCE i DEL b a"] {
            try play(["0! DEL b a, \(command)": "-EXECABORT…CROSSSLOT '…' can't be part of this transaction across shards…"])
        }
        multi.watched = [3]
        try play([
            "2! DEL b a": unreadable, "0! NONE b a": "-CROSSSLOT the shard of the first key does not know one of the commands…",
            "0! DEL b a,": "-EXECABORT…a watched shard is unknown…", "0! KV.ONCE \(filler("i", count: 129)) DEL b a": "-ERR…128…",
            "0 KV.SET-PARAMETER cross-shard-max-bytes 128": "+OK",
            "0! DEL b {a}\(filler("k", count: 122))": "-CROSSSLOT the arg…",
            "0! DEL b {a}\(filler("k", count: 121))": "lock>2", "*": ":0 :0",
        ])
    }

    /// A message that is malformed, repeated or out of turn is ignored, and an unreadable payload gives an error.
    func messages() throws(Violation) {
        func ignores(_ list: [[Bytes]], from sender: Int, to shard: Int) throws(Violation) {
            for words in list { try require(deliver(words, from: sender, to: shard), is: "", "the result of \(words)") }
        }
        try play(["0! DEL b a": "lock>2"])
        let (lock, id): ([Bytes], Bytes) = (mail[0][2][0], mail[0][2][0][2])
        func message(_ kind: UInt8) -> [Bytes] { [[199], [kind], id, [0]] }
        try require(lock, is: [[199], [1], id, share], "the request for locks")
        try require(apply(lock, in: 2), is: "", "the result of a node's message")
        try ignores([lock], from: 3, to: 2)
        try ignores([lock + [[]], lock.dropLast(), [[199], [1, 1], id, share], [[199], [1], id + [0], share]], from: 0, to: 2)
        try play(["0>2": "locked>0"])
        try require(mail[2][0], is: [message(5)], "the vote")
        try ignores([lock, message(0), message(12)], from: 0, to: 2)
        try ignores([message(3), lock, message(3), message(4)], from: 1, to: 2)
        try ignores([message(8)], from: 1, to: 0)
        try ignores([message(8)], from: 0, to: 0)
        try ignores([9, 10].map(message), from: 2, to: 0)
        try play(["2>0": "commit>2", "0>2": "done>0"])
        try ignores([5, 6, 7, 8, 11].map(message), from: 2, to: 0)
        try require(mail[2][0][0][3], is: Stored.text(":0\r\n"), "the replies")
        try play(["*": ":0 :0"])
        let shares: [Bytes] = [0, 20, 21, 29, 30, 31, 33, 34, 40].map { Array(share[..<$0]) }
        for bad in shares + [changed(share, at: 32, to: 16), share[..<31] + [1, 9]] {
            try play(["0! DEL b a": "lock>2"])
            mail[0][2][0][3] = bad
            try play(["*": "-ERR shard 2 can't read the transaction"])
        }
        try play(["0! DEL b a": "lock>2"])
        mail[0][2][0][3][36] = 88
        try play(["*": ":0 -ERR unknown command 'XEL'…"])
        for bad: Bytes in [[], [9], Stored.text(":0"), Stored.text(":0\r\n:0\r\n")] {
            try play(["0! DEL b a": "lock>2", "0>2": "locked>0", "2>0": "commit>2", "0>2": "done>0"])
            mail[2][0][0][3] = bad
            try play(["*": ":0 -OOM the replies…"])
        }
        try values()
    }

    private func values() throws(Violation) {
        let vote: Bytes = [0, 0, 1, 97, 0xA8] + Stored.fixed(1 << 43, 5)
        try play(["2 SET a 5 PXAT \(1 << 43)": "+OK"])
        for (offset, byte): (Int, UInt8) in [(0, 99), (1, 16), (2, 99), (4, 0xAF), (12, 0x80)] {
            try play(["0! COPY b a": "lock>2", "0>2": "locked>0"])
            try require(mail[2][0][0][3], is: vote, "the vote")
            mail[2][0][0][3][offset] = byte
            try play(["*": "-ERR the values from shard 2 can't be read; the command was not executed"])
        }
        // The home ignores a removal, and a key that it has not asked for.
        try play(["0 SET b x": "+OK", "0! RENAME b d, DEL d a e": "lock>2", "0>2": "locked>0"])
        mail[2][0][0][3] += [0, 1, 101, 0, 0, 1, 102, 0x80, 0]
        try play(["2>0": "commit>2", "0 DBSIZE": ":0"])
        try require(mail[0][2][0][3], is: Stored.fixed(0 &- 20) + [0, 1, 97, 0], "the changes")
        try play(["*": ":0 [+OK :2]"])
    }

    /// Loads the state of a shard with one system key set or removed.
    private func load(_ code: UInt8, _ name: Bytes, _ value: Bytes?, in shard: Int, isValid: Bool = false) throws(Violation) {
        let (state, old): (StateMachine, Bytes?) = (shards[shard].state, stored(code, in: shard).first { $0.name == name }?.value)
        guard let kind = SystemKeyKind(rawValue: code) else { throw Violation(.drill, "system keys of kind \(code) are unknown") }
        func set(_ value: Bytes?) {
            name.withView { name in
                state.execution.removeSystemKey(kind, name)
                value?.withView { state.execution.setSystemKey(kind, name, $0) }
            }
        }
        set(value)
        try require((try? state.readBack()) != nil, is: isValid, "loading the \(kind) key \(name) with \(value ?? [])")
        set(old)
    }

    /// Transactions, shares and parked commands have their documented bytes, and a state with a damaged one is refused.
    func systemKeys() throws(Violation) {
        let (id, sequence): (UInt64, UInt64) = (shards[0].state.changes + 1, shards[2].state.changes + 1)
        let (name, time): (Bytes, Bytes) = (Stored.fixed(id.byteSwapped), Stored.fixed(1_000 << 42))
        let tag: Bytes = Stored.fixed(hash(ByteView("a"), seed: shards[2].state.seed))
        let item: Bytes = EntryReplay.item(request("DEL b a"), code: 0x50, connection: [100])
        let begun: Bytes = Stored.join(changed(caller, at: 19, to: 100), Stored.fixed(1, 0, 0), item)
        let held: Bytes = Stored.join(Stored.fixed(sequence), time, [1, 0, 1], tag, share)
        let parked: Bytes = Stored.join(caller, Stored.fixed(1), time, [0, 0, 1], tag, [0, 1, 2, 3, 1], Array("GETa".utf8))
        try play(["0! DEL b a": "lock>2", "0>2": "locked>0"])
        let place: Bytes = Stored.fixed((shards[2].state.changes + 1).byteSwapped)
        try play(["2 GET a": ""])
        let keys: [(code: UInt8, shard: Int, name: Bytes, value: Bytes, damage: [(Int, UInt8)])] = [
            (25, 0, name + [255], begun, [(44, 0x10), (begun.count - 2, 99)]),
            (25, 0, name + [254], time + [0, 3, 1], [(7, 0x80), (9, 5)]),
            (24, 2, [0] + name, held, [(6, 1), (15, 0x80), (18, 2), (18, 99)]), (23, 2, place, parked, [(35, 0x80), (47, 0x10)]),
        ]
        for (code, shard, name, value, damage) in keys {
            try require(stored(code, in: shard).first { $0.name == name }?.value, is: value, "the system key \(name)")
            let bad: [Bytes] = [Array(value[..<7]), value.dropLast(), value + [0]]
            for copy in bad + damage.map({ changed(value, at: $0, to: $1) }) { try load(code, name, copy, in: shard) }
            for other in [name + [0], changed(name, at: 0, to: 3)] { try load(code, other, value, in: code == 24 ? 1 : shard) }
            try load(code, name, nil, in: shard, isValid: code != 25)
        }
        try load(24, [1] + name, held, in: 2)
        for (home, tags): (UInt8, Bytes) in [(2, Stored.fixed(1, 2)), (3, Stored.fixed(1, 2)), (1, Stored.fixed(2, 2))] {
            let value: Bytes = Stored.join(Stored.fixed(shards[1].state.changes + 1), time, [0, 0, 2], tags, share)
            try load(24, [home] + name, value, in: 1, isValid: home == 2)
        }
        for field: UInt8 in [1, 2, 252, 253] { try load(25, name + [field], [0], in: 0, isValid: field == 2 || field == 253) }
        try load(25, name + [2], [], in: 0)
        try load(25, Stored.fixed(0) + [2], [0], in: 0)
        for key: Bytes in [[], [15], [16]] { try load(26, key, [], in: 1, isValid: key == [15]) }
        try load(26, [0], [0], in: 1)
        try play(["*": "nil :0 :0"])
        try progress()
    }

    private func progress() throws(Violation) {
        try play(["1! DEL c d": "lock>2", "2 KV.SET-PARAMETER cross-shard-max-bytes 128": "+OK", "2 SETRANGE a 200 x": ":201"])
        let steps: [(KeyValuePairs<String, String>, flagsAndSteps: Bytes, keys: Int)] = [
            (["0! GET b, EVAL return 1 c, GET a": "…", "0>1": "busy>0", "1>0": ""], [0, 3, 2, 1], 2),
            (["0>2": "…", "2>0": "…", "0>2": "", "1>2": "…", "2>1": "…"], [0, 3, 1, 0], 2),
            (["0>1": "…", "1>0": "…", "0>2": "…", "2>0": "…"], [9, 4, 1, 1], 3),
            (["0@": "", "0>2": "noReplies>0", "2>0": ""], [13, 4, 1, 4], 2),
            (["0@": "", "0+5000": "", "0+5000": ":-1"], [7, 4, 1, 4], 2),
        ]
        for (table, expected, count) in steps {
            try play(table)
            try require(stored(25, in: 0).count, is: count, "the keys of the transaction")
            try require(Array(stored(25, in: 0)[count - 2].value[8...]), is: expected, "the progress of the transaction")
        }
        try play(["*": ":0 :0"])
    }

    /// A tool that reads a snapshot sees all open transactions, and completes only the committed ones.
    func summary() throws(Violation) {
        try play([
            "0! MSET b 1 a 1": "lock>2", "0>2": "locked>0", "2>0": "commit>2", "0! MSET f 1 e 1": "lock>2",
            "1! MSET c 1 d 1": "lock>2", "1>2": "locked>1", "2! MSET d 2 {d}x 2": "", "2 SET {a}x 1": "",
        ])
        let all: [TransactionSummary] = shards.compactMap { TransactionSummary($0.state) }
        let open: [String] = all[0].coordinated.map { "\($0.isCommitted) \($0.locked) \($0.asked)" }
        try require(open, is: ["true [] [2]", "false [0] [2]"], "the open transactions")
        try require(all[2].shares.map { "\($0.home) \($0.isLocked)" }, is: ["0 true", "1 true", "2 false"], "the shares")
        try require(
            all[0].sent.map { "\($0.from)>\($0.to) \($0.message.kind.rawValue)" }, is: ["0>2 1", "0>2 3", "0>2 1"], "the messages"
        )
        let copy: EntryReplay = try shards[2].reloaded()
        _ = copy.read("DBSIZE")
        copy.apply(Array(copy.state.payloadCompletingTransactions(all[0].sent + all[1].sent).dropFirst(17)))
        try require(copy.read("KEYS *").items.map(\.plain), is: ["a"], "the keys of the completed state")
        try require(copy.state.shard?.transactions.isIdle, is: true, "whether the completed state is idle")
        try play(["*": "…"])
    }
}
