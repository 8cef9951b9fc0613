/// The command flags that COMMAND INFO reports, with Redis's names. `movableKeys` is derived from the key specifications.
@frozen @usableFromInline
package struct CommandFlags: OptionSet, Sendable {
    @usableFromInline package typealias Element = Self
    @usableFromInline package let rawValue: UInt32
    @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }
    /// Not inlined: the tables have hundreds of literals, and the optimizer would unroll a loop for each.
    @inline(never) @usableFromInline
    package init(arrayLiteral elements: CommandFlags...) { rawValue = elements.reduce(0) { $0 | $1.rawValue } }
    /// Implemented by hand: other modules would otherwise call the unspecialized generic version.
    @inlinable package func contains(_ other: Self) -> Bool { rawValue & other.rawValue == other.rawValue }

    /// May change data.
    @inlinable package static var write: Self { Self(rawValue: 1 << 0) }
    /// Only reads data.
    @inlinable package static var readonly: Self { Self(rawValue: 1 << 1) }
    /// Refused when memory is short.
    @inlinable package static var denyOOM: Self { Self(rawValue: 1 << 2) }
    /// Administrative.
    @inlinable package static var admin: Self { Self(rawValue: 1 << 3) }
    /// Publish and subscribe.
    @inlinable package static var pubsub: Self { Self(rawValue: 1 << 4) }
    /// Not allowed in scripts.
    @inlinable package static var noScript: Self { Self(rawValue: 1 << 5) }
    /// May block its client.
    @inlinable package static var blocking: Self { Self(rawValue: 1 << 6) }
    /// Allowed while data is being loaded.
    @inlinable package static var loading: Self { Self(rawValue: 1 << 7) }
    /// Allowed on a node with stale data.
    @inlinable package static var stale: Self { Self(rawValue: 1 << 8) }
    /// Not shown by MONITOR.
    @inlinable package static var skipMonitor: Self { Self(rawValue: 1 << 9) }
    /// Not in the slow log.
    @inlinable package static var skipSlowLog: Self { Self(rawValue: 1 << 10) }
    /// Implies ASKING in Redis Cluster.
    @inlinable package static var asking: Self { Self(rawValue: 1 << 11) }
    /// Takes constant or logarithmic time.
    @inlinable package static var fast: Self { Self(rawValue: 1 << 12) }
    /// Allowed before authentication.
    @inlinable package static var noAuth: Self { Self(rawValue: 1 << 13) }
    /// May be replicated although it is not a write command.
    @inlinable package static var mayReplicate: Self { Self(rawValue: 1 << 14) }
    /// The keys can't be found from first, last and step alone.
    @inlinable package static var movableKeys: Self { Self(rawValue: 1 << 15) }
    /// Not allowed inside a transaction.
    @inlinable package static var noMulti: Self { Self(rawValue: 1 << 16) }
    /// Allowed while the server is busy with a script.
    @inlinable package static var allowBusy: Self { Self(rawValue: 1 << 17) }
    /// Keys are optional, and not checked for the slot.
    @inlinable package static var noMandatoryKeys: Self { Self(rawValue: 1 << 18) }
    /// Redis refuses it while a replica loads a new data set in the background.
    @inlinable package static var noAsyncLoading: Self { Self(rawValue: 1 << 19) }

    /// The flag names, in the order in which Redis lists them.
    static let names: [(CommandFlags, StaticString)] = [
        (.write, "write"), (.readonly, "readonly"), (.denyOOM, "denyoom"), (.admin, "admin"), (.pubsub, "pubsub"),
        (.noScript, "noscript"), (.blocking, "blocking"), (.loading, "loading"), (.stale, "stale"),
        (.skipMonitor, "skip_monitor"), (.skipSlowLog, "skip_slowlog"), (.asking, "asking"), (.fast, "fast"),
        (.noAuth, "no_auth"), (.mayReplicate, "may_replicate"), (.movableKeys, "movablekeys"), (.noMulti, "no_multi"),
        (.allowBusy, "allow_busy"), (.noMandatoryKeys, "no_mandatory_keys"), (.noAsyncLoading, "no_async_loading"),
    ]
}

