/// One pass over all keys of both sides, in steps. It yields the source's keys, and the keys that only the target has.
///
/// SCAN may miss keys that are created or deleted meanwhile, but the `ChangeFeed` reports those.
struct ResyncScan {
    private struct Part {
        let link: MirrorLink
        let database: Int
        let scansTarget: Bool
        /// Whether the target had keys in this database, which may already be equal.
        let targetHasKeys: Bool
    }

    private var parts: [Part] = []
    /// That of the first part, once it has begun.
    private var scan: KeyScan?
    /// The number of names to scan on both sides, and the number scanned so far.
    let total: Int
    private(set) var done: Int = 0

    init(_ copier: KeyCopier, source: DatabaseSizes, target: DatabaseSizes) {
        // Deleting first keeps the target's memory down.
        for database in target.keys.ordered() {
            parts += copier.target.links.map { Part(link: $0, database: database, scansTarget: true, targetHasKeys: true) }
        }
        for database in source.keys.ordered() {
            let isFilled: Bool = target[database] != nil
            parts += copier.source.links.map { Part(link: $0, database: database, scansTarget: false, targetHasKeys: isFilled) }
        }
        total = source.keyCount + target.keyCount
    }

    /// Selects a database and returns its next names to copy; nil at the end.
    mutating func next(_ copier: KeyCopier) throws(MirrorError) -> (names: [[UInt8]], targetHasKeys: Bool, isOfSource: Bool)? {
        guard let part = parts.first else { return nil }
        try copier.select(part.database)
        var current: KeyScan = scan ?? KeyScan(database: part.database)
        let names: [[UInt8]] = try part.link.nextPage(of: &current)
        done += names.count
        scan = current.isDone ? nil : current
        if current.isDone { parts.removeFirst() }
        return (part.scansTarget ? try copier.missing(names) : names, part.targetHasKeys, !part.scansTarget)
    }
}
