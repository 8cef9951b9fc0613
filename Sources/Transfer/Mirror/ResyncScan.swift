import RESP

/// One pass over all keys of both servers, in steps. It yields Coracle's keys, and the keys that only Redis has.
///
/// SCAN may miss keys that are created or deleted meanwhile, but the `ChangeFeed` reports those.
struct ResyncScan {
    private struct Part {
        let database: Int
        let scansTarget: Bool
        /// Whether Redis had keys in this database, which may already be equal.
        let targetHasKeys: Bool
    }

    private static let scanCount: String = "1000"

    private var parts: [Part] = []
    private var cursor: String = "0"
    /// The number of names to scan on both servers, and the number scanned so far.
    let total: Int
    private(set) var done: Int = 0

    init(source: ServerInfo, target: ServerInfo) {
        let filled: [Int] = target.databases.map(\.number)
        // Deleting first keeps Redis's memory down.
        parts += filled.map { Part(database: $0, scansTarget: true, targetHasKeys: true) }
        parts += source.databases.map { Part(database: $0.number, scansTarget: false, targetHasKeys: filled.contains($0.number)) }
        total = source.keyCount + target.keyCount
    }

    /// Selects a database and returns its next names to copy; nil at the end.
    mutating func next(_ copier: KeyCopier) throws(MirrorError) -> (names: [[UInt8]], targetHasKeys: Bool)? {
        guard let part = parts.first else { return nil }
        try copier.select(part.database)
        let link: MirrorLink = part.scansTarget ? copier.target : copier.source
        guard let reply = try link.ask("SCAN", cursor, "COUNT", ResyncScan.scanCount).elements, reply.count == 2,
            let next = reply[0].text, let keys = reply[1].elements
        else { throw .fatal("\(link.name) did not answer SCAN with a cursor and keys") }
        var names: [[UInt8]] = []
        for case .bulk(let name) in keys { names.append(name) }
        cursor = next
        done += names.count
        if cursor == "0" { parts.removeFirst() }
        return (part.scansTarget ? try copier.missing(names) : names, part.targetHasKeys)
    }
}
