import Base
import Structures

/// Loads a long string straight into its entry, so that the loader does not hold a second copy.
final class LongStringBuilder: BuilderState, ValueBuilder {
    /// The entry is allocated only after 1/`trustDivisor` of the string has arrived, so that a declared length alone costs no
    /// memory.
    static let trustDivisor: Int = 32

    private var entry: StoredKey?
    private var offset: Int = 0

    /// Takes ownership of an entry whose length is set but whose bytes are not yet written.
    init(seed: UInt64, entry: StoredKey) {
        self.entry = entry
        super.init(seed: seed, buildsState: true)
    }

    deinit { if let entry { LazyFreeQueue.free(entry) } }

    func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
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
