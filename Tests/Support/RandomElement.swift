import Base

/// Returns a byte string or an integer, in any of the size classes that the encodings distinguish.
func randomElement(_ random: inout RandomGenerator, longMax: Int = 5000) -> [UInt8] {
    switch random.index(below: 12) {
    case 0...3:
        let width = random.index(below: 64)
        return Array("\(Int64(bitPattern: random.next()) >> Int64(width))".utf8)
    case 4: return []
    case 5: return Array("00\(random.index(below: 10))".utf8)
    case 6: return (0..<random.index(below: 200)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    case 7 where random.chance(1, in: 4):
        return (0..<random.index(below: longMax)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    default: return (0..<random.index(below: 12)).map { _ in UInt8(97 + random.index(below: 4)) }
    }
}
