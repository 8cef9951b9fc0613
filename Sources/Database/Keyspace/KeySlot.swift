import Base

/// Redis Cluster's hash slots, by which keys are assigned to shards (`SlotMap`).
package enum KeySlot {
    package static let count = 16_384

    package static func of(_ key: ByteView) -> Int { checksum(tag(of: key)) }

    /// The part of a key that decides its slot: its first `{tag}` if that is not empty, otherwise the whole key.
    static func tag(of key: ByteView) -> ByteView {
        guard let open = key.firstIndex(of: UInt8(ascii: "{")) else { return key }
        let rest = key.dropFirst(open + 1)
        guard let end = rest.firstIndex(of: UInt8(ascii: "}")), end > 0 else { return key }
        return rest.slice(0, end)
    }

    /// CRC16/XMODEM (polynomial 0x1021, initial value 0), reduced to 14 bits.
    private static func checksum(_ bytes: ByteView) -> Int {
        var crc: UInt16 = 0
        table.withUnsafeBufferPointer { table in
            for byte in bytes.rawBuffer { crc = crc << 8 ^ table[Int(crc >> 8 ^ UInt16(byte))] }
        }
        return Int(crc) % count
    }

    private static let table: [UInt16] = (0..<256).map { byte in
        (0..<8).reduce(UInt16(byte) << 8) { crc, _ in crc & 0x8000 == 0 ? crc << 1 : crc << 1 ^ 0x1021 }
    }
}
