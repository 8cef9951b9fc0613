import Base
import Consensus
import Database
import Node
import RESP

@testable import Simulator

/// The words of one action in a `PeerDialogueDrill`: plain ones in order, and labelled ones such as `commit=3`.
struct DialogueWords {
    /// `max` is the largest valid term or index.
    private static let names: [String: Int64] = ["no": 0, "yes": 1, "max": 0x4000_0000_0000_0000, "over": 0x4000_0000_0000_0001]
    var plain: [String] = []
    var labelled: [String: String] = [:]

    init(_ text: String) {
        for word in Self.split(text, " ") {
            let sides: [String] = Self.split(word, "=")
            if sides.count == 2 && word.first != "'" { labelled[sides[0]] = sides[1] } else { plain.append(word) }
        }
    }

    subscript(label: String) -> UInt64? { labelled[label].map(Self.number) }
    mutating func next() -> String { plain.isEmpty ? "" : plain.removeFirst() }

    /// Also removes the spaces around each part.
    static func split(_ text: String, _ separator: Unicode.Scalar) -> [String] {
        Array(text.utf8).withView { view in
            var (parts, end): ([String], Int) = ([], 0)
            let mark: UInt8 = UInt8(ascii: separator)
            while end < view.count {
                var first: Int = end
                while end < view.count && view[end] != mark { end += 1 }
                while first < end && view[first] == 32 { first += 1 }
                if first < end { parts.append(view.slice(first, end - first - (view[end - 1] == 32 ? 1 : 0)).text) }
                end += 1
            }
            return parts
        }
    }

    static func number(_ text: String) -> UInt64 {
        guard let value = Int64(text) ?? names[text] else { unreachable("'\(text)' in a dialogue is a number") }
        return UInt64(bitPattern: value)
    }

    /// `a*3:` is `aaa:`, and `^20` is a byte in hexadecimal.
    static func bytes(_ text: String) -> [UInt8] {
        var (rest, result): (Substring, [UInt8]) = (text[...], [])
        while let next = rest.popFirst() {
            let digits: Substring = next == "*" ? rest.prefix(while: \.isNumber) : rest.prefix(next == "^" ? 2 : 0)
            rest = rest[digits.endIndex...]
            if next == "*", let count = Int(digits), let last = result.popLast() {
                result += Array(String(repeating: String(Unicode.Scalar(last)), count: count).utf8)
            } else {
                result.append(UInt8(digits, radix: 16) ?? next.asciiValue ?? 0)
            }
        }
        return result
    }
}

/// Translates between peer frames and text. It spells out the wire format, which other releases depend on.
///
/// A Raft message is its name, its term (`t3`) unless that is the node's, and its fields. `5/2` is index 5 of term 2. Labelled
/// fields are left out if they are zero, and times are milliseconds from now. An entry is its term and its content: `2:` is empty,
/// `2:{1,2+3}` has two voters and a learner, and `2:a,b+c` has two batches of commands, which are named by their keys.
final class PeerNotation {
    /// In the order of their tags, from 1.
    private static let layouts: [[String]] = [
        "preVote position transfer", "preVoteReply flag", "vote position transfer", "voteReply flag",
        "append position commit round", "accept round number", "reject round number position", "heartbeat commit round",
        "heartbeatReply round", "read request", "grant answer number wall", "timeoutNow", "install position",
        "installReply number flag", "resyncing flag", "readmit number", "lease span expiry", "leaseReply expiry",
        "leaseRead request",
    ].map { DialogueWords.split($0, " ") }
    private let solo: SoloNode
    /// The text leaves out the terms that the node has skipped at random.
    var skips: [(after: UInt64, count: UInt64)] = []
    /// The text numbers the node's read requests from 1.
    private var requests: [UInt64] = []
    /// The batches that the node has forwarded, by their text.
    private var forwarded: [String: [UInt8]] = [:]

    init(_ solo: SoloNode) { self.solo = solo }

    static func bytes(_ value: UInt64, _ count: Int = 8) -> [UInt8] {
        let buffer: ByteBuffer = ByteBuffer(capacity: 8)
        buffer.append(integer: value)
        return withExtendedLifetime(buffer) { buffer.view.slice(0, count).array }
    }

