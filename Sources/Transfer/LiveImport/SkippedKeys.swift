import Base
import Client
import Database
import RESP

/// The names of one master's keys that `--skip-unsupported` leaves out (docs/internals/live-import.md#skipping-keys).
///
/// The stream doesn't say when such a key is created or emptied. So it only ever makes a name *uncertain*, which is also safe if a
/// part of it is read twice. `SkippedKeyCheck` then asks the master.
final class SkippedKeys {
    /// The limit on the memory for the names.
    static let bytesMax: Int = 1 << 30
    private static let overheadBytes: Int = 96
    private static let reportedCommandsMax: Int = 100

    private struct Names {
        /// With their types.
        var certain: [[UInt8]: String] = [:]
        var uncertain: Set<[UInt8]> = []
        /// Uncertain ones that the stream has not named since `beginCheck`.
        var asked: Set<[UInt8]> = []

        var count: Int { certain.count + uncertain.count + asked.count }
        var all: [[UInt8]] { Array(certain.keys) + uncertain + asked }

        func contains(_ name: [UInt8]) -> Bool { certain[name] != nil || uncertain.contains(name) || asked.contains(name) }
    }

    /// Whether every skipped key has its name here. It is false after a resume, until the master has been scanned.
    var isComplete: Bool = false
    /// Counts the SWAPDB commands, which invalidate a scan.
    private(set) var swaps: Int = 0
    private var databases: [Names] = Array(repeating: Names(), count: ImportCommand.databases)
    private var byteCount: Int = 0
    private var droppedCommands: Set<String> = []
    private var unreportedCommands: [String] = []

    /// The least and the greatest possible number of skipped keys.
    func count(in database: Int) -> ClosedRange<Int> { databases[database].certain.count...databases[database].count }

    /// The certain keys by type, with the lowest name as an example.
    func summarize(into types: inout [String: (count: Int, example: [UInt8])]) {
        for names in databases {
            for (name, type) in names.certain {
                let earlier: (count: Int, example: [UInt8]) = types[type] ?? (0, name)
                types[type] = (earlier.count + 1, name.lexicographicallyPrecedes(earlier.example) ? name : earlier.example)
            }
        }
    }

    // MARK: the RDB file

    func beginLoad() {
        databases = databases.map { _ in Names() }
        byteCount = 0
        isComplete = true
    }

    func add(_ name: [UInt8], type: String, in database: Int) throws(Failure) {
        try suspect(name, in: database)
        databases[database].uncertain.remove(name)
        databases[database].certain[name] = type
    }

    // MARK: the stream

    /// Makes a name uncertain, whether it is known or not.
    func suspect(_ name: [UInt8], in database: Int) throws(Failure) {
        guard databases.indices.contains(database) else { return }
        let wasKnown: Bool =
            databases[database].certain.removeValue(forKey: name) != nil || databases[database].asked.remove(name) != nil
        guard databases[database].uncertain.insert(name).inserted, !wasKnown else { return }
        byteCount += name.count + SkippedKeys.overheadBytes
        if byteCount > SkippedKeys.bytesMax {
            throw Failure(
                "the names of the skipped keys exceed the limit of \(byteSize(Int64(SkippedKeys.bytesMax))); remove some of those keys"
            )
        }
    }

    /// Whether the source may have a skipped key of that name, at the position of the stream.
    func mayInclude(_ name: ByteView, in database: Int) -> Bool {
        databases.indices.contains(database) && (!isComplete || databases[database].contains(name.array))
    }

    /// Notes a command that is imported, and may remove or replace skipped keys.
    func note(_ command: Command, _ arguments: Arguments, in database: Int) throws(Failure) {
        guard databases.indices.contains(database) else { return }
        switch command.name {
        case "flushdb": try suspectAll(of: database, in: database)
        case "flushall": for number in databases.indices { try suspectAll(of: number, in: number) }
        case "swapdb":
            swaps += 1
            let pair: [Int] = [1, 2].compactMap { parseInteger(arguments[$0]).map { Int($0) } }.filter(databases.indices.contains)
            for first in pair { for second in pair { try suspectAll(of: first, in: second) } }
        default:
            if databases[database].count == 0 { return }
            for index in command.routingKeys(in: arguments) { try suspectIfKnown(arguments[index].array, in: database) }
        }
    }

    func suspectIfKnown(_ name: [UInt8], in database: Int) throws(Failure) {
        if databases.indices.contains(database) && databases[database].contains(name) { try suspect(name, in: database) }
    }

    private func suspectAll(of source: Int, in database: Int) throws(Failure) {
        for name in databases[source].all { try suspect(name, in: database) }
    }

    func noteDropped(command name: ByteView) {
        if droppedCommands.count == SkippedKeys.reportedCommandsMax { return }
        let text: String = name.slice(0, min(name.count, 100)).text.uppercased()
        if droppedCommands.insert(text).inserted { unreportedCommands.append(text) }
    }

    /// The commands that were dropped for the first time since the last call.
    func takeDroppedCommands() -> [String] { exchange(&unreportedCommands, with: []) }

    // MARK: asking the master

    /// Returns the uncertain names.
    func beginCheck(of database: Int) -> [[UInt8]] {
        let uncertain: Set<[UInt8]> = exchange(&databases[database].uncertain, with: [])
        databases[database].asked.formUnion(uncertain)
        return Array(databases[database].asked)
    }

    /// Takes a reply to TYPE, once the stream has been read up to that reply. It is outdated if the stream has named the key again.
    func settle(_ name: [UInt8], type: String, in database: Int) {
        guard databases[database].asked.remove(name) != nil else { return }
        if UnsupportedTypes.includes(type) {
            databases[database].certain[name] = type
        } else {
            byteCount -= name.count + SkippedKeys.overheadBytes
        }
    }
}
