import Base
import DistributedSnapshot
import Storage

/// A node's list of distributed snapshots: their outcomes, the files of its own parts, and the manifests of those that it
/// initiated.
final class SnapshotArchive {
    /// One snapshot as this node knows it.
    struct Item {
        let id: SnapshotID
        /// When this node heard of it, by its wall clock.
        let wall: WallTime
        /// The summary of this node's part, once the part is complete.
        var summary: PartSummary?
        /// The sizes of the files on disk, in bytes; nil if the file does not exist.
        var partBytes: Int?
        var manifestBytes: Int?
        /// The encoded `PartOutline`, while the part exists. A restart loses it.
        var outline: [UInt8]?
        /// The manifest file can't be read. It is never served, and is deleted with the snapshot's other files.
        var hasDamagedManifest = false
        /// Set only on the initiator.
        var manifest: SnapshotManifest?
        /// Nil while the snapshot is open, or if it dates from an earlier incarnation and another node initiated it.
        var outcome: SnapshotOutcome?
        /// Found on disk at start-up.
        var isFromEarlierIncarnation = false

        var files: [FileName] {
            (partBytes == nil ? [] : [SnapshotFile.part(id).name])
                + (manifestBytes == nil && !hasDamagedManifest ? [] : [SnapshotFile.manifest(id).name])
        }

        var hasEnded: Bool { outcome != nil || isFromEarlierIncarnation }
    }

    /// The number of snapshots that are remembered. It exceeds the participant's limit of 64 open ones.
    static let itemsMax = 128

    /// Oldest first.
    private(set) var items: [Item] = []
    /// Files to delete.
    private(set) var toDiscard: [FileName] = []
    /// The parts that are being written (`SnapshotPartWriter`).
    private(set) var jobs: [SnapshotPartJob] = []
    private(set) var space: SnapshotSpace = SnapshotSpace()
    /// The newest snapshot whose part a client has downloaded to its end, in this incarnation.
    private(set) var newestFetched: SnapshotID?

    /// Bytes of the stored parts.
    var partBytes: Int { items.reduce(0) { $0 + ($1.partBytes ?? 0) } }

    subscript(id: SnapshotID) -> Item? { items.first { $0.id == id } }

    // MARK: parts that are being written

    func addJob(_ job: SnapshotPartJob) { jobs.append(job) }
    func removeJob(_ job: SnapshotPartJob) { jobs.removeAll { $0 === job } }

    // MARK: disk space (`SnapshotSpace`)

    func noteWritten(bytes: Int) { space.wrote(bytes) }
    func noteRemovalRequested(through operation: UInt64) { space.requestedRemoval(through: operation) }
    func noteCompleted(_ operation: UInt64) { space.completed(operation) }
    /// Returns the bytes that a new measurement counts as used although they are about to be free.
    func noteMeasurement() -> Int { space.measured() }

    // MARK: snapshots

    /// Lists the snapshot files on disk at start-up. Only the manifests, which are small, are opened.
    func recover(_ names: [FileName], size: (FileName) -> Int?, manifest: (FileName) -> SnapshotManifest?, now: Now) {
        for name in names.ordered(by: { $0.text < $1.text }) {
            if let unfinished = SnapshotFile.unfinished(name) { toDiscard.append(unfinished) }
            guard let file = SnapshotFile(name) else { continue }
            switch file {
            case .part(let id):
                addIfNew(id, now)
                change(id) { $0.partBytes = size(name) }
            case .manifest(let id):
                addIfNew(id, now)
                guard let found = manifest(name), found.id == id else {
                    change(id) { $0.hasDamagedManifest = true }
                    continue
                }
                change(id) {
                    $0.manifestBytes = size(name)
                    $0.manifest = found
                    $0.outcome = found.outcome
                }
            }
        }
        for index in items.indices { items[index].isFromEarlierIncarnation = true }
        items = items.ordered { $0.id < $1.id }
        trim()
    }

    func record(_ id: SnapshotID, now: Now) {
        check(self[id] == nil, "a snapshot is recorded once")
        addIfNew(id, now)
        trim()
    }

