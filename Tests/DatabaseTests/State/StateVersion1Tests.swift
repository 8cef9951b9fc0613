import Base
import Database
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

/// In format version 1, a list that began with an element larger than a chunk was written with missing tree nodes.
struct StateVersion1Tests {
    /// Rewrites an encoded state as version 1 wrote it: each list lacks the top `missing` nodes on the path to its first element.
    private static func version1(
        _ bytes: [UInt8], of machine: LogDriver, _ lists: [(key: String, missing: Int)], blockBytes: Int
    ) throws -> [UInt8] {
        var items: [UInt8] = []
        bytes.withView { view in
            var offset = StateFormat.prefixBytes
            while offset < view.count {
                let count = Int(view.integer(at: offset, as: UInt32.self))
                items += view.slice(offset + StateFormat.blockHeaderBytes, count).array
                offset += StateFormat.blockHeaderBytes + count + StateFormat.blockTrailerBytes
            }
        }
        // Version 1 also lacked the last keyspace, which holds the system keys.
        let counts = ByteBuffer()
        for keyspace in machine.machine.internals.keyspaces { counts.append(variable: UInt64(keyspace.count)) }
        let databases = counts.view.array
        let head = try #require(items.indices.first { items[$0...].starts(with: [17] + databases) })
        items.replaceSubrange(head...head + databases.count, with: [16] + databases.dropLast())
        for (key, missing) in lists {
            let name = [UInt8(key.utf8.count)] + Array(key.utf8)
            let found = try #require(items.indices.first { items[$0...].starts(with: name) })
            let height = Int(items[found + name.count])
            let nodes = found + name.count + 1
            items.removeSubrange(nodes..<(nodes + min(missing, height)))
        }
        let output = ByteBuffer()
        output.append(Array(bytes[..<8]))
        output.append(integer: UInt32(1))
        for (number, start) in stride(from: 0, to: items.count, by: blockBytes).enumerated() {
            let block = Array(items[start..<min(start + blockBytes, items.count)])
            output.append(integer: UInt32(block.count))
            output.append(block)
            output.append(integer: block.withView { StateFormat.hash($0, number: UInt64(number)) })
        }
        return output.view.array
    }

    /// A machine with lists of `shape` among keys of every other kind, in several databases.
    private static func machine(_ shape: Shape, seed: UInt64) -> (machine: LogDriver, lists: [(key: String, missing: Int)]) {
        var random = RandomGenerator(seed: seed)
        let machine = LogDriver(seed: seed)
        var lists: [(key: String, missing: Int)] = []
        for number in 0..<3 {
            let key = "list-\(seed)-\(number)"
            machine.database = [0, 3, 9][random.index(below: 3)]
            machine.call(["RPUSH", key, String(repeating: "L", count: 8200 + random.index(below: 9000))])
            machine.call(["RPUSH", key] + shape.elements(&random))
            if random.chance(1, in: 3) { machine.call(["LSET", key, "0", "\(random.index(below: 9000))"]) }
            // If the list's head was popped, its tree may have lost the nodes below the root.
            let missing = random.chance(1, in: 4) ? 1 : 9
            if machine.call("OBJECT ENCODING \(key)").contains("quicklist") { lists.append((key, missing)) }
            for other in 0..<random.index(below: 12) {
                machine.database = [0, 2, 3, 5, 9, 14][random.index(below: 6)]
                switch random.index(below: 6) {
                case 0: machine.call(["SET", "s\(other)", "text", "PX", "\(1 + random.index(below: 9000))"])
                case 1: machine.call(["RPUSH", "l\(other)"] + (0..<random.index(below: 300) + 1).map { "\($0)" })
                case 2: machine.call("SADD t\(other) a b c \(other)")
                case 3: machine.call("ZADD z\(other) 1 a 2 b 3.5 c")
                case 4: machine.call("HSET h\(other) a 1 b 2")
                default: machine.call("XADD x\(other) * field value")
                }
            }
        }
        return (machine, lists)
    }

    enum Shape: CaseIterable {
        case one, few, numbers, payloads, levels

        func elements(_ random: inout RandomGenerator) -> [String] {
            switch self {
            case .one: return ["y"]
            case .few: return (0..<1 + random.index(below: 5)).map { _ in "\(random.index(below: 300))" }
            case .numbers: return (0..<3000 + random.index(below: 9000)).map { "\($0 * 7)" }
            case .payloads:
                return (0..<20).map { _ in String(repeating: "p", count: random.index(below: 2) * 9000 + random.index(below: 70))
                }
            case .levels:
                // More chunks than a node has children.
                return (0..<70 + random.index(below: 80)).map { "\($0)" + String(repeating: "v", count: 5000) }
            }
        }
    }

    @Test("Lists with missing first nodes are repaired", .long, arguments: Shape.allCases)
    func missingListNodesAreRepaired(_ shape: Shape) throws {
        for seed in 1...(shape == .levels ? 6 : 30) as ClosedRange<UInt64> {
            let (machine, lists) = StateVersion1Tests.machine(shape, seed: seed)
            let bytes = try EncodedState.bytes(of: machine.machine)
            let blockBytes = [100, 5_000, 65_536][Int(seed) % 3]
            let old = try StateVersion1Tests.version1(bytes, of: machine, lists, blockBytes: blockBytes)
            let loaded = try EncodedState.load(old, piece: [.max, 977][Int(seed) % 2]).get()
            expectEqual(loaded.digest(), machine.machine.digest())
            for keyspace in loaded.internals.keyspaces { keyspace.checkInvariants() }
            // A version 1 file without missing nodes loads as usual.
            let whole = try StateVersion1Tests.version1(bytes, of: machine, [], blockBytes: blockBytes)
            try expectEqual(EncodedState.load(whole).get().digest(), machine.machine.digest())
        }
    }

    @Test func furtherCorruptionIsRejectedOrHarmless() throws {
        let (machine, lists) = StateVersion1Tests.machine(.payloads, seed: 3)
        let bytes = try EncodedState.bytes(of: machine.machine)
        let old = try StateVersion1Tests.version1(bytes, of: machine, lists, blockBytes: 1000)
        var random = RandomGenerator(seed: 4)
        for _ in 0..<300 {
            guard case .success(let loaded) = EncodedState.load(StateMutation.mutated(old, &random), piece: 4000) else {
                continue
            }
            expectEqual(loaded.digest(), machine.machine.digest())
        }
    }
}
