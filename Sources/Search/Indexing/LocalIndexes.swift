import Base

/// The indexes of one node. It shares background work and memory between them.
package final class LocalIndexes {
    final class Entry {
        let name: [UInt8]
        let definition: IndexDefinition
        /// Nil while it doesn't fit into memory.
        fileprivate(set) var index: Index?
        /// Its size when it was given up.
        fileprivate var excessiveBytes: Int = 0

        fileprivate init(name: [UInt8], _ definition: IndexDefinition) {
            self.name = name
            self.definition = definition
        }
    }

    private var entries: [Entry] = []
    /// Its owners are positions in `entries`.
    private var prefixes: PrefixTable = PrefixTable()
    /// Indexes that are freed in steps.
    private var retired: [Index] = []
    private var limitBytes: Int = .max
    private var seed: UInt64 = 0
    /// The entry that gets the next background work.
    private var turn: Int = 0

    package init() {}

    /// Keeps the indexes whose definitions are unchanged. A malformed definition gets none.
    ///
    /// - Parameter seed: for hashes. No result depends on it.
    package func define(_ definitions: [(name: [UInt8], value: [UInt8])], seed: UInt64) {
        self.seed = seed
        var old: [[UInt8]: Entry] = [:]
        for entry in entries { old[entry.name] = entry }
        let previous: [Entry] = entries
        entries = definitions.compactMap { name, encoded in
            if old[name]?.definition.encoded == encoded { return old.removeValue(forKey: name) }
            guard let definition = try? IndexDefinition(encoded: encoded) else { return nil }
            let entry: Entry = Entry(name: name, definition)
            restart(entry)
            return entry
        }
        for entry in previous where old[entry.name] != nil { retire(entry) }
        prefixes = PrefixTable(entries.map(\.definition.prefixes))
    }

    func entry(named name: [UInt8]) -> Entry? { entries.first { $0.name == name } }

    private func retire(_ entry: Entry) { if let index = entry.index.take(), index.cursor != 0 { retired.append(index) } }

    private func restart(_ entry: Entry) {
        retire(entry)
        entry.index = Index(entry.definition, seed: seed)
    }

    // MARK: changes

    package var allPrefixes: [[UInt8]] { entries.flatMap(\.definition.prefixes) }

    package func willChange(_ key: ByteView) {
        prefixes.forEachOwner(of: key) { if entries[$0].index?.note(key) == false { restart(entries[$0]) } }
    }

    package func willChangeAllKeys() { entries.forEach(restart) }

    package var hasWork: Bool { !retired.isEmpty || entries.contains { $0.index?.isCurrent == false } }

    /// Frees and updates indexes for about that many steps.
    package func work(steps: Int, _ source: some DocumentSource) {
        let meter: WorkMeter = WorkMeter(stepsMax: steps)
        while !meter.isExhausted, let index = retired.last { if !index.discard(meter) { retired.removeLast() } }
        for _ in entries.indices where !meter.isExhausted {
            turn = (turn + 1) % entries.count
            catchUp(entries[turn], source, meter)
        }
    }

    /// Makes writes wait for the indexes if they outpace the background work. Otherwise the first query after a bulk load would fail.
    package func keepUp(_ source: some DocumentSource) {
        let meter: WorkMeter = WorkMeter(stepsMax: 15 * SearchLimits.briefStepsMax)
        for entry in entries where entry.index?.hasNotes == true {
            // One key in any case, to learn what the current documents cost.
            catchUp(entry, source, WorkMeter(stepsMax: 0))
            catchUp(entry, source, meter, while: \.isBehind)
        }
    }

    /// Continues until the index is current, it is given up, or the meter is exhausted.
    func catchUp(
        _ entry: Entry, _ source: some DocumentSource, _ meter: WorkMeter, while hasWork: (Index) -> Bool = { !$0.isCurrent }
    ) {
        guard let index = entry.index, hasWork(index) else { return }
        var room: Int = limitBytes - (usedBytes - index.memoryBytes)
        while entry.index != nil && hasWork(index) && !meter.isExhausted {
            index.catchUp(source, meter)
            if index.memoryBytes <= room { continue }
            shed()
            room = limitBytes - (usedBytes - index.memoryBytes)
        }
    }

    // MARK: memory

    private var usedBytes: Int { entries.reduce(0) { $0 + ($1.index?.memoryBytes ?? 0) } }
    package var memoryBytes: Int { retired.reduce(usedBytes) { $0 + $1.memoryBytes } }
    package var oversizedCount: Int { entries.count { $0.index == nil } }

    /// An index that was given up gets another try once there is room for half as much again, so the tries don't repeat without end.
    package func limitMemory(to bytes: Int) {
        limitBytes = bytes
        shed()
        if !retired.isEmpty || entries.contains(where: { $0.index?.cursor != nil }) { return }
        let room: Int = bytes - usedBytes
        if let entry = entries.first(where: { $0.index == nil && $0.excessiveBytes + $0.excessiveBytes / 2 < room }) {
            restart(entry)
        }
    }

    /// Gives up the largest indexes until the others fit.
    private func shed() {
        while usedBytes > limitBytes, let largest = entries.max(by: { $0.index?.memoryBytes ?? 0 < $1.index?.memoryBytes ?? 0 }) {
            largest.excessiveBytes = largest.index?.memoryBytes ?? 0
            retire(largest)
        }
    }
}
