import Base

/// Redis Cluster's hash slots, by which keys are assigned to shards (`SlotMap`).
package enum KeySlot {
    package static let count = 16_384

    /// The slot that Redis Cluster and its clients compute. In this store, ask `PlacementRules`.
    package static func of(_ key: ByteView) -> Int { of(tag: tag(of: key)) }

    /// The part of a key that decides its slot: its first `{tag}` if that is not empty, otherwise the whole key.
    package static func tag(of key: ByteView) -> ByteView {
        guard let open = key.firstIndex(of: UInt8(ascii: "{")) else { return key }
        let rest = key.dropFirst(open + 1)
        guard let end = rest.firstIndex(of: UInt8(ascii: "}")), end > 0 else { return key }
        return rest.slice(0, end)
    }

    /// CRC16/XMODEM (polynomial 0x1021, initial value 0), reduced to 14 bits.
    package static func of(tag bytes: ByteView) -> Int {
        var crc: UInt16 = 0
        table.withUnsafeBufferPointer { table in
            // The four lookups of a step don't depend on each other, so the CPU overlaps them.
            var offset: Int = 0
            while offset + 4 <= bytes.count {
                let word: Int = Int(bytes.integer(at: offset, as: UInt32.self) ^ UInt32(crc.byteSwapped))
                crc = table[768 + word & 255] ^ table[512 + (word >> 8) & 255]
                crc ^= table[256 + (word >> 16) & 255] ^ table[word >> 24]
                offset += 4
            }
            for byte in bytes.dropFirst(offset).rawBuffer { crc = crc << 8 ^ table[Int(crc >> 8 ^ UInt16(byte))] }
        }
        return Int(crc) % count
    }

    /// At `256 * zeros + byte`: the CRC of the byte followed by that many zero bytes.
    private static let table: [UInt16] = (0..<1024).map { (index: Int) -> UInt16 in
        var crc: UInt16 = UInt16(index % 256) << 8
        for _ in 0..<8 * (index / 256 + 1) { crc = crc & 0x8000 == 0 ? crc << 1 : crc << 1 ^ 0x1021 }
        return crc
    }
}
