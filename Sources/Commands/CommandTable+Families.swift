import Database
import Scripting

extension CommandTable {
    /// The table of this build.
    package static let standard = CommandTable(
        families: families, makeScriptRunner: ScriptingCommands.makeRunner, makeFirstUsers: { _ in standardUsers })

    /// Made once: every state that is loaded or read back begins with them.
    private static let standardUsers: Users = Users(table: standard)

    /// Every family that is built, one line each.
    static let families: [[CommandDefinition]] = [
        StringCommands.definitions,
        HashCommands.definitions,
        ListCommands.definitions,
        SetCommands.definitions,
        SortedSetCommands.definitions,
        StreamCommands.definitions,
        BitmapCommands.definitions,
        HyperLogLogCommands.definitions,
        GeoCommands.definitions,
        ThrottleCommands.definitions,
        KeyCommands.definitions,
        ExpiryCommands.definitions,
        DumpCommands.definitions,
        SortCommands.definitions,
        ConnectionCommands.definitions,
        PubSubCommands.definitions,
        TransactionCommands.definitions,
        ScriptingCommands.definitions,
        ServerCommands.definitions,
        ClusterCommands.definitions,
        RedisClusterCommands.definitions,
        SentinelCommands.definitions,
        AccessCommands.definitions,
    ]
}
