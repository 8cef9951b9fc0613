import Base
import RESP
import Structures

/// The arguments of a command that needs only some elements of its values (`CommandSharding.elements`).
package enum ElementForm: Sendable {
    /// It pops from the first of its keys that exists.
    case pop
    /// `source destination [LEFT|RIGHT LEFT|RIGHT] [timeout]`
    case listMove(namesEnds: Bool)
    /// `source destination member`
    case setMove
    /// `option... STREAMS key... id...`
    case streams(inGroup: Bool)
}

/// A command across shards that sends no value. Each shard's vote answers a question about each of its keys (`KeyNeed`). From the
/// answers the home derives commands on one key each, and the shards execute them after the commit.
struct ElementCommand {
    /// What the shards must execute.
    struct Resolution {
        /// `key` is a position in `owners`.
        var calls: [(key: Int, words: [[UInt8]])] = []
        /// If nil, the replies of the calls make the reply (`merge`). Otherwise those are discarded.
        var reply: [UInt8]?
        /// The position of the key that gets another element.
        var growingKey: Int?
    }

    private static let repeatedBytesMax: Int = 4 << 20

    /// The shard of each key.
    let owners: [ShardID]
    private let form: ElementForm
    private let words: [[UInt8]]
    /// The indexes of the keys, which are consecutive.
    private let keys: Range<Int>
    /// Whether the number of keys precedes them.
    private let countsKeys: Bool
    private var takesHead: Bool = false
    private var putsHead: Bool = true
    private var group: [UInt8]?
    /// Whether it is XREADGROUP with CLAIM, which releases before cluster version 7 gather.
    private(set) var claims: Bool = false

    /// Nil for other commands, and if the arguments are unusual. The command is then gathered, and so finds its own errors.
    init?(_ command: Command, _ arguments: Arguments, keys indexes: [Int], owners: [ShardID]) {
        guard case .elements(let form) = command.definition.sharding, let first = indexes.first,
            indexes.elementsEqual(first..<first + indexes.count)
        else { return nil }
        self.form = form
        self.owners = owners
        words = (0..<arguments.count).map { arguments[$0].array }
        keys = first..<first + indexes.count
        countsKeys = if case .count = command.definition.keys[0].find { true } else { false }
        switch form {
        case .pop: if keys.upperBound == words.count { return nil }
        case .listMove(let namesEnds): if !parseMove(namesEnds: namesEnds) { return nil }
        case .setMove: break
        case .streams(let inGroup): if !parseStreams() || inGroup != (group != nil) { return nil }
        }
    }

    // MARK: parsing

    private func matches(_ index: Int, _ text: StaticString) -> Bool { words[index].withView { $0.equalsIgnoringCase(text) } }

    private mutating func parseMove(namesEnds: Bool) -> Bool {
        if namesEnds {
            guard (3...4).allSatisfy({ matches($0, "left") || matches($0, "right") }) else { return false }
            takesHead = matches(3, "left")
            putsHead = matches(4, "left")
        }
        let timeout: Int = namesEnds ? 5 : 3
        return words.count == timeout || words[timeout].withView { parseDouble($0) }.map { $0 >= 0 && $0 < 1e12 } == true
    }

    /// An option with a bad value fails in every shard alike, so only the positions matter.
    private mutating func parseStreams() -> Bool {
        // Each stream's call repeats the options.
        let optionBytes: Int = words[..<keys.lowerBound].reduce(0) { $0 + $1.count + 32 }
        if optionBytes * keys.count > ElementCommand.repeatedBytesMax { return false }
        var index: Int = 1
        while index < keys.lowerBound - 1 {
            if matches(index, "group") {
                group = words[index + 1]
                index += 3
            } else if matches(index, "count") || matches(index, "block") {
                index += 2
            } else if matches(index, "claim") {
                claims = true
                index += 2
            } else if matches(index, "noack") {
                index += 1
            } else {
                return false
            }
        }
        return index == keys.lowerBound - 1 && words.count == keys.upperBound + keys.count
    }

    // MARK: deciding

    func key(_ position: Int) -> [UInt8] { words[keys.lowerBound + position] }

