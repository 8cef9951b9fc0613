import Base
import Storage

/// Files that grow under a temporary name until they are published.
extension SimulatedDisk {
    /// Whether an operation on a growing file fails: the disk is full, or an earlier failure has removed the file.
    func isRefused(_ pending: Pending) throws(Violation) -> Bool {
        switch pending.operation.action {
        case .extend(let name, let offset, let block):
            if offset > 0 && files[name.temporary] == nil { return true }
            let grows = block.buffer.count - (offset == 0 ? files[name.temporary]?.bytes.count ?? 0 : 0)
            if capacity == .max || usedBytes + grows <= capacity { return false }
            files[name.temporary] = nil
            return true
        case .publish(let name): return files[name.temporary] == nil
        default: return false
        }
    }

    func executeGrowing(_ pending: Pending) throws(Violation) {
        switch pending.operation.action {
        case .extend(let name, let offset, let block):
            let view = block.buffer.view
            try require(CRC64.checksum(view) == pending.digest, "a block must not change while it is written to \(name)")
            if offset == 0 { files[name.temporary] = SimulatedFile(zeros: 0) }
            guard let file = files[name.temporary] else { throw missing(name.temporary) }
            try require(file.bytes.count == offset, "a write must extend \(name) at its end")
            file.append(view)
            trace.add(pending.digest)
        case .publish(let name):
            guard let file = files.removeValue(forKey: name.temporary) else { throw missing(name.temporary) }
            files[name] = file
            lost.remove(name)
            if losesFilesOneIn > 0, random.chance(1, in: losesFilesOneIn) {
                file.flip(bit: random.index(below: file.bytes.count * 8))
                lost.insert(name)
            }
        case .discard(let name):
            lost.remove(name)
            files[name] = nil
            files[name.temporary] = nil
        default: break
        }
    }

    /// Applies a power loss to growing files. The first pending operation may or may not have happened. Any subset of the
    /// unsynced content survives, but only under a temporary name, which the node does not trust.
    func crashGrowing(_ mode: CrashMode) throws(Violation) {
        if let first = growing.first, mode != .lost, random.chance(1, in: 2), try !isRefused(first) { try executeGrowing(first) }
        let names = files.keys.filter { StateFileFormat.isUnfinished($0) }
        for name in names.sorted(by: { $0.text.utf8.lexicographicallyPrecedes($1.text.utf8) }) {
            guard let file = files[name], !file.bytes.isEmpty else { continue }
            let blocks = file.bytes.count / SimulatedDisk.blockBytes
            file.truncate(to: random.index(below: blocks + 1) * SimulatedDisk.blockBytes)
            for block in 0..<file.bytes.count / SimulatedDisk.blockBytes where random.chance(1, in: 4) {
                file.zero(block * SimulatedDisk.blockBytes, SimulatedDisk.blockBytes)
            }
        }
    }

    /// The published state files, oldest first.
    package var stateFiles: [FileName] {
        files.keys.filter { StateFileFormat.stateFile($0) != nil }
            .sorted { $0.text.utf8.lexicographicallyPrecedes($1.text.utf8) }
    }

    /// Truncates published state files as if they had never been synced (`PlantedFault.unsyncedStateFiles`).
    package func tearStateFiles() {
        for name in stateFiles where random.chance(1, in: 2) {
            guard let file = files[name] else { continue }
            file.truncate(to: random.index(below: file.bytes.count / SimulatedDisk.blockBytes + 1) * SimulatedDisk.blockBytes)
        }
    }

    /// Flips one bit in a published state file. Returns the location, or nil if there is no such file.
    package func corruptStateFile() -> String? {
        let names = stateFiles
        if names.isEmpty { return nil }
        let name = names[random.index(below: names.count)]
        guard let file = files[name], !file.bytes.isEmpty else { return nil }
        let bit = random.index(below: file.bytes.count * 8)
        file.flip(bit: bit)
        return "\(name), byte \(bit / 8)"
    }
}