/// The ACL categories, with Redis's names.
@frozen @usableFromInline
package struct CommandCategories: OptionSet, Sendable {
    @usableFromInline package typealias Element = Self
    @usableFromInline package let rawValue: UInt32
    @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }
    /// Not inlined: the tables have hundreds of literals, and the optimizer would unroll a loop for each.
    @inline(never) @usableFromInline
    package init(arrayLiteral elements: CommandCategories...) { rawValue = elements.reduce(0) { $0 | $1.rawValue } }
    /// Implemented by hand: other modules would otherwise call the unspecialized generic version.
    @inlinable package func contains(_ other: Self) -> Bool { rawValue & other.rawValue == other.rawValue }

    @inlinable package static var keyspace: Self { Self(rawValue: 1 << 0) }
    @inlinable package static var read: Self { Self(rawValue: 1 << 1) }
    @inlinable package static var write: Self { Self(rawValue: 1 << 2) }
    @inlinable package static var set: Self { Self(rawValue: 1 << 3) }
    @inlinable package static var sortedSet: Self { Self(rawValue: 1 << 4) }
    @inlinable package static var list: Self { Self(rawValue: 1 << 5) }
    @inlinable package static var hash: Self { Self(rawValue: 1 << 6) }
    @inlinable package static var string: Self { Self(rawValue: 1 << 7) }
    @inlinable package static var bitmap: Self { Self(rawValue: 1 << 8) }
    @inlinable package static var hyperloglog: Self { Self(rawValue: 1 << 9) }
    @inlinable package static var geo: Self { Self(rawValue: 1 << 10) }
    @inlinable package static var stream: Self { Self(rawValue: 1 << 11) }
    @inlinable package static var pubsub: Self { Self(rawValue: 1 << 12) }
    @inlinable package static var admin: Self { Self(rawValue: 1 << 13) }
    @inlinable package static var fast: Self { Self(rawValue: 1 << 14) }
    @inlinable package static var slow: Self { Self(rawValue: 1 << 15) }
    @inlinable package static var blocking: Self { Self(rawValue: 1 << 16) }
    @inlinable package static var dangerous: Self { Self(rawValue: 1 << 17) }
    @inlinable package static var connection: Self { Self(rawValue: 1 << 18) }
    @inlinable package static var transaction: Self { Self(rawValue: 1 << 19) }
    @inlinable package static var scripting: Self { Self(rawValue: 1 << 20) }
    @inlinable package static var json: Self { Self(rawValue: 1 << 21) }
    @inlinable package static var search: Self { Self(rawValue: 1 << 22) }
    @inlinable package static var bloom: Self { Self(rawValue: 1 << 23) }

    /// The category names, in the order in which Redis lists them.
    package static let names: [(CommandCategories, StaticString)] = [
        (.keyspace, "keyspace"), (.read, "read"), (.write, "write"), (.set, "set"), (.sortedSet, "sortedset"), (.list, "list"),
        (.hash, "hash"), (.string, "string"), (.bitmap, "bitmap"), (.hyperloglog, "hyperloglog"), (.geo, "geo"),
        (.stream, "stream"), (.pubsub, "pubsub"), (.admin, "admin"), (.fast, "fast"), (.slow, "slow"),
        (.blocking, "blocking"), (.dangerous, "dangerous"), (.connection, "connection"), (.transaction, "transaction"),
        (.scripting, "scripting"), (.json, "json"), (.search, "search"), (.bloom, "bloom"),
    ]

    /// Looks up a category by name.
    package static func named(_ name: String) -> CommandCategories? {
        for (category, own) in names where own.description == name { return category }
        return nil
    }
}

/// The command groups, named as in COMMAND DOCS.
package enum CommandGroup: String, Sendable {
    case string, list, set, hash, stream, bitmap, hyperloglog, geo, generic, connection, server, transactions, pubsub
    case scripting, cluster, sentinel, json, search
    case bloom = "bf"
    case sortedSet = "sorted-set"
    /// Commands that Redis does not have.
    case coracle
}