    func need(of position: Int, in database: Int) -> KeyNeed {
        switch form {
        case .pop: KeyNeed(kind: .existence, database: database)
        case .listMove: KeyNeed(kind: position == 1 ? .list : takesHead ? .head : .tail, database: database)
        case .setMove: KeyNeed(kind: .member, database: database, argument: words[3])
        case .streams: KeyNeed(kind: group == nil ? .stream : .group, database: database, argument: group ?? [])
        }
    }

    /// - Parameter findings: one for each key.
    func resolve(_ findings: [KeyNeed.Finding]) -> Resolution {
        switch form {
        case .pop:
            // Without any key, the first shard still checks the syntax.
            let position: Int = findings.firstIndex { $0.state != .absent } ?? 0
            var call: [[UInt8]] = words
            call.replaceSubrange(keys, with: [key(position)])
            if countsKeys { call[keys.lowerBound - 1] = Array("1".utf8) }
            return Resolution(calls: [(position, call)])
        case .listMove:
            if findings[0].state == .absent { return Resolution(reply: ElementCommand.reply { $0.null() }) }
            if let wrong = findings.firstIndex(where: { $0.state == .wrongType }) {
                return Resolution(calls: [call("llen", wrong)])
            }
            let element: [UInt8] = findings[0].element
            return Resolution(
                calls: [call(takesHead ? "lpop" : "rpop", 0), call(putsHead ? "lpush" : "rpush", 1, [element])],
                reply: ElementCommand.reply { writer in element.withView { writer.bulk($0) } }, growingKey: 1)
        case .setMove:
            let isAbsent: Bool = findings[0].state == .absent
            if !isAbsent, let wrong = findings.firstIndex(where: { $0.state == .wrongType }) {
                return Resolution(calls: [call("scard", wrong)])
            }
            if findings[0].state != .found { return Resolution(reply: ElementCommand.reply { $0.integer(0) }) }
            let adds: Bool = findings[1].state != .found
            return Resolution(
                calls: [call("srem", 0, [words[3]])] + (adds ? [call("sadd", 1, [words[3]])] : []),
                reply: ElementCommand.reply { $0.integer(1) }, growingKey: adds ? 1 : nil)
        case .streams:
            // After an error no stream may be read, so only the first that fails gets a call.
            let failing: Int? = findings.indices.first { !isReadable($0, findings[$0].state) }
            return Resolution(calls: (failing.map { [$0] } ?? Array(findings.indices)).map(read))
        }
    }

    private func call(_ name: String, _ position: Int, _ rest: [[UInt8]] = []) -> (key: Int, words: [[UInt8]]) {
        (position, [Array(name.utf8), key(position)] + rest)
    }

    private func read(_ position: Int) -> (key: Int, words: [[UInt8]]) {
        (position, Array(words[..<keys.lowerBound]) + [key(position), words[keys.upperBound + position]])
    }

    private func isReadable(_ position: Int, _ state: KeyNeed.Finding.State) -> Bool {
        if state != .found && (state != .absent || group != nil) { return false }
        let id: Int = keys.upperBound + position
        if matches(id, ">") { return group != nil }
        if matches(id, "$") || matches(id, "+") { return group == nil }
        return words[id].withView { StreamID.parse($0) != nil }
    }

    private static func reply(_ body: (ReplyWriter) -> Void) -> [UInt8] {
        ByteBuffer.bytes { body(ReplyWriter(versionNeutralIn: $0)) }
    }

    // MARK: replying

    /// Writes the command's reply, given the version-neutral reply of each call.
    func merge(_ replies: [[UInt8]], to writer: ReplyWriter) {
        let header: [UInt8] = Array(">1\r\n".utf8)
        let streams: [[UInt8]] = replies.count > 1 ? replies.filter { $0.starts(with: header) } : []
        // Entries that a group has delivered must reach the client, even if another shard lacked the memory for its own.
        if (streams.isEmpty || group == nil) && ReplyMerge.writeFirstError(of: replies, to: writer) { return }
        if streams.isEmpty { return (replies.first ?? []).withView { writer.preformatted($0) } }
        let begun: ReplyWriter.DeferredLength = writer.beginKeyed()
        for stream in streams { stream.withView { writer.preformatted($0.dropFirst(header.count)) } }
        writer.end(begun, count: streams.count)
    }
}
