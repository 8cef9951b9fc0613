import Base
import Database
import RESP
import Structures

/// A well-formed command that blocks while none of its keys has data.
struct BlockingCommand {
    private var words: [[UInt8]]
    private let form: BlockingForm
    /// The indexes of the keys that it waits for.
    private var range: Range<Int> = 1..<2
    /// Nil unless it is XREADGROUP.
    private(set) var group: GroupRead?
    /// 0 for no timeout.
    private(set) var milliseconds: Int64 = 0

    /// Nil if the command never blocks, or is malformed.
    init?(_ command: Command, _ words: [[UInt8]]) {
        guard let form = command.definition.blocking else { return nil }
        self.words = words
        self.form = form
        guard parse(), parseTimeout() else { return nil }
    }

    var type: ValueType { form.type }
    var keys: ArraySlice<[UInt8]> { words[range] }
    var byteCount: Int { words.reduce(0) { $0 + $1.count } }
    /// Whether data that it gets is gone for other clients.
    var consumes: Bool { type != .stream || group != nil }

    // MARK: parsing

    private mutating func parse() -> Bool {
        switch form {
        case .pop:
            range = 1..<words.count - 1
            return true
        case .move(let namesEnds): return !namesEnds || (3...4).allSatisfy { matches($0, "left") || matches($0, "right") }
        case .countedPop(_, let ends): return parseCounted(ends: ends.0, ends.1)
        case .streams(let inGroup): return parseStreams(inGroup: inGroup)
        }
    }

    private mutating func parseCounted(ends first: StaticString, _ second: StaticString) -> Bool {
        guard let count = integer(2), count > 0, count < words.count - 3 else { return false }
        range = 3..<3 + Int(count)
        let end: Int = range.upperBound
        return (matches(end, first) || matches(end, second))
            && (words.count == end + 1 || words.count == end + 3 && matches(end + 1, "count") && integer(end + 2) ?? 0 > 0)
    }

    private mutating func parseStreams(inGroup: Bool) -> Bool {
        var (index, name, idleMin): (Int, [UInt8]?, Int64?) = (1, nil, nil)
        while index + 2 < words.count && !matches(index, "streams") {
            if inGroup && matches(index, "group") {
                (name, index) = (words[index + 1], index + 3)
            } else if inGroup && matches(index, "claim"), let number = integer(index + 1), number >= 0 {
                (idleMin, index) = (number, index + 2)
            } else if inGroup && matches(index, "noack") {
                index += 1
            } else if let number = integer(index + 1), matches(index, "count") || matches(index, "block") && number >= 0 {
                index += 2
            } else {
                return false
            }
        }
        group = name.map { GroupRead(name: $0, idleMin: idleMin) }
        let rest: Int = words.count - index - 1
        guard rest >= 2, rest % 2 == 0, matches(index, "streams"), inGroup == (group != nil) else { return false }
        range = index + 1..<index + 1 + rest / 2
        // With any other ID, XREADGROUP replies at once.
        return (range.upperBound..<words.count).allSatisfy {
            inGroup ? matches($0, ">") || id($0) == .last : matches($0, "$") || matches($0, "+") || id($0) != nil
        }
    }

    private mutating func parseTimeout() -> Bool {
        guard let (index, isMilliseconds) = form.timeout(in: words) else { return false }
        let seconds: Double? = words[index].withView { parseDouble($0) }
        guard let given = isMilliseconds ? integer(index).map({ Double($0) }) : seconds.map({ ($0 * 1000).rounded(.up) }),
            given >= 0, given < Double(Int64.max)
        else { return false }
        milliseconds = Int64(given)
        return true
    }

    private func matches(_ index: Int, _ text: StaticString) -> Bool { words[index].withView { $0.equalsIgnoringCase(text) } }
    private func integer(_ index: Int) -> Int64? { words[index].withView { parseInteger($0) } }
    private func id(_ index: Int) -> StreamID? { words[index].withView { StreamID.parse($0)?.id } }

    // MARK: probes and attempts

    /// Whether the key at this position among `keys` has the ID `$`, which only a probe can resolve.
    func isUnresolved(_ position: Int) -> Bool { type == .stream && matches(range.upperBound + position, "$") }

    /// Takes the probe of a key, and returns for how many clients the key has a reply.
    ///
    /// - Parameter isBlocked: as in one shard, a key of another type is then no error, except for XREADGROUP.
    mutating func take(_ probe: KeyProbe, at position: Int, isBlocked: Bool) -> Int {
        if group != nil { return probe.holds(type) ? probe.count : 1 }
        if probe.exists && !probe.holds(type) && !isBlocked { return 1 }
        if type != .stream { return probe.holds(type) ? probe.count : 0 }
        let index: Int = range.upperBound + position
        if isUnresolved(position) { words[index] = probe.lastID.withText { $0.array } }
        return probe.newestID > id(index) ?? .zero ? 1 : 0
    }

    /// Whether its reply covers all keys that have data, and not only the first.
    var readsAllKeys: Bool { type == .stream }

    /// The command for the keys at these positions, with the shortest timeout.
    func attempt(at positions: [Int]) -> [[UInt8]] {
        var attempt: [[UInt8]] = words
        if case .countedPop = form { attempt[2] = Array("\(positions.count)".utf8) }
        if type == .stream { attempt.replaceSubrange(range.upperBound..., with: positions.map { words[range.upperBound + $0] }) }
        attempt.replaceSubrange(range, with: positions.map { words[range.lowerBound + $0] })
        form.setTimeout(in: &attempt, milliseconds: 1)
        return attempt
    }
}
