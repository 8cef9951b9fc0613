import Base
import Structures

/// Where a blocking command has its keys and its timeout, and what it waits for: the `blocking:` of its definition. A sharded
/// cluster needs it to wait for keys of several shards, and to send a blocked command after a slot that has moved.
package enum BlockingForm: Sendable {
    /// `key... timeout`
    case pop(ValueType)
    /// `timeout numkeys key... end [COUNT count]`
    case countedPop(ValueType, ends: (StaticString, StaticString))
    /// `source destination [LEFT|RIGHT LEFT|RIGHT] timeout`
    case move(namesEnds: Bool)
    /// `option... STREAMS key... id...`
    case streams(inGroup: Bool)

    /// The type of the values that the command waits for.
    package var type: ValueType {
        switch self {
        case .pop(let type), .countedPop(let type, _): type
        case .move: .list
        case .streams: .stream
        }
    }

    /// The index of the timeout, and whether it is in milliseconds instead of seconds. Nil for XREAD without BLOCK.
    package func timeout(in words: [[UInt8]]) -> (index: Int, isMilliseconds: Bool)? {
        func matches(_ index: Int, _ text: StaticString) -> Bool { words[index].withView { $0.equalsIgnoringCase(text) } }
        switch self {
        case .pop, .move: return (words.count - 1, false)
        case .countedPop: return (1, false)
        case .streams:
            var (index, found): (Int, Int?) = (1, nil)
            while index + 1 < words.count && !matches(index, "streams") {
                if matches(index, "block") { found = index + 1 }
                index += matches(index, "group") ? 3 : matches(index, "noack") ? 1 : 2
            }
            return found.map { ($0, true) }
        }
    }

    package func setTimeout(in words: inout [[UInt8]], milliseconds: Int64) {
        guard let (index, isMilliseconds) = timeout(in: words) else { return }
        let fraction: Substring = String(1000 + milliseconds % 1000).dropFirst()
        words[index] = Array((isMilliseconds ? "\(milliseconds)" : "\(milliseconds / 1000).\(fraction)").utf8)
    }
}
