import Base
import Commands
import Database
import RESP

@testable import Simulator

/// Bytes, written as fields with commas between them: `8:7` is 7 in eight bytes, `v:7` a varint, `t:7` the time 7 µs after the
/// start, and `x:7` seven letters. Any other field is text, with `~` for a space. `1:1!0!2` adds that 0 and 2 are invalid there.
enum Spelled {
    static let start: Int = Stored.milliseconds * 1_000
    /// The first number that is too large for a stored counter.
    static let limit: Int = 1 << 62
    /// The slot map of three new shards. They own the keys `b`, `c` and `g`, and `a` and `d`.
    static let thirds: String = map(3, [0, 0, 0], [5_462, 1, 0], [10_923, 2, 0])

    /// - Parameter runs: the first slot, the owner and the epoch of each.
    static func map(_ count: Int, _ runs: [Int]...) -> String {
        runs.reduce("1:\(count),v:\(runs.count)") { "\($0),2:\($1[0]),1:\($1[1]),v:\($1[2])" }
    }

    static func slot(_ slot: Int) -> String { "v:1,2:\(slot),2:\(slot + 1)" }

    static func split(_ text: String, at separator: Unicode.Scalar) -> [String] {
        var (text, parts): (String, [String]) = (text, [])
        text.withUTF8 { bytes in
            var rest: ByteView = ByteView(UnsafeRawBufferPointer(bytes))
            while let end = rest.firstIndex(of: UInt8(ascii: separator)) {
                parts.append(rest.slice(0, end).text)
                rest = rest.dropFirst(end + 1)
            }
            parts.append(rest.text)
        }
        return parts
    }

    static func bytes(_ text: String) -> [UInt8] {
        let buffer: ByteBuffer = ByteBuffer(capacity: 64)
        for field in split(text, at: ",") {
            let sides: [String] = split(field, at: ":")
            switch (sides[0], sides.count == 2 ? Int(sides[1]) : nil) {
            case (_, nil), ("", _): buffer.append(text: split(field, at: "~").joined(separator: " "))
            case ("v", let value?): buffer.append(Stored.number(value))
            case ("x", let value?): buffer.append(Array(filler("x", count: value).utf8))
            case ("t", let value?): buffer.append(integer: start + value)
            case (let width, let value?): withUnsafeBytes(of: value) { buffer.append(ByteView($0).slice(0, Int(width) ?? 0)) }
            }
        }
        return buffer.view.array
    }

    /// The valid text, and a copy for each invalid value.
    static func variants(_ text: String) -> (valid: String, invalid: [String]) {
        let parts: [String] = split(text, at: "!")
        var (valid, invalid): (String, [String]) = (parts[0], [])
        for part in parts.dropFirst() {
            let rest: Substring = part.drop(while: \.isNumber)
            var head: String = valid
            while head.last?.isNumber == true { head.removeLast() }
            (valid, invalid) = (valid + rest, invalid.map { $0 + rest } + [head + part])
        }
        return (valid, invalid)
    }

    static func shown(_ bytes: ByteView) -> String {
        let buffer: ByteBuffer = ByteBuffer(capacity: 64)
        buffer.append(quoted: bytes.slice(0, min(bytes.count, 400)))
        return buffer.view.slice(1, buffer.count - 2).text
    }
}

/// One shard's state machine, for which a drill plays the nodes and the other shards.
///
/// An entry is items with `|` between them. An item is a command, `#200 …` for an internal command, or `<2 kind number payload` for
/// a message from shard 2. `@node/connection/database/incarnation` may precede it. Words are `Spelled`, and `ID` is the move's id.
/// An entry with invalid values is first applied with each of them, which must change nothing.
///
/// Its outcome lists the replies, the feed records (`^kind detail bytes`), the messages (`>2 kind number payload`), and a new phase
/// or status (`=frozen`). `ignored` means that the state did not change either. `observe` lists the steps that are no entries.
final class ShardReplay {
    private static let kinds: [String] = Spelled.split(
        "none begin keys seal take abort ready failed slots requeue left added removed setting joined", at: " ")

