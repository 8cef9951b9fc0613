import Base

/// Guesses from its first four bytes whether a name belongs to a command that runs a script. It is for prefetching, where a wrong
/// guess only costs time, and where a lookup in the table for every log item would cost more.
struct ScriptCallFilter {
    private static let lowerCaseBits: UInt32 = 0x2020_2020

    /// The prefixes of EVAL and FCALL, which their variants share. 0 if there is no such command; it matches no name.
    private let first: UInt32
    private let second: UInt32

    init(_ commands: [Command]) {
        var prefixes: [UInt32] = []
        for command in commands where command.runsScript && !command.isContainer {
            let prefix: UInt32? = Array(command.name.utf8).withView { ScriptCallFilter.prefix(of: $0) }
            if let prefix, !prefixes.contains(prefix) { prefixes.append(prefix) }
        }
        first = prefixes.first ?? 0
        second = prefixes.last ?? 0
    }

    @inline(__always)
    func matches(_ name: ByteView) -> Bool {
        guard let prefix = ScriptCallFilter.prefix(of: name) else { return false }
        return prefix == first || prefix == second
    }

    @inline(__always)
    private static func prefix(of name: ByteView) -> UInt32? {
        name.count < 4 ? nil : name.integer(at: 0, as: UInt32.self) | lowerCaseBits
    }
}
