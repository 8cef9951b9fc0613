import Base
import Consensus
import Storage

/// Reads the committed log that `kvctl snapshot schedule` archived (docs/internals/log-archive.md). It changes nothing, and the
/// schedule may append meanwhile.
///
/// Files are never repaired or truncated. After a crash, the writer starts a new file after the last intact entry. So invalid
/// bytes matter only if they leave entries missing, and files may overlap.
package struct LogArchive {
    /// Entries that the archive lacks.
    package struct Gap: Equatable, Sendable, CustomStringConvertible {
        package let first: LogIndex
        /// Nil if no intact entry follows.
        package let last: LogIndex?
        /// The first damaged place in the gap; nil if the entries were never archived, or their file was deleted.
        package let damage: StorageError?

        package var description: String {
            let entries: String =
                last.map { $0 == first ? "entry \(first) is" : "entries \(first) to \($0) are" }
                ?? "the entries from \(first) on are"
            return damage.map { "\(entries) unreadable: \($0)" } ?? "\(entries) missing from the archive"
        }
    }

    package enum Item: Equatable, Sendable {
        case entry(Entry)
        case gap(Gap)
    }

    /// In the order of their entries.
    package let files: [ArchiveFile]
    private let source: any RecoverySource
    private let format: ArchiveFormat
    private let progress: (Int, Int) -> Void

    /// - Parameter progress: called during `read` with the bytes read and the total.
    package init(
        _ source: any RecoverySource, clusterID: ClusterID, progress: @escaping (Int, Int) -> Void = { _, _ in }
    ) throws(StorageError) {
        self.source = source
        self.progress = progress
        format = ArchiveFormat(clusterID: clusterID)
        files = ArchiveFile.needed(among: try source.list().map(\.text))
    }

    /// Calls `body` with the entries from `first` on and the gaps between them, in order, until it returns false.
    ///
    /// - Throws: if a file can't be read, or has a newer format. Damage is reported as a gap instead.
    package func read(from first: LogIndex, _ body: (Item) -> Bool) throws(StorageError) {
        let wanted: ArraySlice<ArchiveFile> = files[(files.lastIndex { $0.first <= first } ?? 0)...]
        // Only for the progress. An error counts once the file is read.
        let sizes: [Int] = wanted.map { (try? source.size(of: FileName($0.name))) ?? 0 }
        var cursor = Cursor(next: first, bytesTotal: sizes.reduce(0, +))
        for (file, size) in zip(wanted, sizes) {
            if !cursor.skip(to: file.first, body) { return }
            do throws(StorageError) {
                if try !read(file, &cursor, body) { return }
            } catch {
                guard case .damaged = error else {
                    // The schedule may have sealed these entries since the listing, and deleted their tail file.
                    let current: LogArchive = try LogArchive(source, clusterID: format.clusterID)
                    if file.kind != .tail || current.files.contains(file) { throw error }
                    return try current.read(from: cursor.next, body)
                }
                cursor.damage = cursor.damage ?? error
            }
            cursor.bytesDone += size
        }
        if let damage = cursor.damage { _ = body(.gap(Gap(first: cursor.next, last: nil, damage: damage))) }
    }

    private struct Cursor {
        var next: LogIndex
        let bytesTotal: Int
        var bytesDone: Int = 0
        /// The first damage since the last intact entry.
        var damage: StorageError?

        /// Reports a gap if `index` is later than the next entry; returns false if `body` does.
        mutating func skip(to index: LogIndex, _ body: (Item) -> Bool) -> Bool {
            if index <= next { return true }
            defer { (next, damage) = (index, nil) }
            return body(.gap(Gap(first: next, last: index.previous, damage: damage)))
        }

        /// Passes on the entries of an intact block; returns false if `body` does.
        mutating func pass(_ entries: [Entry], to body: (Item) -> Bool) -> Bool {
            for entry in entries {
                if !skip(to: entry.index, body) { return false }
                damage = nil
                if entry.index < next { continue }
                next = entry.index.next
                if !body(.entry(entry)) { return false }
            }
            return true
        }
    }

    /// Reads one file; returns false if `body` does.
    private func read(_ file: ArchiveFile, _ cursor: inout Cursor, _ body: (Item) -> Bool) throws(StorageError) -> Bool {
        let name: FileName = FileName(file.name)
        let size: Int = try source.size(of: name)
        let buffer = ByteBuffer()
        var offset: Int = 0
        func note(_ reason: String) { cursor.damage = cursor.damage ?? .damaged(file: name.text, offset: offset, reason: reason) }
        /// False if the file ends early. Release 0.5.0 may still be appending to the last one.
        func load(_ count: Int, at start: Int) throws(StorageError) -> Bool {
            buffer.truncate(to: 0)
            if count <= size - start { try source.read(name, offset: start, count: count, into: buffer) }
            if buffer.count < count && (file != files.last || file.kind != .plain) { note("the file is truncated") }
            return buffer.count == count
        }
        guard try load(ArchiveFormat.fileHeaderBytes, at: 0) else { return true }
        if let problem = try format.problem(inFileHeader: buffer.view, of: file) {
            note(problem)
            return true
        }
        offset = ArchiveFormat.fileHeaderBytes
        while offset < size, try load(ArchiveFormat.blockHeaderBytes, at: offset) {
            guard let header = format.blockHeader(buffer.view) else {
                note("a block header has a wrong checksum")
                break
            }
            guard try load(header.byteCount, at: offset + ArchiveFormat.blockHeaderBytes) else { break }
            if let entries = format.entries(of: header, in: buffer.view) {
                if !cursor.pass(entries, to: body) { return false }
            } else {
                note("a block has a wrong checksum")
            }
            offset += ArchiveFormat.blockHeaderBytes + header.byteCount
            progress(cursor.bytesDone + offset, cursor.bytesTotal)
        }
        if let last = file.last, cursor.next <= last { note("the file is truncated") }
        return true
    }
}