    private(set) var state: StateMachine = StateMachine(seed: Stored.seed, table: .standard, version: .first)
    private var microseconds: Int = 0
    private let node: Int
    private let output: ByteBuffer = ByteBuffer()

    /// - Parameter count: 0 for a candidate, and 1 for a blank state.
    init(shard: Int = 1, of count: Int = 3) {
        node = shard * 10_000 + 1
        apply("#192 8:\(shard) 8:\(count) 8:77 8:\(count == 0 ? 5 : 0)")
    }

    var move: SlotMove { state.shard?.moves.move ?? .none }
    private var stages: [String] { [move.phase.name, "\(state.shard?.record.status ?? .member)"] }
    private var boxes: [Outboxes.Box] { (0..<4).compactMap { state.shard?.outboxes[ShardID($0)] } }

    func check(_ table: KeyValuePairs<String, String>, line: Int = #line) throws(Violation) {
        for (step, outcome) in table {
            let (valid, invalid): (String, [String]) = Spelled.variants(step)
            for entry in invalid {
                try compare(entry, step.hasPrefix("#200") ? "-ERR the request can't be read" : "ignored", line)
            }
            try compare(valid, outcome, line)
        }
    }

    func ignores(_ entries: String..., line: Int = #line) throws(Violation) {
        for entry in entries { try compare(entry, "ignored", line) }
    }

    private func compare(_ step: String, _ outcome: String, _ line: Int) throws(Violation) {
        let before: UInt64 = state.execution.changes
        let found: [String] = try observe(Spelled.split(step, at: " ")) ?? apply(step)
        let wanted: [String] = outcome == "" || outcome == "ignored" ? [] : Spelled.split(outcome, at: "|").map(pattern)
        guard found.elementsEqual(wanted, by: { $0.matches($1) }), outcome != "ignored" || state.execution.changes == before
        else {
            throw Violation(.drill, "line \(line): '\(step)' gives '\(found.joined(separator: "|"))', expected '\(outcome)'")
        }
    }

    private func pattern(_ outcome: String) -> String {
        guard let first = outcome.first, first == ">" || first == "^" || first == "?" else { return outcome }
        return Spelled.split(outcome, at: " ").map { word in
            if word == "ID" { return "\(move.id)" }
            return Spelled.split(word, at: ",").map { $0 == "…" ? $0 : Spelled.bytes($0).withView(Spelled.shown) }.joined()
        }.joined(separator: " ")
    }

    private func observe(_ words: [String]) throws(Violation) -> [String]? {
        switch words[0] {
        case "at":
            microseconds = Int(words[1]) ?? 0
            return apply("#0")
        case "timeout": return state.nextExpiryTime.map { ["\(Int($0.microseconds) - Spelled.start)"] } ?? []
        case "counts":
            return ["\(move.keyCount) keys, \(move.byteCount) bytes, \(state.shard?.moves.changedKeyCount ?? 0) changed"]
        case "failure": return [move.failure]
        case "slots": return state.shard.map { shard in shard.record.slots.shards.map { "\(shard.record.slots.slots(of: $0))" } }
        case "serves": return ["\(state.shard?.knowsAllShards == true)"]
        case "stored":
            guard let kind = UInt8(words[1]).flatMap(SystemKeyKind.init) else { return nil }
            return Spelled.bytes(words[2]).withView { state.execution.systemValue(kind, $0) }.map { ["? " + Spelled.shown($0)] }
                ?? []
        case "reload":
            func sizes() -> [Int] { boxes.flatMap { [Int($0.acknowledged), Int($0.last), $0.byteCount] } }
            let before: (SlotMove, ShardRecord?, [Int], Int?) = (
                move, state.shard?.record, sizes(), state.shard?.outboxes.messageCount
            )
            state = try EntryReplay(state).reloaded().state
            return before == (move, state.shard?.record, sizes(), state.shard?.outboxes.messageCount) ? [] : ["another state"]
        default: return nil
        }
    }

