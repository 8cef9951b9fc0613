import Base
import Database
import Node

/// Where keys belong, computed from the Redis Cluster specification and docs/internals/placement.md, and independently of `SlotMap`
/// and `PlacementRules`.
extension World {
    /// The tag of the longest rule that matches the key's hash tag, or the whole key if it has none or the rule is from cluster
    /// version 6. An exact name beats a prefix of the same length.
    static func pinnedTag(of key: [UInt8], _ rules: [PlacementRule]) -> [UInt8]? {
        var best: (rank: Int, tag: [UInt8]?) = (-1, nil)
        for rule in rules {
            let subject: ArraySlice<UInt8> = rule.matchesWholeKey ? key[...] : hashTag(of: key)
            let isPrefix: Bool = rule.pattern.last == UInt8(ascii: "*")
            let rank: Int = isPrefix ? 2 * (rule.pattern.count - 1) : 2 * rule.pattern.count + 1
            if rank > best.rank && (isPrefix ? subject.starts(with: rule.pattern.dropLast()) : subject == rule.pattern[...]) {
                best = (rank, rule.tag)
            }
        }
        return best.tag
    }

    /// The whole key if it has none.
    private static func hashTag(of key: [UInt8]) -> ArraySlice<UInt8> {
        guard let open = key.firstIndex(of: UInt8(ascii: "{")), let close = key[open...].firstIndex(of: UInt8(ascii: "}")),
            close > open + 1
        else { return key[...] }
        return key[(open + 1)..<close]
    }

    /// CRC-16/XMODEM of the tag that a rule gives the key, or else of its hash tag, or else of the whole key.
    static func slot(of key: [UInt8], _ rules: [PlacementRule] = []) -> Int {
        let hashed: ArraySlice<UInt8> = pinnedTag(of: key, rules)?[...] ?? hashTag(of: key)
        var sum: UInt16 = 0
        for byte in hashed {
            sum ^= UInt16(byte) << 8
            for _ in 0..<8 { sum = sum & 0x8000 == 0 ? sum << 1 : sum << 1 ^ 0x1021 }
        }
        return Int(sum) % 16_384
    }

    /// The owner under the run's drawn rules. It holds while no slot moves.
    func owner(of key: [UInt8]) -> ShardID { options.isSharded ? options.evenOwner(ofSlot: World.slot(of: key, rules)) : .first }

    func owner(of key: String) -> ShardID { owner(of: Array(key.utf8)) }

    /// The newest owner that any of the states knows. The first state's rules count, which in a cut are the newest.
    func owner(of key: [UInt8], in states: [StateMachine]) -> ShardID {
        let maps: [SlotMap] = states.compactMap { $0.shard?.record.slots }
        guard let first = maps.first else { return .first }
        return maps.dropFirst().reduce(first) { $0.merging($1) }.owner(ofSlot: World.slot(of: key, states[0].internals.rules.all))
    }

    /// Reads a key's shard, given the state of each.
    func reader(of key: String, in states: [StateMachine]) -> StateReader {
        StateReader(states[owner(of: Array(key.utf8), in: states).rawValue])
    }

    var finalStates: [StateMachine] { shards.map(finalState) }

    /// A key's value, given the state of each shard; nil if the model can't represent it.
    func value(of key: [UInt8], in states: [StateMachine]) -> KeyValue? {
        StateReader(states[owner(of: key, in: states).rawValue]).value(of: key)
    }

    /// A hash tag, with its braces, that belongs to the shard. Each number gives another one. A rule may override it.
    func tag(in shard: ShardID, number: Int = 0) -> String { "{\(options.bareTag(in: shard, number: number))}" }

    /// A shard's state, once the run has settled.
    func finalState(of shard: ShardID) -> StateMachine {
        guard let node = group(shard).lazy.compactMap(\.node).first else { unreachable("a settled shard has a running node") }
        return node.machine
    }

    /// The elements of a list in database 0, once the run has settled.
    func finalList(_ key: String) -> [String] {
        reader(of: key, in: finalStates).ask("LRANGE \(key) 0 -1", in: 0).texts ?? []
    }
}

extension Reply {
    /// The content of a bulk string.
    var text: String? { if case .bulk(let bytes) = self { String(decoding: bytes, as: UTF8.self) } else { nil } }
    var elements: [Reply]? { if case .array(let elements) = self { elements } else { nil } }
    /// The bulk strings in an array.
    var texts: [String]? { elements?.compactMap(\.text) }
}