    static func frame(_ type: UInt8, _ payload: [UInt8], setting offset: Int? = nil) -> [UInt8] {
        var covered: [UInt8] = [type] + [UInt8](repeating: 0, count: 19) + payload
        covered.replaceSubrange(4..<8, with: bytes(UInt64(GroupID.first.rawValue), 4))
        if let offset { covered[offset - 8] += 1 }
        return bytes(UInt64(payload.count), 4) + bytes(UInt64(covered.withView { CRC32C.checksum($0) }), 4) + covered
    }

    func shown(_ term: UInt64) -> UInt64 { skips.reversed().reduce(term) { $0 > $1.after ? $0 &- $1.count : $0 } }
    func real(_ term: UInt64) -> UInt64 { skips.reduce(term) { $0 > $1.after ? $0 + $1.count : $0 } }

    // MARK: to the node

    func term(_ words: inout DialogueWords) -> [UInt8] {
        guard words.plain.first?.first == "t" else { return Self.bytes(solo.node.raft.term.rawValue) }
        return Self.bytes(real(DialogueWords.number(String(words.next().dropFirst()))))
    }

    func message(_ name: String, _ words: inout DialogueWords) -> [UInt8] {
        guard let tag = Self.layouts.firstIndex(where: { $0[0] == name }) else { unreachable("'\(name)' is a message") }
        var (result, position): ([UInt8], [UInt64]) = ([UInt8(tag + 1)] + term(&words), [])
        func number() -> UInt64 { words.plain == ["last"] ? solo.node.lastIndex.rawValue : DialogueWords.number(words.next()) }
        for field in Self.layouts[tag].dropFirst() {
            let value: UInt64 = words[field] ?? 0
            switch field {
            case "position":
                position = DialogueWords.split(words.next(), "/").map(DialogueWords.number)
                result += Self.bytes(position[0]) + Self.bytes(real(position[1]))
            case "flag": result.append(UInt8(number()))
            case "transfer": result.append(UInt8(value))
            case "number", "request": result += Self.bytes(number())
            case "answer": result += Self.bytes(requests.dropFirst(Int(number()) - 1).first ?? 0)
            case "span": result += Self.bytes(number() * 1_000_000)
            case "expiry": result += Self.bytes(solo.instant.nanoseconds &+ value &* 1_000_000)
            case "wall": result += Self.bytes(UInt64(solo.trueWall) &+ value &* 1000)
            default: result += Self.bytes(value)
            }
        }
        if name != "append" { return result }
        result += Self.bytes(words["count"] ?? UInt64(words.plain.count), 4)
        for (offset, text) in words.plain.enumerated() {
            let parts: [String] = DialogueWords.split(text, ":")
            let (kind, payload): (UInt8, [UInt8]) =
                parts.count == 1 ? (1, []) : content(parts[1], at: position[0] &+ UInt64(offset + 1), words)
            result += Self.bytes(real(DialogueWords.number(parts[0]))) + [kind]
            result += Self.bytes(UInt64(payload.count), 4) + payload
        }
        return result
    }

    /// Commands that the node has not forwarded belong to node 2 by default, each entry to a new incarnation.
    private func content(_ text: String, at index: UInt64, _ words: DialogueWords) -> (kind: UInt8, payload: [UInt8]) {
        guard text.first == "{" else {
            let (lead, owner): (UInt64, UInt64) = (words["wall"] ?? 0, words["owner"] ?? 2)
            let header: [UInt8] = [3] + Self.bytes(UInt64(solo.trueWall) &+ lead &* 1000) + Self.bytes(index)
            return (
                0, header + (forwarded[text] ?? batch(text, owner: owner, incarnation: words["incarnation"] ?? index, first: 1))
            )
        }
        let sets: [[UInt64]] = DialogueWords.split(String(text.dropFirst().dropLast()), "+").map {
            DialogueWords.split($0, ",").map(DialogueWords.number)
        }
        var result: [UInt8] = []
        // A third set is the outgoing voters of a joint configuration.
        for set in [0, 2, 1].map({ sets.dropFirst($0).first ?? [] }) {
            result += [UInt8(set.count)] + set.flatMap { Self.bytes($0, 4) }
        }
        let members: [UInt64] = Set(sets.joined()).sorted()
        result += Self.bytes(max(members.last ?? 0, 3), 4)
        for address in members.map({ "logged\($0):1".utf8 }) { result += [UInt8(address.count)] + address }
        return (2, result)
    }

