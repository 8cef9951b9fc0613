import Base
import RESP

/// Selects logged commands by name, by key, or by both. It sees whole arguments, before a listing shortens them.
package struct CommandSearch {
    private let table: CommandTable
    private let command: Command?
    private let key: [UInt8]?
    private let scratch: Arguments = Arguments()

    /// - Parameters:
    ///   - command: a container such as ACL matches all its subcommands.
    ///   - key: matches the key arguments of a command, which for a script are its KEYS.
    package init(command: Command?, key: [UInt8]?, table: CommandTable) {
        self.table = table
        self.command = command
        self.key = key
    }

    /// Whether the command in `range` matches, or the command that it wraps in KV.ONCE.
    func matches(_ arguments: Arguments, _ range: Range<Int>) -> Bool {
        var range: Range<Int> = range
        var hasName: Bool = command == nil
        while !range.isEmpty {
            scratch.take(arguments.views, from: range.lowerBound, count: range.count)
            guard case .command(let found) = table.resolve(scratch) else { return false }
            hasName = hasName || found === command || table.find(scratch[0]) === command
            if found.access != .once { return hasName && hasKey(found) }
            range = range.dropFirst(2)
        }
        return false
    }

    private func hasKey(_ found: Command) -> Bool {
        key?.withView { key in found.keys(in: scratch)?.contains { scratch[$0.index].equals(key) } ?? false } ?? true
    }
}
