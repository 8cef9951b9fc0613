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