    func noteFetched(part id: SnapshotID) { newestFetched = max(newestFetched ?? id, id) }

    func partCreated(_ part: SnapshotPart) { change(part.id) { $0.summary = part.summary } }

    func stored(part id: SnapshotID, bytes: Int, outline: PartOutline? = nil) {
        change(id) {
            $0.partBytes = bytes
            $0.outline = outline?.encoded
        }
        trim()
    }

    func stored(manifest id: SnapshotID, bytes: Int) {
        change(id) { $0.manifestBytes = bytes }
        trim()
    }

    /// Stores the manifest of a snapshot that this node initiated.
    func conclude(_ manifest: SnapshotManifest, now: Now) {
        addIfNew(manifest.id, now)
        change(manifest.id) { $0.manifest = manifest }
    }

    /// Ends a snapshot. The files of an aborted one are deleted. If the outcome is unknown, the part is kept: it was reported,
    /// and the initiator's manifest may list it.
    func end(_ id: SnapshotID, _ outcome: SnapshotOutcome, now: Now) {
        addIfNew(id, now)
        change(id) { $0.outcome = outcome }
        if outcome == .aborted { dropFiles(id) }
        trim()
    }

    /// Forgets a finished snapshot and deletes its files.
    func remove(_ id: SnapshotID) {
        dropFiles(id)
        items.removeAll { $0.id == id }
    }

    /// Drops the oldest part of a finished snapshot to free disk space; nil if there is none. The small manifest stays, so that the other
    /// nodes' parts can still be fetched.
    func dropOldestPart() -> (id: SnapshotID, bytes: Int)? {
        guard let item = items.first(where: { $0.hasEnded && $0.partBytes != nil }), let bytes = item.partBytes else {
            return nil
        }
        toDiscard.append(SnapshotFile.part(item.id).name)
        space.dropped(bytes)
        change(item.id) {
            $0.partBytes = nil
            $0.outline = nil
        }
        return (item.id, bytes)
    }

    func takeDiscarded() -> [FileName] {
        if toDiscard.isEmpty { return [] }
        defer { toDiscard.removeAll() }
        return toDiscard
    }

    private func dropFiles(_ id: SnapshotID) {
        toDiscard += self[id]?.files ?? []
        space.dropped(self[id]?.partBytes ?? 0)
        change(id) {
            $0.partBytes = nil
            $0.outline = nil
            $0.manifestBytes = nil
            $0.hasDamagedManifest = false
        }
    }

    private func addIfNew(_ id: SnapshotID, _ now: Now) {
        if self[id] == nil { items.append(Item(id: id, wall: now.wall)) }
    }

    private func change(_ id: SnapshotID, _ body: (inout Item) -> Void) {
        guard let index = items.firstIndex(where: { $0.id == id }) else { return }
        body(&items[index])
    }

    /// Enforces the limits: deletes the files of old finished snapshots, then forgets the oldest finished ones.
    private func trim() {
        var kept = 0
        for item in items.reversed() where item.hasEnded && !item.files.isEmpty {
            if kept == SnapshotFile.keptMax {
                dropFiles(item.id)
            } else if item.partBytes != nil || item.manifestBytes != nil {
                kept += 1
            }
        }
        // The manifest of a large cluster takes several MiB, and a part's summary grows with the nodes too.
        let large: [Item] = items.filter {
            $0.hasEnded
                && ($0.manifest?.parts.count ?? 0 > SnapshotOptions.smallManifestParticipantsMax
                    || $0.summary?.sources.count ?? 0 >= SnapshotOptions.unabridgedParticipantsMax)
        }
        for item in large.dropLast(SnapshotFile.keptMax) where item.files.isEmpty { remove(item.id) }
        while items.count > SnapshotArchive.itemsMax, let oldest = items.first(where: \.hasEnded) { remove(oldest.id) }
        check(items.count <= SnapshotArchive.itemsMax, "the archive stays within its limit")
    }
}
