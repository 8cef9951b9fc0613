import Base

/// The hash slots of Redis Cluster. Nothing here is divided by them: clients compute them, and ask.
package enum KeySlot {
    package static let count = 16_384

    /// The slot of a key: of its first `{tag}` that is not empty, else of all of it.
    package static func of(_ key: ByteView) -> Int {
        guard let open = key.firstIndex(of: UInt8(ascii: "{")) else { return checksum(key) }
        let rest = key.dropFirst(open + 1)
        guard let end = rest.firstIndex(of: UInt8(ascii: "}")), end > 0 else { return checksum(key) }
        return checksum(rest.slice(0, end))
    }

    /// CRC16 with the polynomial 0x1021, from 0 on (XMODEM), without its two upper bits.
    private static func checksum(_ bytes: ByteView) -> Int {
        var crc: UInt16 = 0
        for index in 0..<bytes.count { crc = crc << 8 ^ table[Int(crc >> 8 ^ UInt16(bytes[index]))] }
        return Int(crc) % count
    }

    private static let table: [UInt16] = (0..<256).map { byte in
        (0..<8).reduce(UInt16(byte) << 8) { crc, _ in crc & 0x8000 == 0 ? crc << 1 : crc << 1 ^ 0x1021 }
    }
}
