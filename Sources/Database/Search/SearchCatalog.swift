import Base
import RESP

/// The replicated part of search: the definitions of the indexes, and their aliases. Only the `SearchEngine` looks into a
/// definition.
///
///     key: UInt8 `Kind` | name        value: a definition, or the name of an alias's index
package struct SearchCatalog {
    package enum Kind: UInt8 {
        case index = 0x69
        case alias = 0x61
    }

    /// Of each kind.
    package static let countMax: Int = 1024
    package static let nameBytesMax: Int = 1024
    package static let definitionBytesMax: Int = 64 << 10

    private let execution: Execution

    package init(_ execution: Execution) { self.execution = execution }

    package func value(_ kind: Kind, _ name: [UInt8]) -> [UInt8]? {
        ([kind.rawValue] + name).withView { execution.systemValue(.searchIndex, $0)?.array }
    }

    /// Ordered by name.
    package func all(_ kind: Kind) -> [(name: [UInt8], value: [UInt8])] {
        var found: [(name: [UInt8], value: [UInt8])] = []
        execution.forEachSystemKey(.searchIndex) { key, value, _ in
            if key[0] == kind.rawValue { found.append((key.dropFirst(1).array, value.array)) }
        }
        return found.ordered { $0.name.lexicographicallyPrecedes($1.name) }
    }

    /// - Parameter value: nil removes the entry, and an index's aliases with it.
    package func set(_ kind: Kind, _ name: [UInt8], to value: [UInt8]?) {
        if kind == .index && value == nil {
            for alias in all(.alias) where alias.value == name { store([Kind.alias.rawValue] + alias.name, nil) }
        }
        store([kind.rawValue] + name, value)
        if kind == .index { follow() }
    }

    private func store(_ key: [UInt8], _ value: [UInt8]?) {
        key.withView { key in
            guard let value else {
                _ = execution.removeSystemKey(.searchIndex, key)
                return
            }
            value.withView { execution.setSystemKey(.searchIndex, key, $0) }
        }
    }

    fileprivate func follow() {
        let hasIndexes: Bool = !all(.index).isEmpty
        if !hasIndexes && execution.local.search.engine == nil { return }
        execution.searchEngine.definitionsChanged(execution)
        execution.keyspaces[0].searchFeed = hasIndexes ? SearchFeed(execution.searchEngine) : nil
    }

    /// As in Redis, a flush of database 0 drops all indexes. Shard 0 alone decides, and sends the drops in order with the other
    /// settings. Otherwise a flush could overtake an FT.CREATE in some shards.
    package func dropAllAfterFlush() {
        if execution.shard.map({ $0.record.shard != .first }) == true || all(.index).isEmpty { return }
        if execution.savepoint.isOpen { execution.savepoint.atCommit(dropAll) } else { dropAll() }
    }

    private func dropAll() {
        let command: Arguments = Arguments()
        for (name, _) in all(.index) {
            for alias in all(.alias) where alias.value == name { store([Kind.alias.rawValue] + alias.name, nil) }
            store([Kind.index.rawValue] + name, nil)
            if !execution.isSharded { continue }
            // The last argument stands for the number of checked shards, which only shard 0 reads.
            command.replace(with: [Array("ft.dropindex".utf8), name, []])
            execution.relaySetting(command: command)
        }
        follow()
    }

    // MARK: for `SettingsCopy`

    func copy(_ key: ByteView, _ value: ByteView) {
        guard execution.clusterVersion >= .search, SearchCatalog.isValid(key, value), let kind = Kind(rawValue: key[0]),
            all(kind).count < SearchCatalog.countMax || execution.systemValue(.searchIndex, key) != nil
        else { return }
        set(kind, key.dropFirst(1).array, to: value.array)
    }

    func remove(key: [UInt8]) {
        store(key, nil)
        follow()
    }

    fileprivate static func isValid(_ key: ByteView, _ value: ByteView) -> Bool {
        (1...1 + nameBytesMax).contains(key.count) && Kind(rawValue: key[0]) != nil && value.count <= definitionBytesMax
    }
}

struct SearchSystemTable: SystemTable {
    static let kind: SystemKeyKind = .searchIndex
    private var count: Int = 0

    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        count += 1
        return SearchCatalog.isValid(key, value)
    }

    var fits: Bool { count <= 2 * SearchCatalog.countMax }

    static func index(_ execution: Execution) { SearchCatalog(execution).follow() }
}