    private func batch(_ item: String, _ counts: inout [Int: UInt64]) -> [UInt8] {
        var (words, client): ([String], [Int]) = (Spelled.split(item, at: " "), [node, 9, 0, 1])
        if words[0].hasPrefix("@") {
            for (index, part) in words.removeFirst().dropFirst().split(separator: "/").enumerated() {
                client[index] = Int(part) ?? 0
            }
        }
        if words[0].hasPrefix("<") {
            (client[0], client[1]) = ((Int(words[0].dropFirst()) ?? 0) * 10_000 + 9_999, 0)
            words = ["#201", "1:\(Self.kinds.firstIndex(of: words[1]) ?? 0)", "8:\(words[2])", words.count > 3 ? words[3] : ""]
        }
        if words[0].hasPrefix("#") {
            (words[0], client[2]) = ("1:\(words[0].dropFirst())", Int(CommandBatch.ItemKind.internalCommand.rawValue) << 4)
        }
        let last: UInt64? = state.lastApplied(of: NodeID(UInt32(client[0]))).map {
            $0.incarnation.rawValue == client[3] ? $0.number : 0
        }
        counts[client[0], default: last ?? 0] += 1
        let bytes: [UInt8] = EntryReplay.item(
            words.map { Spelled.bytes($0 == "8:ID" ? "8:\(move.id)" : $0) }, code: UInt8(client[2]),
            connection: Stored.number(client[1]))
        return EntryReplay.batch([bytes], node: UInt32(client[0]), incarnation: UInt64(client[3]), first: counts[client[0]] ?? 0)
    }

    /// Applies an entry, and returns its outcome.
    @discardableResult
    func apply(_ entry: String) -> [String] {
        let (index, earlier, sent): (LogIndex, [String], [Outboxes.Box]) = (state.appliedIndex, stages, boxes)
        var (payload, counts): ([UInt8], [Int: UInt64]) = ([3] + Stored.fixed(UInt64(Spelled.start + microseconds), 1), [:])
        for item in Spelled.split(entry, at: "|") { payload += batch(item, &counts) }
        output.removeAll()
        payload.withView { payload in
            state.begin(payload: payload, index: index.next, term: Term(2))
            while state.nextItem() { state.executeForOtherNode(discarding: ReplyWriter(output)) }
            state.end()
        }
        var outcome: [String] = []
        let reader: ReplyReader = ReplyReader()
        reader.append(output.view)
        while case .reply(let reply) = reader.next() {
            outcome.append(TypedReply(reply: reply, types: reader.types.view.array).text)
        }
        state.feeds?.takeChanged { feed in
            var records: ByteReader = ByteReader(feed.records(after: index))
            while let record = FeedRecord(&records) {
                outcome.append("^\(record.kind.rawValue) \(record.detail) \(Spelled.shown(record.bytes))")
            }
        }
        for (shard, (old, new)) in zip(sent, boxes).enumerated() where new.last > old.last {
            for number in old.last + 1...new.last { outcome.append(">\(shard) " + describe(message(number, to: shard))) }
        }
        return outcome + zip(earlier, stages).filter { $0 != $1 }.map { "=" + $1 }
    }

    func message(_ number: UInt64, to shard: Int) -> ByteView { state.execution.message(number, to: ShardID(shard)) }

    private func describe(_ message: ByteView) -> String {
        var reader: ByteReader = ByteReader(message)
        let words: Arguments = Arguments()
        guard let item = CommandBatch.item(&reader, end: message.count, arguments: words), item.connection == 0,
            item.database == 0
        else { return "malformed" }
        if words[0][0] != 201 { return (1..<words.count).reduce("#\(words[0][0])") { "\($0) \(Spelled.shown(words[$1]))" } }
        let head: String = "\(Self.kinds[Int(words[1][0])]) \(words[2].integer(at: 0, as: UInt64.self))"
        return words[3].isEmpty ? head : "\(head) \(Spelled.shown(words[3]))"
    }

    /// The item that sets the memory budget.
    static func budget(ceiling: Int = 1 << 60, workBytes: Int = 1 << 60) -> String {
        "#128 8:2 8:0 8:0 8:\(1 << 60) 8:\(ceiling) 8:\(workBytes) 8:1 8:0 8:0"
    }
}
