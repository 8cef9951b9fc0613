import Base
import Database
import Glibc

/// Chooses the patterns for the keys of a group: as narrow as the nodes' observations allow, and without a host's name.
struct RulePatterns {
    /// Applications name keys after the machine that they run on, and such a rule would miss the next machine.
    let hosts: [String]
    /// False for patterns that end at the first separator.
    var areNarrow: Bool = true

    /// The word after one of these, or after its plural, is probably a host's name.
    private static let roles: [String] = [
        "host", "hostname", "machine", "server", "node", "pod", "instance", "process", "worker", "consumer", "heartbeat",
    ]

    /// This machine's name, in full and without its domain.
    static var localHosts: [String] {
        var buffer: [CChar] = Array(repeating: 0, count: 256)
        if gethostname(&buffer, buffer.count - 1) != 0 { return [] }
        let name: String = String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
        return [name, String(name.prefix { $0 != "." })]
    }

    /// The patterns of the keys that the group's examples don't show.
    func stems(of group: KeyGroup) -> [[UInt8]] {
        group.stems.patterns.map { stem in
            let examples: [[UInt8]] = group.keys.map(RulePatterns.subject).filter { RulePlanner.matches(stem, $0) }
            return general(areNarrow ? stem : stem.withView(KeyPrefix.pattern(of:)), for: examples.first ?? stem)
        }
    }

    func pattern(for key: [UInt8], in group: KeyGroup) -> [UInt8] {
        let name: [UInt8] = RulePatterns.subject(of: key)
        return stems(of: group).first { RulePlanner.matches($0, name) }
            ?? general(name.withView(KeyPrefix.pattern(of:)), for: name)
    }

    func pattern(forPrefix prefix: [UInt8], in group: KeyGroup) -> [UInt8] {
        if RulePatterns.subject(of: prefix) != prefix { return pattern(for: prefix, in: group) }
        let isNarrow: Bool = areNarrow && !group.stems.patterns.isEmpty
        let open: [UInt8] = prefix + KeyPrefix.any
        return general(open.withView { isNarrow ? KeyPrefix.narrowPattern(of: $0) : KeyPrefix.pattern(of: $0) }, for: prefix)
    }

    /// What a rule is compared with.
    static func subject(of key: [UInt8]) -> [UInt8] { key.withView { KeySlot.tag(of: $0).array } }

    /// Ends the pattern before a host's name, or after the prefix of a library, whose other queues may appear later.
    private func general(_ pattern: [UInt8], for key: [UInt8]) -> [UInt8] {
        let markers: [[UInt8]] = KnownLibrary.all.filter { $0.need == .scripts }.flatMap(\.markers).map { Array($0.utf8) }
        for start in pattern.indices where start == 0 || !RulePatterns.isInWord(pattern[start - 1]) {
            if hosts.contains(where: { pattern[start...].starts(with: $0.utf8) && isHost($0, at: start, in: key) }) {
                return pattern[..<start] + KeyPrefix.any
            }
            if start > 0, let marker = markers.first(where: { pattern[start...].starts(with: $0) }) {
                return pattern[..<start] + marker + KeyPrefix.any
            }
            let rest: ArraySlice<UInt8> = pattern[start...].drop(while: RulePatterns.isInWord).dropFirst()
            if !rest.isEmpty && RulePatterns.isRole(pattern[start..<rest.startIndex - 1])
                && !markers.contains(where: { rest.starts(with: $0) })
            {
                return pattern[..<rest.startIndex] + KeyPrefix.any
            }
        }
        return pattern
    }

    /// A host may be named like its application, so a key's first word counts only before a domain or a process id.
    private func isHost(_ host: String, at start: Int, in key: [UInt8]) -> Bool {
        let rest: [UInt8] = Array(key.dropFirst(start + host.utf8.count))
        if host.isEmpty || rest.first.map(RulePatterns.isInWord) == true { return false }
        let digits: Int = rest.dropFirst().prefix { (0x30...0x39).contains($0) }.count
        return start > 0 || host.contains(".") || digits > 1 && rest.count > 1 + digits
    }

    private static func isRole(_ bytes: ArraySlice<UInt8>) -> Bool {
        let word: String = String(decoding: bytes, as: UTF8.self).lowercased()
        return roles.contains { word == $0 || word == $0 + "s" || word == $0 + "es" }
    }

    private static func isInWord(_ byte: UInt8) -> Bool { (0x30...0x39).contains(byte) || (0x61...0x7A).contains(byte | 0x20) }
}
