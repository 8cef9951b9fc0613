import Base

@testable import Database

extension [UInt8] {
    mutating func corrupt(_ random: inout RandomGenerator) {
        if isEmpty { return append(1) }
        let place = random.index(below: count)
        switch random.index(below: 5) {
        case 0: removeSubrange(place...)
        case 1: insert(0, at: place)
        case 2: self[place] ^= 1 << UInt8(random.index(below: 8))
        default: self[place] = [0, 1, 2, 3, 0xFF][random.index(below: 5)]
        }
    }
}

extension ShardDriver {
    /// Corrupts the name or value of a random system key, or adds a corrupt copy. Returns false if there is none of that kind.
    func corruptSystemKey(_ kind: SystemKeyKind, _ random: inout RandomGenerator) -> Bool {
        var keys: [(key: [UInt8], value: [UInt8])] = []
        execution.forEachSystemKey(kind) { key, value, _ in keys.append((key.array, value.array)) }
        if keys.isEmpty { return false }
        var (key, value) = keys[random.index(below: keys.count)]
        if random.chance(2, in: 3) { key.withView { _ = execution.removeSystemKey(kind, $0) } }
        if random.chance(value.isEmpty ? 3 : 1, in: 4) { key.corrupt(&random) } else { value.corrupt(&random) }
        key.withView { key in value.withView { execution.setSystemKey(kind, key, $0) } }
        return true
    }
}

/// Corruption that checksums don't detect.
enum StateMutation {
    /// Mutates the content of some blocks of an encoded state, and recomputes the block hashes.
    static func mutated(_ bytes: [UInt8], _ random: inout RandomGenerator) -> [UInt8] {
        let output = ByteBuffer()
        bytes.withView { view in
            output.append(view.slice(0, 12))
            var (offset, number) = (12, UInt64(0))
            while offset < view.count {
                let count = Int(view.integer(at: offset, as: UInt32.self))
                var block = view.slice(offset + 4, count).array
                offset += count + 12
                for _ in 0...random.index(below: 3) { change(&block, &random) }
                output.append(integer: UInt32(block.count))
                output.append(block)
                let check = block.withView { StateFormat.hash($0, number: number) }
                output.append(integer: check)
                number += 1
            }
        }
        return output.view.array
    }

    private static func change(_ block: inout [UInt8], _ random: inout RandomGenerator) {
        if block.count < 2 { return }
        let place = random.index(below: block.count)
        switch random.index(below: 6) {
        case 0: block[place] ^= 1 << UInt8(random.index(below: 8))
        case 1: block[place] = UInt8(random.index(below: 256))
        case 2: block[place] = [0, 1, 2, 0x7F, 0x80, 0xFF][random.index(below: 6)]
        case 3: block.remove(at: place)
        case 4: block.insert(UInt8(random.index(below: 256)), at: place)
        default:
            let end = min(block.count, place + 1 + random.index(below: 30))
            block.insert(contentsOf: block[place..<end], at: random.index(below: block.count))
        }
    }
}
