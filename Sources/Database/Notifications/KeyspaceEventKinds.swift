import Base

/// Which keyspace events are published, and on which channels: the value of `notify-keyspace-events`. Raw values are part of the
/// state file format.
@usableFromInline package struct KeyspaceEventKinds: OptionSet, Sendable {
    @usableFromInline package let rawValue: UInt32

    @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }

    /// Events are published on the channel of the key: `__keyspace@0__:key`.
    static let byKey = KeyspaceEventKinds(rawValue: 1 << 0)
    /// Events are published on the channel of the event: `__keyevent@0__:set`.
    static let byEvent = KeyspaceEventKinds(rawValue: 1 << 1)

    /// Events for keys of any type: `del`, `expire`, `rename_from`.
    @inlinable package static var generic: KeyspaceEventKinds { KeyspaceEventKinds(rawValue: 1 << 2) }
    @inlinable package static var string: KeyspaceEventKinds { KeyspaceEventKinds(rawValue: 1 << 3) }
    @inlinable package static var list: KeyspaceEventKinds { KeyspaceEventKinds(rawValue: 1 << 4) }
    @inlinable package static var set: KeyspaceEventKinds { KeyspaceEventKinds(rawValue: 1 << 5) }
    @inlinable package static var hash: KeyspaceEventKinds { KeyspaceEventKinds(rawValue: 1 << 6) }
    @inlinable package static var sortedSet: KeyspaceEventKinds { KeyspaceEventKinds(rawValue: 1 << 7) }
    static let expired = KeyspaceEventKinds(rawValue: 1 << 8)
    static let evicted = KeyspaceEventKinds(rawValue: 1 << 9)
    @inlinable package static var stream: KeyspaceEventKinds { KeyspaceEventKinds(rawValue: 1 << 10) }
    /// Reads of keys that don't exist.
    @inlinable package static var missed: KeyspaceEventKinds { KeyspaceEventKinds(rawValue: 1 << 11) }
    /// The events of the JSON and BF commands, which are modules in Redis.
    @inlinable package static var module: KeyspaceEventKinds { KeyspaceEventKinds(rawValue: 1 << 12) }
    /// Newly created keys.
    @inlinable package static var new: KeyspaceEventKinds { KeyspaceEventKinds(rawValue: 1 << 13) }

    /// The channels of `SubkeyEvent`, in the order of the letters S, T, I and V.
    static let subkeysByKey: KeyspaceEventKinds = KeyspaceEventKinds(rawValue: 1 << 14)
    static let subkeysByEvent: KeyspaceEventKinds = KeyspaceEventKinds(rawValue: 1 << 15)
    static let subkeysByItem: KeyspaceEventKinds = KeyspaceEventKinds(rawValue: 1 << 16)
    static let subkeysByEventAndKey: KeyspaceEventKinds = KeyspaceEventKinds(rawValue: 1 << 17)
    static let subkeys: KeyspaceEventKinds = [.subkeysByKey, .subkeysByEvent, .subkeysByItem, .subkeysByEventAndKey]

    /// The event classes that the letter `A` stands for.
    static let all: KeyspaceEventKinds = [
        .generic, .string, .list, .set, .hash, .sortedSet, .expired, .evicted, .stream, .module,
    ]

    /// The letters in the order in which Redis shows them.
    private static let letters: [(letter: UInt8, kind: KeyspaceEventKinds)] = [
        (UInt8(ascii: "g"), .generic), (UInt8(ascii: "$"), .string), (UInt8(ascii: "l"), .list), (UInt8(ascii: "s"), .set),
        (UInt8(ascii: "h"), .hash), (UInt8(ascii: "z"), .sortedSet), (UInt8(ascii: "x"), .expired),
        (UInt8(ascii: "e"), .evicted), (UInt8(ascii: "t"), .stream), (UInt8(ascii: "d"), .module), (UInt8(ascii: "n"), .new),
        (UInt8(ascii: "K"), .byKey), (UInt8(ascii: "E"), .byEvent), (UInt8(ascii: "m"), .missed),
        (UInt8(ascii: "S"), .subkeysByKey), (UInt8(ascii: "T"), .subkeysByEvent), (UInt8(ascii: "I"), .subkeysByItem),
        (UInt8(ascii: "V"), .subkeysByEventAndKey),
    ]

    /// All valid flags.
    static let known = letters.reduce(into: KeyspaceEventKinds()) { $0.insert($1.kind) }

    /// The error for an invalid letter.
    package static func rejectionReason(in version: ClusterVersion) -> String {
        "Invalid event class character. Use 'Ag$lshzxeKEtmdn\(version >= .subkeyEvents ? "STIV" : "")'."
    }

    /// The first cluster version that has all these flags.
    package var version: ClusterVersion { isDisjoint(with: .subkeys) ? .first : .subkeyEvents }

    /// Parses letters in any order; nil if one is invalid.
    package init?(_ text: ByteView) {
        var kinds: KeyspaceEventKinds = []
        for index in 0..<text.count {
            if text[index] == UInt8(ascii: "A") {
                kinds.formUnion(.all)
            } else if let known = KeyspaceEventKinds.letters.first(where: { $0.letter == text[index] }) {
                kinds.insert(known.kind)
            } else {
                return nil
            }
        }
        self = kinds
    }

    /// The letters as Redis shows them, abbreviated with `A` if possible.
    package var text: String {
        let hasAll = isSuperset(of: .all)
        var letters: [UInt8] = hasAll ? [UInt8(ascii: "A")] : []
        for (letter, kind) in KeyspaceEventKinds.letters where contains(kind) {
            // Redis omits `n` after `A`.
            if !hasAll || KeyspaceEventKinds.all.isDisjoint(with: kind) && kind != .new { letters.append(letter) }
        }
        return String(decoding: letters, as: UTF8.self)
    }
}
