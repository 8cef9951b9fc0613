import Base
import CLinux
import Client
import Compression
import Consensus
import Database
import Glibc
import Restoring
import Storage

/// Appends entries to a log archive, durably. Every file appears whole and never changes, so the archive can be copied at any time.
///
/// New entries go into a small tail file at once, and later into a sealed file together with others (`ArchiveFile`).
final class ArchiveWriter {
    /// The entry that the archive needs next; nil while the archive is empty.
    private(set) var next: LogIndex?
    /// The entry before `next`, if the archive has it.
    private(set) var last: Entry?
    let name: ArchiveDirectory.Name
    let path: String
    private let backups: String
    private let format: ArchiveFormat
    /// The next sealed file.
    private var unsealed: (first: LogIndex, since: Instant, content: ByteBuffer)?
    /// When tail files were last checked, and the first entry that was not sealed then.
    private var sweep: (time: Instant, index: LogIndex) = (monotonicNow(), .zero)
    /// Of the tail files that were written since the last deletion.
    private var tailBytes: Int = 0
    private var newestPath: String?
    /// A sealed file was deleted, perhaps before the remote got it. The caller resets this.
    var hasLostSealedFile: Bool = false
    private var newestOrphan: LogIndex = .zero

    private static let sealBytes: Int = 8 << 20
    /// Only sealed files go to the remote, so this is most of its lag.
    private static let sealInterval: Nanoseconds = .milliseconds(20_000)
    /// A tail file outlives its sealing by at least this time, for a copying tool that has listed it but not the sealed file.
    private static let sweepInterval: Nanoseconds = .milliseconds(60_000)
    /// How long a program that has listed the archive may take to copy it.
    private static let copyMilliseconds: Int64 = 600_000
    /// Beyond this, tail files are deleted even during a copy. Each counts as at least `tailFileBytesMin`, which bounds their number.
    private static let tailBytesMax: Int = 1 << 30
    private static let tailFileBytesMin: Int = 64 << 10

    /// Creates the archive's directory, or finds the last intact entry in it.
    init(_ name: ArchiveDirectory.Name, in backups: String) throws(Failure) {
        self.name = name
        self.backups = backups
        path = "\(backups)/\(ArchiveDirectory.folder(of: name, in: backups))"
        format = ArchiveFormat(clusterID: name.clusterID)
        try continueUnshardedArchive()
        try createDirectory()
        try resume(ArchiveDirectory(name, in: backups))
    }

    /// Reads the tail files that a crash has left unsealed, or else the last file.
    private func resume(_ directory: ArchiveDirectory) throws(Failure) {
        // Left by a crash on a file system without unnamed files.
        for name in try directoryEntries(path) where name.hasSuffix(".tmp") && UInt64(name.prefix(20)) != nil {
            unlink("\(path)/\(name)")
        }
        let all: [ArchiveFile] = try directory.log().files
        let files: [ArchiveFile] = all.suffix(max(1, all.reversed().prefix { $0.kind == .tail }.count))
        guard let oldest = files.first, let newest = files.last else { return }
        if newest.kind == .plain { try sync("\(path)/\(newest.name)") }
        var entries: [Entry] = []
        var hasGap: Bool = false
        try directory.read(from: oldest.first, showsProgress: false) { item in
            switch item {
            case .gap: hasGap = true
            case .entry(let entry): if newest.kind == .plain { entries = [entry] } else if !hasGap { entries.append(entry) }
            }
        }
        last = entries.last
        let next: LogIndex = last?.index.next ?? oldest.first
        self.next = next
        newestPath = "\(path)/\(newest.name)"
        // Their names would hide the entries that are fetched again.
        let unusable: [ArchiveFile] = files.filter { $0.last ?? .zero >= next }
        if newest.kind != .tail && unusable.isEmpty { return }
        if entries.isEmpty { try mark(next) } else { addToUnsealed(entries) }
        try seal()
        for file in unusable where rename("\(path)/\(file.name)", "\(path)/\(file.name).damaged") != 0 {
            throw .system("can't rename '\(path)/\(file.name)'")
        }
    }

    /// Whether the file that this writer continues is gone.
    var hasLostFile: Bool { newestPath.map(isAbsent) ?? false }

    /// When a cluster becomes sharded, its log continues as that of shard 0.
    private func continueUnshardedArchive() throws(Failure) {
        guard name.shard == .first, name.identity != 0 else { return }
        let own: [ArchiveDirectory] = try ArchiveDirectory.all(in: backups, of: name.clusterID).filter { $0.shard == .first }
        guard own.count == 1, own[0].identity == 0 else { return }
        if rename(own[0].path, path) != 0 { throw .system("can't rename '\(own[0].path)' to '\(path)'") }
    }

    private func createDirectory() throws(Failure) {
        if mkdir(path, 0o700) != 0 && errno != EEXIST { throw .system("can't create the directory '\(path)'") }
        try syncDirectory(backups)
    }

