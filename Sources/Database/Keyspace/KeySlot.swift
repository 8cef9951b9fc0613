import Base

/// Redis Cluster's hash slots. Data is not sharded by them; they exist because cluster clients ask for them.
package enum KeySlot {
    package static let count = 16_384

    /// The slot of a key: the hash of its first `{tag}` if that is not empty, otherwise of the whole key.
    package static func of(_ key: ByteView) -> Int {
        guard let open = key.firstIndex(of: UInt8(ascii: "{")) else { return checksum(key) }
        let rest = key.dropFirst(open + 1)
        guard let end = rest.firstIndex(of: UInt8(ascii: "}")), end > 0 else { return checksum(key) }
        return checksum(rest.slice(0, end))
    }

    /// CRC16/XMODEM (polynomial 0x1021, initial value 0), reduced to 14 bits.
    private static func checksum(_ bytes: ByteView) -> Int {
        var crc: UInt16 = 0
        for index in 0..<bytes.count { crc = crc << 8 ^ table[Int(crc >> 8 ^ UInt16(bytes[index]))] }
        return Int(crc) % count
    }

    private static let table: [UInt16] = (0..<256).map { byte in
        (0..<8).reduce(UInt16(byte) << 8) { crc, _ in crc & 0x8000 == 0 ? crc << 1 : crc << 1 ^ 0x1021 }
    }
}
