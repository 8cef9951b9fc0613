import Database
import Scripting

extension CommandTable {
    /// The command table with all commands of this build.
    package static let standard = CommandTable(
        families: families, makeScriptRunner: ScriptingCommands.makeRunner, makeSearchEngine: { LocalSearch() },
        makeFirstUsers: { _ in standardUsers })

    /// Built once, because every loaded or verified state starts with these users.
    private static let standardUsers: Users = Users(table: standard)

    /// All command families.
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
        JSONCommands.definitions,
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
        ChangeCommands.definitions,
        SearchCommands.definitions,
        FilterCommands.definitions,
    ]
}
