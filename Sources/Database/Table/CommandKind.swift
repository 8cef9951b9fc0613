/// Identifies the few commands that code outside their bodies treats specially. Compare kinds, never names.
@frozen @usableFromInline
package enum CommandKind: UInt8, Sendable {
    /// Any command that needs no special treatment.
    case other
    /// The HELP subcommand of any container.
    case help

    // Connections and transactions. `client` is the container.
    case client, echo, ping, select, wait
    case exec, once, watch

    case publish, shardPublish, shardSubscribe

    // Each of the first three includes its _RO form.
    case eval, evalSHA, functionCall
    case functionKill, functionStats, scriptKill, scriptLoad

    case aclSave, configSet, failover
    /// SYNC, PSYNC and REPLCONF.
    case replicationProtocol

    // `cluster` and `sentinel` are the containers.
    case cluster, keySlot, sentinel
    /// ASKING, READONLY and READWRITE.
    case clusterConnectionMode

    case command, commandCount, commandDocs, commandGetKeys, commandGetKeysAndFlags, commandInfo, commandList

    /// The container KV.CHANGES.
    case changes

    /// DBSIZE.
    case keyCount

    /// The FT commands that read, and those that change the `SearchCatalog`.
    case search, searchDefinition

    // The synthesized operators would be generic calls from other modules, about 40 instructions each.
    @inlinable package static func == (a: Self, b: Self) -> Bool {
        unsafeBitCast(a, to: UInt8.self) == unsafeBitCast(b, to: UInt8.self)
    }
    @inlinable package static func != (a: Self, b: Self) -> Bool { !(a == b) }
}