    /// A key stands for its INCR, and other commands have dots between their words. `version.5` sets the cluster version.
    func batch(_ text: String, owner: UInt64, incarnation: UInt64, first: UInt64) -> [UInt8] {
        let items: [[UInt8]] = DialogueWords.split(text, ",").map { key in
            let words: [[UInt8]] = DialogueWords.split(key.contains(".") ? key : "INCR.\(key)", ".").map(DialogueWords.bytes)
            if key.hasPrefix("version.") { return [0x50, 0, 2, 1, 8, 96] + Self.bytes(UInt64(words[1][0] - 48)) }
            var item: [UInt8] = [0, 1, UInt8(words.count)]
            for count in words.map(\.count) {
                item += count < 128 ? [UInt8(count)] : [UInt8(count & 127) | 128, UInt8(count >> 7)]
            }
            return words.reduce(item, +)
        }
        let header: [UInt8] = Self.bytes(owner, 4) + Self.bytes(incarnation) + Self.bytes(first)
        let body: [UInt8] = items.reduce([], +)
        let sizes: [UInt8] = Self.bytes(UInt64(items.count), 4) + Self.bytes(UInt64(body.count), 4)
        return header + sizes + body
    }

    /// `known` is the node's incarnation that the peer remembers, relative to the current one.
    func hello(from peer: UInt64, _ words: DialogueWords) -> [UInt8] {
        let (cluster, name): (ClusterID, [UInt8]) = (solo.options.clusterID, DialogueWords.bytes(words.labelled["name"] ?? "r"))
        let own: [UInt64] = NodeOptions.template.release.semantics
        let semantics: ArraySlice<UInt64> = (own + [0]).prefix(words["versions"].map(Int.init) ?? own.count)
        let known: UInt64 = words["known"].map { solo.node.incarnation.rawValue &+ $0 } ?? 0
        let ends: UInt64 = (words["from"] ?? peer) | (words["to"] ?? UInt64(solo.options.id.rawValue)) << 32
        var numbers: [UInt64] = [cluster.high, cluster.low, ends, words["incarnation"] ?? 100, known]
        numbers += ["term", "index", "voted", "last"].map { (label: String) -> UInt64 in words[label] ?? 0 }
        var result: [UInt8] = Array("CRCL".utf8) + Self.bytes(words["protocol"] ?? 4, 4)
        result += numbers.flatMap { Self.bytes($0) } + [UInt8(semantics.count)]
        result += semantics.flatMap { Self.bytes($0) } + [UInt8(name.count)]
        return result + name
    }

    /// The peer's wall clock is `clock` ms ahead, and its monotonic clock 7 ms. The node's last keepalive took `delay` ms.
    func keepalive(_ words: DialogueWords) -> [UInt8] {
        let links: [UInt64] = DialogueWords.split(words.labelled["links"] ?? "", ",").map(DialogueWords.number)
        var result: [UInt8] = Self.bytes(words["term"] ?? 0) + Self.bytes(words["index"] ?? 0) + [UInt8](repeating: 0, count: 25)
        result += [UInt8(links.count)] + links.flatMap { Self.bytes($0, 4) }
        guard let clock = words["clock"] else { return result }
        let (now, delay): (UInt64, UInt64) = (solo.instant.nanoseconds, words["delay"] ?? 0)
        result += Self.bytes(UInt64(solo.trueWall) &+ clock &* 1000) + Self.bytes(now + 7_000_000)
        return result + Self.bytes(now &- delay &* 1_000_000)
    }

    // MARK: from the node