    /// A killed process may have left its last block in the page cache only.
    private func sync(_ path: String) throws(Failure) {
        let descriptor: Int32 = open(path, O_RDONLY | O_CLOEXEC)
        defer { if descriptor >= 0 { Glibc.close(descriptor) } }
        if descriptor < 0 || fsync(descriptor) != 0 { throw .system("can't sync '\(path)'") }
    }

    /// The free space on the archive's disk; nil if it is unknown.
    var freeBytes: Int? {
        var usage = statvfs()
        return statvfs(path, &usage) == 0 ? Int(clamping: usage.f_bavail) * Int(usage.f_frsize) : nil
    }

    /// Continues at a later entry. The empty file records that position across a restart.
    func skip(to index: LogIndex) throws(Failure) {
        check(next.map { $0 < index } ?? true, "the archive skips forward")
        try seal()
        try mark(index)
        (next, last) = (index, nil)
    }

    private func mark(_ index: LogIndex) throws(Failure) {
        try createDirectory()
        let header: ByteBuffer = ByteBuffer()
        format.appendFileHeader(first: index, to: header)
        defer { withExtendedLifetime(header) {} }
        try write(ArchiveFile(first: index)) { output throws(Failure) in try output.write(header.view) }
    }

    func append(_ entries: [Entry]) throws(Failure) {
        check(entries.first?.index == next && !entries.isEmpty, "entries are archived in order")
        let buffer: ByteBuffer = ByteBuffer()
        format.appendFileHeader(first: entries[0].index, to: buffer)
        format.appendBlock(entries, to: buffer)
        defer { withExtendedLifetime(buffer) {} }
        let file: ArchiveFile = ArchiveFile(entries[0].index...entries[entries.count - 1].index, isSealed: false)
        try write(file) { output throws(Failure) in try output.write(buffer.view) }
        tailBytes += max(buffer.count, Self.tailFileBytesMin)
        addToUnsealed(entries)
    }

    private func addToUnsealed(_ entries: [Entry]) {
        let content: ByteBuffer = unsealed?.content ?? ByteBuffer()
        if unsealed == nil {
            unsealed = (entries[0].index, monotonicNow(), content)
            format.appendFileHeader(first: entries[0].index, to: content)
        }
        format.appendBlock(entries, to: content)
        last = entries.last
        next = last?.index.next
    }

    // MARK: sealing

    var isSealed: Bool { unsealed == nil }

    /// Call before each `append`.
    ///
    /// - Parameter reserveBytes: the free disk space below which archiving pauses.
    func sealIfDue(reserveBytes: Int) throws(Failure) {
        let now: Instant = monotonicNow()
        if let unsealed, unsealed.content.count >= Self.sealBytes || now - unsealed.since >= Self.sealInterval { try seal() }
        if now - sweep.time < Self.sweepInterval { return }
        let index: LogIndex = exchange(&sweep, with: (now, unsealed?.first ?? next ?? .zero)).index
        let hasSpace: Bool = tailBytes < min(Self.tailBytesMax, (freeBytes ?? .max) - reserveBytes)
        try removeTailFiles(before: index, waitsForCopy: hasSpace)
    }

    /// Whether another program has listed the archive lately. Coracle's own listings don't change the access time.
    private var mayBeCopied: Bool {
        var status: stat = stat()
        return stat(path, &status) == 0 && Int64(status.st_atim.tv_sec) > (wallMilliseconds() - Self.copyMilliseconds) / 1000
    }

    /// Writes the entries of the tail files as one compressed file.
    func seal() throws(Failure) {
        guard let (first, _, content) = unsealed, let last else { return }
        let bytes: [UInt8] = withExtendedLifetime(content) { Compressor.compress(content.view) }
        try write(ArchiveFile(first...last.index, isSealed: true)) { output throws(Failure) in try output.write(bytes) }
        unsealed = nil
    }

    /// Leaves no tail files.
    func close() throws(Failure) {
        try seal()
        if let next { try removeTailFiles(before: next, waitsForCopy: false) }
    }

    private func removeTailFiles(before index: LogIndex, waitsForCopy: Bool) throws(Failure) {
        if index == .zero { return }
        let directory: ArchiveDirectory = try ArchiveDirectory(name, in: backups)
        // A tail file is needed again if its sealed file was deleted.
        let needed: [ArchiveFile] = try directory.log().files.filter { $0.kind == .tail }
        if let orphan = needed.last(where: { $0.first < index })?.first, orphan > newestOrphan {
            newestOrphan = orphan
            hasLostSealedFile = true
        }
        if waitsForCopy && mayBeCopied { return }
        tailBytes = 0
        try directory.removeFiles { $0.kind == .tail && $0.first < index && !needed.contains($0) }
    }

    /// A file that already has this name is left from a failed write, so it is replaced.
    private func write(_ file: ArchiveFile, _ fill: (NewFile) throws(Failure) -> Void) throws(Failure) {
        let target: String = "\(path)/\(file.name)"
        let output: NewFile = try NewFile(target, replaces: fileExists(target))
        try fill(output)
        try output.finish()
        newestPath = target
    }
}
