import Base
import Storage
import Testing

/// An in-memory data directory. It executes operations, completely or torn, and checks the log's rules: writes are aligned and
/// inside existing files, and a block that was reported durable never changes.
final class MemoryDisk: RecoverySource {
    var files: [FileName: [UInt8]] = [:]
    /// Blocks that hold reported frames or headers, by file name.
    private var settled: [FileName: Set<Int>] = [:]
    /// The rules that were broken.
    var errors: [String] = []
    /// If this disk models the page cache, `beneath` is what survives a power loss. It receives all operations from now on, but
    /// not those that were started earlier.
    var beneath: MemoryDisk?
    /// Fails reads of this file, as a bad disk does.
    var unreadable: String?

    static let blockBytes = LogOptions.blockBytes

    var names: [String] { files.keys.map(\.text).sorted() }

    func list() throws(StorageError) -> [FileName] { names.reversed().map { FileName($0) } }

    func size(of name: FileName) throws(StorageError) -> Int { try content(name).count }

    func read(_ name: FileName, offset: Int, count: Int, into buffer: ByteBuffer) throws(StorageError) {
        let bytes = try content(name)
        let end = min(offset + count, bytes.count)
        guard offset < end else { return }
        bytes.withView { buffer.append($0.slice(offset, end - offset)) }
    }

    private func content(_ name: FileName) throws(StorageError) -> [UInt8] {
        guard name.text != unreadable, let bytes = files[name] else {
            throw .system(file: name.text, operation: "read", reason: "it can't be read")
        }
        return bytes
    }

    /// Executes `action` completely.
    ///
    /// - Returns: the bytes, if it is a read.
    @discardableResult
    func perform(_ action: DiskOperation.Action) -> [UInt8] {
        beneath?.perform(action)
        switch action {
        case .create(let name, let byteCount):
            require(files[name] == nil, "\(name) is created although it exists")
            files[name] = [UInt8](repeating: 0, count: byteCount)
        case .write(let name, let offset, let block): write(name, offset, block) { _ in true }
        case .rename(let from, let to):
            require(files[to] == nil, "\(to) is overwritten by a rename")
            require(files[from] != nil, "\(from) is renamed although it does not exist")
            files[to] = files.removeValue(forKey: from)
            settled[from] = nil
        case .remove(let name):
            require(files[name] != nil, "\(name) is removed although it does not exist")
            files[name] = nil
            settled[name] = nil
        case .read(let name, let offset, let count):
            require(offset % MemoryDisk.blockBytes == 0 && count % MemoryDisk.blockBytes == 0, "an unaligned read")
            let bytes = files[name] ?? []
            require(offset + count <= bytes.count, "a read of \(name) is out of bounds")
            return Array(bytes.dropFirst(offset).prefix(count))
        case .extend(let name, let offset, let block):
            let view = block.buffer.view
            require(view.count > 0 && view.count % MemoryDisk.blockBytes == 0, "a file grows by whole blocks")
            require(UInt(bitPattern: view.start) % UInt(MemoryDisk.blockBytes) == 0, "unaligned memory")
            if offset == 0 { files[name.temporary] = [] }
            require(files[name.temporary]?.count == offset, "\(name) is extended at an offset other than its end")
            files[name.temporary, default: []] += view.array
        case .publish(let name):
            require(files[name.temporary] != nil, "\(name) is published although it was never begun")
            files[name] = files.removeValue(forKey: name.temporary)
        case .discard(let name):
            files[name] = nil
            files[name.temporary] = nil
        }
        return []
    }

    /// Executes the part of `action` that survives a crash: the sectors of a write that `keeps` selects, or the temporary file of
    /// a creation. Other actions have no effect.
    func tear(_ action: DiskOperation.Action, sectorBytes: Int, keeps: (Int) -> Bool) {
        switch action {
        case .write(let name, let offset, let block): write(name, offset, block, sectorBytes: sectorBytes, keeps: keeps)
        case .create(let name, let byteCount): files[name.temporary] = [UInt8](repeating: 0, count: byteCount / 2)
        default: break
        }
    }

    /// Marks the write as reported durable.
    func settle(_ action: DiskOperation.Action) {
        guard case .write(let name, let offset, let block) = action else { return }
        let bytes = block.buffer.view
        if (0..<bytes.count).allSatisfy({ bytes[$0] == 0 }) { return }
        for number in 0..<bytes.count / MemoryDisk.blockBytes {
            settled[name, default: []].insert(offset / MemoryDisk.blockBytes + number)
        }
    }

    private func write(
        _ name: FileName, _ offset: Int, _ block: DiskBlock, sectorBytes: Int = MemoryDisk.blockBytes, keeps: (Int) -> Bool
    ) {
        let view = block.buffer.view
        require(offset % MemoryDisk.blockBytes == 0, "an unaligned offset")
        require(view.count % MemoryDisk.blockBytes == 0 && view.count > 0, "an unaligned count")
        require(UInt(bitPattern: view.start) % UInt(MemoryDisk.blockBytes) == 0, "unaligned memory")
        guard let size = files[name]?.count, offset + view.count <= size else {
            errors.append("a write to \(name) is out of bounds")
            return
        }
        for number in 0..<view.count / MemoryDisk.blockBytes
        where settled[name]?.contains(offset / MemoryDisk.blockBytes + number) == true {
            let start = offset + number * MemoryDisk.blockBytes
            let before = files[name]?[start..<start + MemoryDisk.blockBytes]
            require(
                before?.elementsEqual(view.slice(number * MemoryDisk.blockBytes, MemoryDisk.blockBytes).array) == true,
                "block \(offset / MemoryDisk.blockBytes + number) of \(name) is changed")
        }
        for sector in 0..<view.count / sectorBytes where keeps(sector) {
            let start = sector * sectorBytes
            files[name]?.replaceSubrange(
                offset + start..<offset + start + sectorBytes, with: view.slice(start, sectorBytes).array)
        }
    }

    private func require(_ condition: Bool, _ message: @autoclosure () -> String) {
        if !condition { errors.append(message()) }
    }
}

extension [FileName: [UInt8]] {
    subscript(name: String) -> [UInt8]? {
        get { self[FileName(name)] }
        set { self[FileName(name)] = newValue }
    }
}
