import DistributedSnapshot

/// The name of a directory created by `kvctl snapshot schedule`: `<timestamp>-<snapshot ID>`, plus "-partial" if parts are
/// missing.
///
/// The name is `<timestamp>.unfinished` during the download, and gets the suffix ".removing" during deletion.
package struct BackupName: Comparable, Sendable {
    /// The time of the snapshot, in the format of `UTC.name`.
    package var timestamp: String
    /// Nil while the snapshot is unfinished.
    package var id: SnapshotID?
    package var isPartial = false
    package var isRemoving = false

    package init(timestamp: String, id: SnapshotID? = nil, isPartial: Bool = false, isRemoving: Bool = false) {
        self.timestamp = timestamp
        self.id = id
        self.isPartial = isPartial
        self.isRemoving = isRemoving
    }

    private static let unfinished = ".unfinished"
    private static let partial = "-partial"
    private static let removing = ".removing"

    /// Nil if the name does not follow this scheme.
    package init?(_ name: String) {
        guard name.utf8.count >= 16 else { return nil }
        timestamp = String(name.prefix(16))
        let digits = timestamp.utf8.enumerated().allSatisfy { place, byte in
            switch place {
            case 8: byte == UInt8(ascii: "T")
            case 15: byte == UInt8(ascii: "Z")
            default: byte >= UInt8(ascii: "0") && byte <= UInt8(ascii: "9")
            }
        }
        if !digits || timestamp.utf8.count != 16 { return nil }
        var rest = name.dropFirst(16)
        if rest == BackupName.unfinished { return }
        if rest.hasSuffix(BackupName.removing) {
            isRemoving = true
            rest = rest.dropLast(BackupName.removing.count)
        }
        if rest.hasSuffix(BackupName.partial) {
            isPartial = true
            rest = rest.dropLast(BackupName.partial.count)
        }
        guard rest.first == "-", let number = UInt64(rest.dropFirst()), number > 0, rest.dropFirst() == "\(number)" else {
            return nil
        }
        id = SnapshotID(number)
    }

    package var text: String {
        guard let id else { return timestamp + BackupName.unfinished }
        return "\(timestamp)-\(id)" + (isPartial ? BackupName.partial : "") + (isRemoving ? BackupName.removing : "")
    }

    /// Whether the snapshot is fully stored and not being deleted.
    package var isStored: Bool { id != nil && !isRemoving }

    /// The snapshots to delete according to `retention`, oldest first.
    ///
    /// - Parameter newest: the snapshot just taken. Only snapshots of its kind (complete or partial) are candidates, so a partial
    ///   snapshot never displaces a complete one.
    package static func surplus(_ names: [BackupName], _ retention: Retention, newest: BackupName) -> [BackupName] {
        let older: [BackupName] = names.filter { $0.isStored && $0.isPartial == newest.isPartial && $0 != newest }.sorted()
        let kept: Set<Int> = retention.kept(of: (older + [newest]).map { Int64(clamping: $0.id?.milliseconds ?? 0) })
        return older.indices.filter { !kept.contains($0) }.map { older[$0] }
    }

    /// By ID, which increases even if clocks jump.
    package static func < (a: BackupName, b: BackupName) -> Bool {
        (a.id?.rawValue ?? 0, a.timestamp) < (b.id?.rawValue ?? 0, b.timestamp)
    }
}
