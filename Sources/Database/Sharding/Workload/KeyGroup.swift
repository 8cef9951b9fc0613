import Base

/// Keys that one request has used together. It stands for all requests of its kind with the same prefixes.
package struct KeyGroup: Equatable, Sendable {
    /// In the order of what is at stake if the keys are in several shards. KV.SHARD WORKLOAD reports the raw values.
    package enum Kind: String, CaseIterable, Sendable {
        /// Each shard can read or write its own keys, as for MGET or a pipeline of SETs.
        case reads, writes
        /// Any other MULTI block in which each command needs one shard.
        case transaction
        /// A pop from several keys, or the move of an element.
        case elements
        /// A command that needs the values of its keys in one shard, and a script that declares its keys.
        case values, script
        /// KV.ONCE around a blocking command.
        case once
        /// A script without declared keys; and a MULTI block or KV.ONCE around one, with its other keys.
        case keyless
        case wrappedKeyless = "wrapped-keyless"
        /// A script's declared keys, and last a key that it has not declared.
        case undeclared
        /// SORT with a pattern, or KEYS or SCAN in a script.
        case pattern
        /// A script's call of another command that involves all shards.
        case keyspace

        package var rank: Int { Kind.allCases.firstIndex(of: self) ?? 0 }
    }

    private static let bytesMax: Int = 2048
    private static let scriptsMax: Int = 4
    private static let keysMax: Int = 64

    package var kind: Kind
    /// The name of the client's command, `multi`, or the name of the command that a script has called.
    package var command: String
    /// For each of the latest few scripts: the command that ran it, and the start of its hash, source or function name.
    package var scripts: [[UInt8]] = []
    /// Examples: for each prefix one key, or two with different hash tags.
    package var keys: [[UInt8]] = []
    /// The literal beginnings of its patterns.
    package var prefixes: [[UInt8]] = []
    /// The patterns that cover the keys of all requests that it stands for. A node of an earlier release reports none.
    package var stems: KeyStems = KeyStems()
    /// Whether a MULTI block also has a PUBLISH, which goes through shard 0.
    package var publishes: Bool = false
    /// An estimate of the clients' requests that it stands for; 0 for what a script does inside.
    package var calls: Int = 0

    package init(_ kind: Kind, command: String) {
        self.kind = kind
        self.command = command
    }

    package var isTransaction: Bool { command == "multi" }

    /// The patterns of its keys and prefixes, in order.
    package var patterns: [[UInt8]] {
        let all: [[UInt8]] =
            keys.map { $0.withView(KeyPrefix.pattern(of:)) } + prefixes.map { $0.withView(KeyPrefix.pattern(ofPrefix:)) }
        return Set(all).ordered { $0.lexicographicallyPrecedes($1) }
    }

    /// Whether the rules give all its keys one hash tag.
    package func isTogether(under rules: PlacementRules) -> Bool {
        let tags: [[UInt8]?] =
            keys.map { $0.withView { rules.tag(of: $0).array } } + prefixes.map { $0.withView { rules.tag(ofPrefix: $0)?.array } }
        return tags.allSatisfy { $0 != nil && $0 == tags[0] }
    }

    /// Equal for the groups that one can stand for.
    package func identity(under rules: PlacementRules) -> [UInt8] {
        let flags: [UInt8] = [isTogether(under: rules), isTransaction, publishes].map { $0 ? 1 : 0 }
        let names: [[UInt8]] = kind == .keyspace ? [Array(command.utf8)] : patterns
        return [UInt8(kind.rank)] + flags + Array(names.joined(separator: [0]))
    }

    /// Adds the calls and scripts of a group with the same identity.
    package mutating func absorb(_ other: KeyGroup) {
        calls += other.calls
        stems.absorb(other.stems)
        scripts = Array((scripts + other.scripts.filter { !scripts.contains($0) }).prefix(KeyGroup.scriptsMax))
    }

    /// Chooses the examples among a request's keys.
    ///
    /// - Parameter code: tells apart the places in an application that such requests come from; by default the script or command.
    mutating func setKeys(_ all: [ByteView], from code: [UInt8]? = nil, _ rules: PlacementRules) {
        let origin: UInt64 = (code ?? scripts.first ?? Array(command.utf8)).withView { hash($0, seed: 0) }
        // Reads get no rule, and may have many keys.
        for key in all.prefix(kind == .reads ? 0 : KeyGroup.keysMax) { stems.add(key, origin: origin) }
        /// By pattern: the tag of its only example; nil once it has two.
        var tags: [[UInt8]: [UInt8]?] = [:]
        var bytes: Int = 0
        for key in all where keys.count < KeyGroup.keysMax && bytes < KeyGroup.bytesMax {
            let (pattern, example): ([UInt8], [UInt8]) = (KeyPrefix.pattern(of: key), KeyGroup.shortened(key))
            let tag: [UInt8] = example.withView { rules.tag(of: $0).array }
            if let known = tags[pattern], known == nil || known == tag { continue }
            tags.updateValue(tags[pattern] == nil ? tag : nil, forKey: pattern)
            keys.append(example)
            bytes += example.count
        }
    }

    /// A name of limited length that the same rules match, and that keeps apart what the key's hash tag keeps apart.
    package static func shortened(_ key: ByteView) -> [UInt8] {
        let length: Int = PlacementRule.bytesMax + 1
        if key.count <= 2 * length { return key.array }
        let (head, tag): (ByteView, ByteView) = (key.slice(0, length), KeySlot.tag(of: key))
        if KeySlot.tag(of: head).count < length { return head.array }
        let kept: [UInt8] = tag.count <= length ? tag.array : Array(String(hash(tag, seed: 0), radix: 16).utf8)
        return head.array.prefix { $0 != UInt8(ascii: "{") } + [UInt8(ascii: "{")] + kept + [UInt8(ascii: "}")]
    }
}
