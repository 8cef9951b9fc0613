import Base

/// Turns a state file or a snapshot's part into disk operations. They append whole blocks to a temporary file and finally rename
/// it, so an incomplete file never has the final name.
///
/// The caller appends data, takes the ready operations and emits them in order. It must also apply backpressure when too many are
/// pending, because the writer bounds only the current chunk.
package struct StateFileWriter {
    package let name: FileName
    package let header: StateFileHeader
    /// The file's size so far, including the unfinished chunk.
    package var byteCount: Int { offset + (chunk?.buffer.count ?? 0) }
    /// The bytes that the caller has appended.
    package private(set) var payloadBytes: UInt64 = 0
    /// The trailer is written: nothing more can be appended.
    package private(set) var isFinished = false

    /// Where in the file the section of the last `append` began or continued.
    package private(set) var sectionOffset: Int = 0

    private let chunkBytes: Int
    private var chunk: DiskBlock?
    private var section = StateFileSection.trailer
    /// Where in the file the next chunk begins.
    private var offset = 0
    private var chunks: UInt64 = 0
    /// A running hash of the header and all closed chunks. It is stored in the trailer.
    private var digest: UInt64
    /// The operations that `takeOperations` returns next.
    private var ready: [DiskOperation.Action] = []

    /// Begins a file.
    ///
    /// - Parameter chunkBytes: size of a full chunk on disk, a multiple of the block size.
    package init(name: FileName, header: StateFileHeader, chunkBytes: Int = StateFileFormat.chunkBytes) {
        check(
            chunkBytes >= LogOptions.blockBytes && chunkBytes % LogOptions.blockBytes == 0,
            "the chunk size is a multiple of the block size")
        check(chunkBytes <= StateFileFormat.chunkBytesMax, "the chunk size is within the reader's limit")
        self.name = name
        self.header = header
        self.chunkBytes = chunkBytes
        let block = DiskBlock(capacity: StateFileFormat.headerBytes)
        header.encode(into: block.buffer)
        digest = hash(block.buffer.view, seed: 0)
        ready.append(.extend(name: name, offset: 0, block: block))
        offset = StateFileFormat.headerBytes
    }

    /// Appends bytes to a section. Sections may come in any order, and a section that appears again is continued.
    package mutating func append(_ bytes: ByteView, to section: StateFileSection) {
        check(section != .trailer, "only the writer appends the trailer")
        check(!isFinished, "nothing is appended to a finished file")
        if section != self.section {
            closeChunk()
            sectionOffset = offset
        }
        self.section = section
        var rest = bytes
        while !rest.isEmpty {
            let block = chunk ?? openChunk()
            chunk = block
            let count = min(rest.count, chunkBytes - block.buffer.count)
            block.buffer.append(rest.slice(0, count))
            rest = rest.dropFirst(count)
            if block.buffer.count == chunkBytes { closeChunk() }
        }
        payloadBytes += UInt64(bytes.count)
    }

    /// Appends the trailer. `takeOperations` then returns the rest of the file, and `publish` may follow.
    package mutating func finish() {
        check(!isFinished, "a file is finished once")
        closeChunk()
        let block = openChunk()
        block.buffer.append(integer: chunks)
        block.buffer.append(integer: payloadBytes)
        block.buffer.append(integer: digest)
        chunk = block
        section = .trailer
        closeChunk()
        isFinished = true
    }

    /// Returns the operations that are ready, in order, and removes them from the writer.
    package mutating func takeOperations() -> [DiskOperation.Action] {
        if ready.isEmpty { return [] }
        let result = ready
        ready.removeAll(keepingCapacity: true)
        return result
    }

    /// Makes the file durable under its final name. Emit it after all other operations.
    package var publish: DiskOperation.Action {
        check(isFinished && ready.isEmpty, "only a complete file is published")
        return .publish(name: name)
    }

    private func openChunk() -> DiskBlock {
        let block = DiskBlock(capacity: chunkBytes)
        block.buffer.append(zeros: StateFileFormat.chunkHeaderBytes)
        return block
    }

    private mutating func closeChunk() {
        guard let block = chunk else { return }
        chunks += 1
        ChunkHeader.close(block.buffer, section: section, number: chunks, offset: offset, seed: header.checksumSeed)
        digest = hash(block.buffer.view, seed: digest)
        ready.append(.extend(name: name, offset: offset, block: block))
        offset += block.buffer.count
        chunk = nil
    }
}