    func words(of frame: PeerFrame) -> [String] {
        var (reader, words): (ByteReader, [String]) = (ByteReader(frame.payload), ["\(frame.type)"])
        func number(_ count: Int = 8) -> UInt64 {
            if count == 8 { return reader.integer(UInt64.self) ?? .max }
            return count == 4 ? UInt64(reader.integer(UInt32.self) ?? .max) : UInt64(reader.integer(UInt8.self) ?? .max)
        }
        func label(_ name: String, _ value: UInt64, per unit: Int64 = 1) {
            if case let shown = Int64(bitPattern: value) / unit, shown != 0 { words.append("\(name)=\(shown)") }
        }
        func read(_ fields: [String]) {
            for field in fields {
                switch field {
                case "t": if case let term = number(), term != solo.node.raft.term.rawValue { words.append("t\(shown(term))") }
                case "position": words.append("\(number())/\(shown(number()))")
                case "flag": words.append([0: "no", 1: "yes"][number(1)] ?? "?")
                case "transfer": label(field, number(1))
                case "number", "answer": words.append("\(number())")
                case "request":
                    requests.append(number())
                    words.append("\(Set(requests).count)")
                case "span": words.append("\(number() / 1_000_000)")
                case "expiry", "echo":
                    if case let at = number(), at > 0 { label(field, at &- solo.instant.nanoseconds, per: 1_000_000) }
                case "wall", "clock": label(field, number() &- UInt64(solo.trueWall), per: 1000)
                case "term", "voted": label(field, shown(number()))
                default: label(field, number())
                }
            }
        }
        switch frame.bytes[8] {
        case 1:
            label("protocol", number() >> 32 &- 4)
            reader.offset = 40
            read(["known", "term", "index", "voted", "last"])
        case 2, 7, 13: words.append(frame.payload.text)
        case 3:
            let layout: [String] = Self.layouts.dropFirst(Int(number(1)) - 1).first ?? ["?"]
            words = [layout[0]]
            read(["t"] + layout.dropFirst())
            for _ in 0..<(layout[0] == "append" ? number(4) : 0) {
                let (term, kind, count): (UInt64, UInt64, UInt64) = (number(), number(1), number(4))
                words.append("\(shown(term)):" + content(kind, reader.bytes(Int(count)) ?? .empty))
            }
        case 4:
            read(["t"])
            words.append(batches(frame.payload.dropFirst(8)))
            forwarded[words[words.count - 1]] = frame.payload.dropFirst(8).array
        case 6:
            read(["t", "index"])
            reader.offset += 25
            words.append("links=" + (0..<number(1)).map { _ in "\(number(4))" }.joined(separator: ","))
            read(["clock", "expiry", "echo"])
            if reader.remaining > 0 { words.append("health") }
        case 9: if ClusterID(high: number(), low: number()) == solo.options.clusterID { words.append("\(number(4))") }
        case 10: read(["t", "flag"])
        case 12: read(["flag", "position"])
        default: break
        }
        return words
    }

    private func content(_ kind: UInt64, _ payload: ByteView) -> String {
        if kind == 0 { return payload.count == 17 ? "time" : batches(payload.dropFirst(17)) }
        guard kind == 2, let members = Configuration(payload: payload.array) else { return kind == 1 ? payload.text : "?" }
        let sets: [[NodeID]] = [members.voters, members.learners].filter { !$0.isEmpty }
        return "{\(sets.map { $0.map(\.description).joined(separator: ",") }.joined(separator: "+"))}"
    }

    private func batches(_ bytes: ByteView) -> String {
        var (reader, texts): (ByteReader, [String]) = (ByteReader(bytes), [])
        let arguments: Arguments = Arguments()
        while let header = CommandBatch.batchHeader(&reader) {
            let keys: [String] = (0..<header.count).map { _ in
                guard let item = CommandBatch.item(&reader, end: bytes.count, arguments: arguments) else { return "?" }
                if item.kind != .internalCommand {
                    return item.kind == .command ? arguments[arguments.count > 1 ? 1 : 0].text : "\(item.kind)"
                }
                guard item.database == 0, item.connection == 0, let name = InternalCommand(rawValue: arguments[0][0]) else {
                    return "?"
                }
                if name != .clusterVersion && name != .shardCreated { return "\(name)" }
                return (1..<arguments.count).reduce(name == .shardCreated ? "shard" : "version") { $0 + ".\(arguments[$1][0])" }
            }
            texts.append(keys.joined(separator: ","))
        }
        return texts.joined(separator: "+")
    }
}
