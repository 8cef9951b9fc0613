import Base
import Storage

extension SimulatedDisk {
    /// What may happen to the write in flight when the machine goes down.
    package enum CrashMode: Sendable {
        /// Lost, complete or torn, at random.
        case any
        /// Lost entirely. This finds an acknowledgement before fsync soonest.
        case lost
        /// Torn between sectors.
        case sectors
    }

    /// Applies a crash. Completed operations survive. Of the ordered operations only the first has started: a write may have
    /// reached the disk in any subset of its blocks, and other operations are atomic. A file that was being created exists, does
    /// not exist, or is partly allocated under its temporary name.
    package func crash(_ mode: CrashMode) throws(Violation) {
        if let first = ordered.first { try tear(first, mode: mode) }
        for pending in beside {
            guard case .create(let name, let byteCount) = pending.operation.action else { continue }
            switch mode == .lost ? 0 : random.index(below: 3) {
            case 0: break
            case 1: try execute(pending)
            default:
                let blocks = byteCount / SimulatedDisk.blockBytes
                files[name.temporary] = SimulatedFile(zeros: random.index(below: blocks + 1) * SimulatedDisk.blockBytes)
            }
        }
        try crashGrowing(mode)
        forgetPending()
    }

    /// The process dies between a write and its fsync. The next process can read the bytes, but no later fsync makes them
    /// durable, as after a failed fsync. Call this before `crash`.
    func leaveWriteInCache() {
        guard case .write(let name, let offset, let block) = ordered.first?.operation.action, let file = files[name] else {
            return
        }
        let view = block.buffer.view
        for first in stride(from: offset, to: offset + view.count, by: SimulatedDisk.blockBytes) {
            unsynced.append((file, first, Array(file.bytes[first..<first + SimulatedDisk.blockBytes])))
        }
        file.write(view, from: 0, count: view.count, at: offset)
        ordered.removeAll()
    }

    /// A power loss discards the page cache. Call this before `crash`.
    func dropCache() {
        while let (file, offset, durable) = unsynced.popLast() {
            durable.withView { file.write($0, from: 0, count: $0.count, at: offset) }
        }
    }

    private func tear(_ pending: Pending, mode: CrashMode) throws(Violation) {
        let outcome = mode == .lost ? 0 : mode == .sectors ? 2 : random.index(below: 3)
        if outcome == 0 { return }
        guard outcome == 2, case .write(let name, let offset, let block) = pending.operation.action else {
            return try execute(pending)
        }
        guard let file = files[name] else { throw Violation(.diskContract, "there is no file \(name)") }
        let size = mode == .sectors ? SimulatedDisk.sectorBytes : SimulatedDisk.blockBytes
        let view = block.buffer.view
        for first in stride(from: 0, to: view.count, by: size) where random.chance(1, in: 2) {
            file.write(view, from: first, count: size, at: offset)
            trace.add(UInt64(first))
        }
    }

    /// Loses the last writes although they were reported as durable (`PlantedFault.forgetWrites`).
    package func forgetWrites(_ count: Int) {
        for write in completedWrites.suffix(count) {
            let zeros = DiskBlock(capacity: write.count)
            zeros.buffer.append(zeros: write.count)
            write.file.write(zeros.buffer.view, from: 0, count: write.count, at: write.offset)
        }
    }

    /// Deletes all files but one.
    func empty(but name: FileName) {
        files = files.filter { $0.key == name }
        lost = []
        completedWrites.removeAll()
    }

    /// The contents of all files, except those in `lost`.
    var contents: [FileName: [UInt8]] { files.filter { !lost.contains($0.key) }.mapValues(\.bytes) }

    /// Restores a copy made with `contents`.
    func restore(_ contents: [FileName: [UInt8]]) {
        files = contents.mapValues { SimulatedFile(bytes: $0) }
        lost = []
        completedWrites.removeAll()
    }

    /// Damages up to `count` frames at the end of the log, although they were reported as durable. The first is zeroed or has a
    /// bit flipped, and the others are zeroed.
    func loseTail(_ count: Int) {
        // A segment's first block is its header, not a frame. Damage only what follows it, because recovery would detect anything
        // earlier.
        let header = completedWrites.lastIndex { $0.offset == 0 } ?? -1
        let lost = completedWrites[max(header + 1, completedWrites.count - count)...]
        for (position, write) in lost.enumerated() {
            if position == 0, random.chance(1, in: 2) {
                write.file.flip(bit: write.offset * 8 + random.index(below: write.count * 8))
            } else {
                write.file.zero(write.offset, write.count)
            }
        }
    }

    /// Flips one bit in a completed write that has at least `newer` completed writes after it. (Damage to the last frame of a log
    /// looks like a torn write.) Returns the location, or nil if there is no such write.
    package func flipBit(sparing newer: Int) -> String? {
        let candidates = completedWrites.count - newer
        if candidates <= 0 { return nil }
        let write = completedWrites[random.index(below: candidates)]
        guard
            let name = files.keys.sorted(by: { $0.text.utf8.lexicographicallyPrecedes($1.text.utf8) })
                .first(where: { files[$0] === write.file })
        else { return nil }
        let bit = write.offset * 8 + random.index(below: write.count * 8)
        write.file.flip(bit: bit)
        return "\(name), byte \(bit / 8)"
    }
}

extension SimulatedDisk: RecoverySource {
    /// The file names in random order, because the node must not rely on any order.
    package func list() throws(StorageError) -> [FileName] {
        var names = files.keys.sorted { $0.text.utf8.lexicographicallyPrecedes($1.text.utf8) }
        random.permute(&names)
        return names
    }

    package func size(of name: FileName) throws(StorageError) -> Int {
        guard let file = files[name] else { throw .system(file: name.text, operation: "open", reason: "no such file") }
        return file.bytes.count
    }

    package func read(_ name: FileName, offset: Int, count: Int, into buffer: ByteBuffer) throws(StorageError) {
        guard let file = files[name] else { throw .system(file: name.text, operation: "open", reason: "no such file") }
        let from = min(max(offset, 0), file.bytes.count)
        let through = min(from + max(count, 0), file.bytes.count)
        file.bytes.withView { buffer.append($0.slice(from, through - from)) }
    }
}
