import Base
import RESP

/// A state machine's search indexes (docs/internals/search.md). The module `Commands` implements it, so that `Database` compiles
/// beside `Search`. Nothing in it is replicated, and no stored data may depend on it.
package protocol SearchEngine: AnyObject {
    /// Called after the `SearchCatalog` has changed or was loaded.
    func definitionsChanged(_ execution: Execution)
    /// Those of all indexes. An index on all keys has the empty one.
    var prefixes: [[UInt8]] { get }
    /// Called when a key of database 0 that may have one of them is created, changed or removed. Its value must not be read yet.
    func willChange(_ key: ByteView)
    func willChangeAllKeys()

    /// Whether an index has keys to read or memory to free.
    var hasWork: Bool { get }
    /// Does about as much of that work as encoding `bytes` of a state file takes.
    func work(bytes: Int, _ execution: Execution)
    /// Does the part of it that must not wait for a share of the background work.
    func keepUp(_ execution: Execution)

    var memoryBytes: Int { get }
    /// Indexes that would exceed this size are given up, and their queries scan the keys.
    func limitMemory(to bytes: Int)
    /// The number of indexes that were given up.
    var oversizedCount: Int { get }

    /// Combines the replies of all shards to a command that ran with `SearchState.isPart`. None of them is an error.
    ///
    /// - Parameter asked: the added argument.
    func merge(_ parts: [[UInt8]], asked: [UInt8]) -> SearchMerge
    /// The index that a name or alias stands for; nil unless a shard has used the same definition for its part of an FT.SEARCH.
    func index(named name: [UInt8], thatGave part: [UInt8], _ execution: Execution) -> [UInt8]?
    /// The error if a command would change an index that covers keys which the user may not read. It depends only on replicated state.
    func denial(of words: [[UInt8]], user: UInt64, _ execution: Execution) -> String?
}

package enum SearchMerge {
    case reply((ReplyWriter) -> Void)
    /// The shards must be asked again, with this as the added argument.
    case askAgain([UInt8])
    /// The shards have used different definitions.
    case mixed
}

/// This node's part of search.
package struct SearchState {
    /// Nil until it is needed.
    package fileprivate(set) var engine: (any SearchEngine)?
    /// Whether the running read is one shard's part of a command for all shards. A search then has one more argument, and replies
    /// in the format of `SearchEngine.merge`.
    package var isPart: Bool = false
}

extension Execution {
    package var searchEngine: any SearchEngine {
        if let engine = local.search.engine { return engine }
        let created: any SearchEngine = table.makeSearchEngine()
        local.search.engine = created
        return created
    }

    /// Whether some stored key of database 0 may be expired or belong to another shard, or the user may not read it.
    package var mayHideKeysFromSearch: Bool {
        keyspaces[0].nextExpiryTime ?? .max <= expiryCutoff || !hidesOnlyExpiredKeysFromSearch
    }

    package var hidesOnlyExpiredKeysFromSearch: Bool {
        if keyspaces[0].hiddenCount > 0 { return false }
        return !checksPermissions
            || access.users[id: item.user]?.rules.selectors.contains { $0.allows(command) && $0.readsAllKeys } == true
    }

    package func user(_ id: UInt64, readsAllKeysWith prefix: [UInt8]) -> Bool {
        id == 0 && !access.restrictsDefault
            || access.users[id: id]?.rules.selectors.contains { $0.readsAllKeys(with: prefix) } == true
    }

    /// Calls `body` with the stored keys of database 0 that have expired, while it returns true.
    package func forEachDueKey(_ body: (ByteView) -> Bool) { keyspaces[0].heap.forEachDue(by: expiryCutoff) { body($0.key) } }

    /// Calls `body` with the hashes of database 0 that have expired fields.
    package func forEachHashWithExpiredFields(_ body: (ByteView) -> Void) { keyspaces[0].forEachHash(dueBy: expiryCutoff, body) }

    /// How far a scan has come at this cursor, from 0 to 1.
    package static func fraction(scannedBefore cursor: UInt64) -> Double { Double(cursor) / Double(Keyspace.positionEnd) }
}

extension StateMachine {
    /// A suspended script is in the middle of an entry, whose changes may still be undone.
    package var hasSearchWork: Bool { execution.local.search.engine?.hasWork == true && !isSuspended }
}
