import Base
import RESP

/// What access control has to know of a command beyond its categories and key specifications.
package enum CommandAccess: UInt8, Sendable {
    /// Its key specifications say it all.
    case plain
    /// It names a channel first, channels alone, or patterns of channels alone.
    case channel, channels, patterns
    /// Its keys stand behind options. A specification would take an option's value for the option, or miss its second appearance.
    case sort, radius, radiusByMember, streams, migrate
    /// KV.ONCE: the command within needs its own rights.
    case once
    /// KV.SET-PARAMETER: it is CONFIG SET as the log has it, and goes by that command's right.
    case setParameter
    /// ACL SETUSER and ACL DRYRUN.
    case setUser, dryRun
}

extension Command {
    /// The keys that rights are needed for, found as the command's body finds them. Words that make no sense name none: the body refuses them.
    func guardedKeys(in words: Arguments) -> [(index: Int, flags: KeyFlags)] {
        switch access {
        case .sort:
            return [(1, .access)]
                + Command.values(of: ["store"], in: words, from: 2, others: ["limit": 2, "get": 1, "by": 1]).map { ($0, .update) }
        case .radius, .radiusByMember:
            let targets = Command.values(of: ["store", "storedist"], in: words, from: access == .radius ? 6 : 5, others: [:])
            return [(1, .access)] + targets.map { ($0, .update) }
        case .streams:
            guard let first = Command.values(of: ["streams"], in: words, from: 1, others: ["group": 2]).first else { return [] }
            return (first..<first + (words.count - first) / 2).map { ($0, .access) }
        case .migrate:
            let first = Command.values(of: ["keys"], in: words, from: 6, others: ["auth": 1, "auth2": 2]).first
            return (first.map { $0..<words.count } ?? 3..<4).map { ($0, [.access, .delete]) }
        default:
            var keys: [(index: Int, flags: KeyFlags)] = []
            for specification in definition.keys where !specification.flags.contains(.notKey) {
                _ = specification.appendKeys(of: words, to: &keys)
            }
            if let variable = definition.variableKeyFlags?(words) {
                for place in keys.indices where keys[place].flags.contains(.variableFlags) { keys[place].flags = variable }
            }
            return keys
        }
    }

    /// The indexes of the channels, or patterns of channels, that rights are needed for.
    func guardedChannels(in words: Arguments) -> Range<Int> {
        switch access {
        case .channel: 1..<2
        case .channels, .patterns: 1..<words.count
        default: 0..<0
        }
    }

    /// The indexes behind each appearance of some options. `others` says how many values other options have.
    private static func values(
        of options: [StaticString], in words: Arguments, from first: Int, others: KeyValuePairs<StaticString, Int>
    ) -> [Int] {
        var found: [Int] = []
        var index = first
        while index + 1 < words.count {
            let word = words[index]
            if options.contains(where: { word.equalsIgnoringCase($0) }) {
                found.append(index + 1)
                index += 2
            } else {
                index += 1 + (others.first { word.equalsIgnoringCase($0.key) }?.value ?? 0)
            }
        }
        return found
    }
}
