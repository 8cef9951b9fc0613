import Base

/// Loads a long string straight into its entry, so that the loader does not hold a second copy.
final class LongStringBuilder: ValueBuilder {
    /// The entry is allocated when this fraction of the string has arrived: a length alone must not cost memory.
    static let trustDivisor: Int = 32

    private var entry: StoredKey?
    private var offset: Int = 0

    /// Takes over an entry whose length is set and whose bytes are not.
    init(seed: UInt64, entry: StoredKey) {
        self.entry = entry
        super.init(seed: seed, keeps: true)
    }

    deinit { if let entry { LazyFreeQueue.free(entry) } }

    override func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        guard let entry else { return true }
        let chunk = try reader.bytes(min(entry.lengthField - offset, Digest.chunkBytes))
        (entry.bytesStart + offset).copyMemory(from: chunk.start, byteCount: chunk.count)
        digest.append(Digest(chunk, seed: seed))
        offset += chunk.count
        return offset == entry.lengthField
    }

    /// Transfers ownership of the completed entry to the caller.
    func takeEntry() -> StoredKey? {
        defer { entry = nil }
        return entry
    }
}
