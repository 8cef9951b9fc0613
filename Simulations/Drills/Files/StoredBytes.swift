import Base
import Storage

@testable import Simulator

/// Builds and edits files as docs/internals/log-format.md and state-files.md specify them, without the node's encoders.
struct StoredBytes {
    /// The 32-bit fields to overwrite before a checksum is computed, by offset.
    typealias Patch = KeyValuePairs<Int, Int>

    var bytes: [UInt8] = []

    init(_ bytes: [UInt8] = []) { self.bytes = bytes }
    init(magic: String) { bytes = Array(magic.utf8) }

    func raw(_ more: [UInt8]) -> Self { Self(bytes + more) }
    func u32(_ value: Int) -> Self { raw(withUnsafeBytes(of: UInt32(value & 0xFFFF_FFFF)) { ByteView($0).array }) }
    func u64(_ values: Int...) -> Self { raw(values.withUnsafeBytes { ByteView($0).array }) }
    func bits(_ value: UInt64) -> Self { u64(Int(truncatingIfNeeded: value)) }
    func crc(seed: Int = 0) -> Int { Int(bytes.withView { CRC32C.checksum($0, continuing: UInt32(seed & 0xFFFF_FFFF)) }) }
    func checksummed(seed: Int = 0) -> Self { u32(crc(seed: seed)) }
    func part(_ offset: Int, _ count: Int) -> Self { Self(bytes.withView { $0.slice(offset, count).array }) }
    func number(at offset: Int) -> Int { Int(bytes.withView { $0.integer(at: offset, as: UInt32.self) }) }
    func flipped(at offset: Int) -> Self { patched([offset: number(at: offset) ^ 1]) }

    func padded(to unit: Int) -> Self {
        let buffer: ByteBuffer = ByteBuffer(capacity: bytes.count + unit)
        buffer.append(bytes)
        buffer.append(zeros: (unit - bytes.count % unit) % unit)
        return Self(buffer.view.array)
    }

    func patched(_ patch: Patch) -> Self {
        var copy: Self = self
        for (offset, value) in patch { copy.bytes.replaceSubrange(offset..<offset + 4, with: Self().u32(value).bytes) }
        return copy
    }

    func owner(_ identity: NodeIdentity) -> Self {
        u32(Int(identity.nodeID.rawValue)).bits(identity.clusterID.high).bits(identity.clusterID.low).bits(identity.salt)
    }

    /// Encodes a state file of one chunk again, with valid checksums.
    func stateFile(header: Patch = [:], chunk: Patch = [:], trailer: Patch = [:]) -> Self {
        var file: Self = part(0, 4092).patched(header).checksummed()
        var digest: UInt64 = file.bytes.withView { hash($0, seed: 0) }
        func add(_ number: Int, section: Int, _ payload: Self, _ patch: Patch) {
            let head: Self = Self().u32(0).u32(payload.bytes.count).u32(section).u32(0).u64(number, file.bytes.count)
            let body: Self = head.raw(payload.bytes).patched(patch)
            let checksum: Int = body.part(4, body.bytes.count - 4).crc(seed: file.number(at: 40) ^ file.number(at: 44))
            let blocks: [UInt8] = body.patched([0: checksum]).padded(to: 4096).bytes
            (file, digest) = (file.raw(blocks), blocks.withView { hash($0, seed: digest) })
        }
        add(1, section: 2, part(4128, number(at: 4100)), chunk)
        add(2, section: 0xFFFF_FFFF, Self().u64(1, number(at: 4100)).bits(digest), trailer)
        return file
    }
}

/// Encodes log segments for one node.
struct LogForger {
    enum Kind: Int { case entry = 1, hardState, commitHint, incarnation, base, trimmed, restart, peer, standing, unknown }

    private let identity: NodeIdentity
    private let magic: UInt64
    private let seeds: Int

    init(_ identity: NodeIdentity) {
        var generator: RandomGenerator = RandomGenerator(seed: identity.salt)
        (self.identity, magic, seeds) = (identity, generator.next(), Int(truncatingIfNeeded: generator.next()))
    }

    func record(_ type: Kind, _ index: Int, _ term: Int = 0, kind: Int = 1, group: Int = 0, _ payload: [UInt8] = [])
        -> StoredBytes
    {
        let body: StoredBytes = StoredBytes().u32(payload.count).u64(
            group | type.rawValue << 32 | (type == .entry ? kind << 40 : 0), index, term
        ).raw(payload)
        let record: StoredBytes = StoredBytes().u32(body.crc(seed: seeds >> 32)).raw(body.bytes)
        return payload.isEmpty ? record : record.padded(to: 8)
    }

    /// Empty entries.
    func entries(_ indexes: ClosedRange<Int>, term: Int) -> [StoredBytes] { indexes.map { record(.entry, $0, term) } }

    /// - Parameter last: changes the header of the last frame.
    func segment(
        _ number: Int, first: Int = 1, blocks: Int = 8, header: StoredBytes.Patch = [:], last: StoredBytes.Patch = [:],
        _ frames: [StoredBytes]...
    ) -> StoredBytes {
        var file: StoredBytes = StoredBytes(magic: "CORACLOG").u32(2).owner(identity).u64(number, first, blocks * 4096)
        file = file.patched(header).checksummed().padded(to: 4096)
        for (place, records) in frames.enumerated() {
            let (body, checksums): (ByteBuffer, ByteBuffer) = (ByteBuffer(), ByteBuffer())
            for record in records {
                body.append(record.bytes)
                record.bytes.withView { checksums.append($0.slice(0, 4)) }
            }
            let head: StoredBytes = StoredBytes().bits(magic).u64(first + place, number).u32(file.bytes.count / 4096).u32(
                body.count
            )
            .u32(records.count).u32(0).u32(Int(CRC32C.checksum(checksums.view))).patched(place == frames.count - 1 ? last : [:])
            file = file.raw(head.checksummed(seed: seeds).bytes).raw(body.view.array).padded(to: 4096)
        }
        return file.padded(to: blocks * 4096)
    }
}
