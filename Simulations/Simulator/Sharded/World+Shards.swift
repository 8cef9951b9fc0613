import Base
import Database
import Node

/// Where keys belong, computed from the Redis Cluster specification and independently of `SlotMap`.
extension World {
    /// CRC-16/XMODEM of the key's hash tag, or of the whole key.
    static func slot(of key: [UInt8]) -> Int {
        var hashed: ArraySlice<UInt8> = key[...]
        if let open = key.firstIndex(of: UInt8(ascii: "{")), let close = key[open...].firstIndex(of: UInt8(ascii: "}")),
            close > open + 1
        {
            hashed = key[(open + 1)..<close]
        }
        var sum: UInt16 = 0
        for byte in hashed {
            sum ^= UInt16(byte) << 8
            for _ in 0..<8 { sum = sum & 0x8000 == 0 ? sum << 1 : sum << 1 ^ 0x1021 }
        }
        return Int(sum) % 16_384
    }

    /// The owner if the slots are divided evenly among all shards of the run. It holds while no slot moves.
    func owner(of key: [UInt8]) -> ShardID {
        options.isSharded ? ShardID(World.slot(of: key) * options.shardCount / 16_384) : .first
    }

    func owner(of key: String) -> ShardID { owner(of: Array(key.utf8)) }

    /// The newest owner that any of the states knows.
    func owner(of key: [UInt8], in states: [StateMachine]) -> ShardID {
        let maps: [SlotMap] = states.compactMap { $0.shard?.record.slots }
        return maps.first.map { maps.dropFirst().reduce($0) { $0.merging($1) }.owner(ofSlot: World.slot(of: key)) } ?? .first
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

    /// A hash tag, with its braces, that belongs to the shard. Each number gives another one.
    func tag(in shard: ShardID, number: Int = 0) -> String {
        var (tag, found): (Int, Int) = (-1, 0)
        while found <= number {
            tag += 1
            if owner(of: "\(tag)") == shard { found += 1 }
        }
        return "{\(tag)}"
    }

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
