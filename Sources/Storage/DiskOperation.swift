import Base

/// A file in a node's data directory, by plain name (no path).
package struct FileName: Hashable, Sendable, CustomStringConvertible {
    package let text: String
    package init(_ text: String) { self.text = text }
    package var description: String { text }
    /// The name that a driver uses while it creates the file. Recovery removes leftover files with such a name.
    package var temporary: FileName { FileName(text + FileName.temporarySuffix) }
    /// The name whose `temporary` this is; nil if it is not a temporary name.
    package var finished: FileName? {
        text.hasSuffix(FileName.temporarySuffix) ? FileName(String(text.dropLast(FileName.temporarySuffix.count))) : nil
    }

    private static let temporarySuffix: String = ".new"
}

/// One step of disk work. `Storage` emits these operations. `Posix` and the simulated disk execute them **strictly in order**,
/// each durable before the next begins, and report each by its number. A failure stops the process (docs/design.md, 4.3), unless
/// the operation is documented as one that may be refused.
package struct DiskOperation: Sendable {
    /// Operations are numbered consecutively from 1 within an incarnation.
    package var number: UInt64
    package var action: Action

    package init(number: UInt64, action: Action) {
        self.number = number
        self.action = action
    }

    package enum Action: Sendable {
        /// Creates `name` with `byteCount` zero bytes: writes `name.temporary`, syncs it, renames it and syncs the directory. It
        /// may run on a background thread and complete after later `write`s to other files. It is refused if the disk is full.
        case create(name: FileName, byteCount: Int)
        /// Writes the block at `offset` of an existing file. The data is durable on completion. `offset` and the byte count are
        /// multiples of the block size (4096), and the memory is aligned to it. The file does not grow.
        case write(name: FileName, offset: Int, block: DiskBlock)
        /// Renames the file, then syncs the directory.
        case rename(from: FileName, to: FileName)
        /// Removes the file, then syncs the directory.
        case remove(name: FileName)
        /// Reads `count` bytes at `offset`, both multiples of the block size. It is not ordered with the writes. It is refused on
        /// a read error.
        case read(name: FileName, offset: Int, count: Int)
        /// Appends the block to `name.temporary`, which must end at `offset`. Offset 0 creates the file anew. The data is not
        /// durable on completion. Like `create` it runs in the background, but in order with `publish` and `discard`. It is
        /// refused if the disk is full, and the caller then abandons the file.
        case extend(name: FileName, offset: Int, block: DiskBlock)
        /// Syncs `name.temporary`, renames it over `name`, and syncs the directory. It is ordered with `extend`. If it is
        /// refused, the file has not been renamed.
        case publish(name: FileName)
        /// Removes `name` and `name.temporary`, if they exist. It runs in the background, ordered with `extend`. Files that a
        /// crash leaves behind are harmless.
        case discard(name: FileName)
    }
}

/// An aligned buffer for one write. Its owner fills it and does not touch it again until the write completes. That rule makes it
/// safe to send to a disk thread.
package final class DiskBlock: @unchecked Sendable {
    package let buffer: ByteBuffer
    /// An empty block with room for `capacity` bytes, aligned for direct I/O.
    package init(capacity: Int) { buffer = ByteBuffer(capacity: capacity, alignment: 4096) }
    /// A block around a buffer that is already aligned.
    init(_ buffer: ByteBuffer) { self.buffer = buffer }
}

/// Read access to the data directory, on a real or simulated disk. Used only at startup.
package protocol RecoverySource: AnyObject {
    /// Names of all files in the data directory, in any order.
    func list() throws(StorageError) -> [FileName]
    /// Size of a file in bytes.
    func size(of name: FileName) throws(StorageError) -> Int
    /// Appends up to `count` bytes from `offset` to `buffer`; fewer only at the end of the file.
    func read(_ name: FileName, offset: Int, count: Int, into buffer: ByteBuffer) throws(StorageError)
}

/// A problem with a data directory. Each case names the file, so that the operator can act on it.
package enum StorageError: Error, Equatable, Sendable, CustomStringConvertible {
    /// Data that was acknowledged as durable is corrupt. The offset is in bytes.
    case damaged(file: String, offset: Int, reason: String)
    /// The directory belongs to another cluster or node.
    case wrongIdentity(file: String, reason: String)
    /// The file has a format version that this release cannot read.
    case unsupportedVersion(file: String, version: UInt32)
    /// A system call failed. `reason` is the operating system's error text.
    case system(file: String, operation: String, reason: String)

    package var description: String {
        switch self {
        case .damaged(let file, let offset, let reason): "\(file) is damaged at offset \(offset): \(reason)"
        case .wrongIdentity(let file, let reason): "\(file) does not belong to this node: \(reason)"
        case .unsupportedVersion(let file, let version): "\(file) has format version \(version), which this release can't read"
        case .system(let file, let operation, let reason): "can't \(operation) \(file): \(reason)"
        }
    }
}
