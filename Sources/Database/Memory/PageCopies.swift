import Base
import RESP
import Structures

/// Estimates the memory that a write takes when its collection shares its pages with a copy. The estimates depend only on content.
enum PageCopies {
    /// For each element that a write changes: the page that holds it.
    static let pageBytes: Int = 2 << 10
    /// For each element of the collection, if a write may change all pages.
    static let elementBytes: Int = 256
    private static let listPageBytes: Int = 8 << 10

    /// The count of SPOP, ZPOPMIN and the like, whose members are scattered over the pages. 0 for other commands.
    static func scatteredPops(of command: Command, _ arguments: Arguments) -> Int {
        guard command.definition.group == .set || command.definition.group == .sortedSet,
            command.keyFlags == [.readWrite, .access, .delete], arguments.count > 2,
            !command.flags.contains(.blocking) || arguments[arguments.count - 2].equalsIgnoringCase("count"),
            let count = parseInteger(arguments[arguments.count - 1])
        else { return 0 }
        return max(0, Int(count))
    }

    /// Each hash of an item may copy a leaf and its parent. The last argument may be a chunk of BF.LOADCHUNK.
    static func bytes(ofWriteTo filter: FilterValue, _ arguments: Arguments.Views) -> Int {
        let pages: Int = 2 * max(1, arguments.count - 2) * (filter.header.layers.last?.hashCount ?? 1)
        return min(filter.memoryBytes, pages * pageBytes + arguments.byteCount(at: arguments.count - 1))
    }

    /// The bytes that have been copied from a collection after one more write, given those `before` it.
    static func bytes(after command: Command, _ arguments: Arguments, elements: Int, before: Int) -> Int {
        var added: Int = max(1, arguments.count - 2, min(elements, scatteredPops(of: command, arguments))) * pageBytes
        var all: Int = elements * elementBytes
        let removesOnly: Bool = command.keyFlags == [.readWrite, .delete]
        switch command.definition.group {
        case .generic: return before
        // ZREMRANGEBYSCORE and the like.
        case .sortedSet where removesOnly && !command.flags.contains(.fast): added = all
        // LREM.
        case .list where removesOnly && command.definition.traits.contains(.undoesPop):
            let count: Int = min(elements, Int(clamping: (parseInteger(arguments[2]) ?? 0).magnitude))
            added = count == 0 ? all : count * listPageBytes
        // Pushes, pops and LTRIM change only the ends.
        case .list where command.flags.contains(.fast) || command.keyFlags.contains(.delete):
            added = listPageBytes
            all = min(elements, 4) * listPageBytes
        // LSET and LINSERT.
        case .list: return before + listPageBytes
        default: break
        }
        return max(before, min(before + added, all))
    }
}
