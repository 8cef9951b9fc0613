import Base
import Client
import Database
import RESP

/// The keys of one master that the import copies by value (docs/internals/live-import.md#json-documents).
///
/// The effect of a JSON write depends on the source's module and its settings, so the import leaves it out, and its key becomes
/// *stale*. It also leaves out any other write that names a stale key, and all keys of that write become stale. A name too many
/// only costs a copy, so it is safe to read a part of the stream twice. A write that may create a Bloom filter is left out too.
final class StaleKeys {
    struct Name: Hashable {
        let database: Int
        let key: [UInt8]
    }

    /// A position from which reading the stream again would make a key stale again.
    struct Origin {
        let offset: Int64
        let database: Int
    }

    /// The limit on the memory for the names.
    static let bytesMax: Int = 1 << 30
    private static let overheadBytes: Int = 128

    /// No later than the origin of any stale key; nil if there is none.
    private(set) var earliest: Origin?
    /// Counts the rounds that have begun. A round copies the keys that were stale at its start.
    private(set) var rounds: Int = 0
    var filters: ExactFilters = ExactFilters()
    private var origins: [Name: Origin] = [:]
    private var round: ArraySlice<Name> = []
    private var byteCount: Int = 0

    var isEmpty: Bool { origins.isEmpty }
    var isBetweenRounds: Bool { round.isEmpty }
    var names: some Collection<Name> { origins.keys }

    func contains(_ key: [UInt8], in database: Int) -> Bool { origins[Name(database: database, key: key)] != nil }

    func count(in database: Int) -> Int { origins.keys.count { $0.database == database } }

    // MARK: the stream

    static func isJSONCommand(_ name: ByteView) -> Bool { name.count > 5 && name.slice(0, 5).equalsIgnoringCase("json.") }

    /// Returns whether the import must leave a command out.
    ///
    /// - Parameter position: the last one between two transactions.
    func take(_ arguments: Arguments, in database: Int, at position: SourcePosition, _ table: CommandTable) throws(Failure)
        -> Bool
    {
        func name(_ index: Int) -> Name { Name(database: database, key: arguments[index].array) }
        let word: ByteView = arguments[0]
        let isRestore: Bool = word.equalsIgnoringCase("restore") && arguments.count > 3 && JSONComparison.isDocument(arguments[3])
        let isFilterWrite: Bool = ExactFilters.isFilterCommand(word) && arguments.count > 1
        if isFilterWrite && filters.contains(name(1)) { return false }
        if isRestore || isFilterWrite || StaleKeys.isJSONCommand(word) {
            let step: Int = word.equalsIgnoringCase("json.mset") ? 3 : arguments.count
            for index in stride(from: 1, to: arguments.count, by: step) {
                try add(name(index), Origin(offset: position.offset, database: position.database))
            }
            return true
        }
        guard earliest != nil || !filters.isEmpty, case .command(let command) = table.resolve(arguments),
            command.flags.contains(.write)
        else { return false }
        if command.name == "swapdb" { try swap([1, 2].compactMap { parseInteger(arguments[$0]).map { Int($0) } }) }
        var names: [Name] = command.routingKeys(in: arguments).map(name)
        if let transfer = KeyTransfer(command, arguments, in: database) {
            names.append(Name(database: transfer.database, key: transfer.destination))
        }
        filters.note(command, naming: names)
        // The patterns of SORT may read any key.
        let readsAny: Bool = command.name == "sort" && (2..<arguments.count).contains { arguments[$0].array.contains(0x2A) }
        guard let origin = readsAny ? earliest : names.lazy.compactMap({ self.origins[$0] }).first else { return false }
        for name in names { try add(name, origin) }
        return true
    }

    private func add(_ name: Name, _ origin: Origin) throws(Failure) {
        if origins[name] != nil { return }
        filters.remove(name)
        origins[name] = origin
        earliest = earliest ?? origin
        byteCount += name.key.count + StaleKeys.overheadBytes
        if byteCount > StaleKeys.bytesMax {
            throw Failure(
                "the names of the JSON documents and Bloom filters that wait to be copied exceed the limit of "
                    + "\(byteSize(Int64(StaleKeys.bytesMax))). Cancel the import, and use --scan")
        }
    }

    private func swap(_ databases: [Int]) throws(Failure) {
        for (name, origin) in origins where databases.contains(name.database) {
            for database in databases { try add(Name(database: database, key: name.key), origin) }
        }
    }

    // MARK: copying

    /// The next names of this round, or the first of a new one. They stay the next until `advance`. Their order is random, so the
    /// sizes of one page predict those of the next.
    func page(count: Int) -> [Name] {
        if round.isEmpty {
            round = Array(origins.keys)[...]
            earliest = origins.values.min { $0.offset < $1.offset }
            rounds += 1
        }
        return Array(round.prefix(count))
    }

    func advance(by count: Int) { round = round.dropFirst(count) }

    /// Call it once the batch has the key's value as of the stream's position.
    func remove(_ name: Name) {
        if origins.removeValue(forKey: name) != nil { byteCount -= name.key.count + StaleKeys.overheadBytes }
        if origins.isEmpty { earliest = nil }
    }

    /// What a shard stores for its position: a later importer resumes where it finds the stale keys again.
    func resumable(_ position: SourcePosition) -> SourcePosition {
        guard let earliest, earliest.offset < position.offset else { return position }
        return SourcePosition(
            id: position.id, offset: earliest.offset, database: earliest.database, extraBytes: position.end - earliest.offset)
    }
}
