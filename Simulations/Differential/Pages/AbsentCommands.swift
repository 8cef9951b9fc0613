/// The commands and options of Redis 8.8 and Valkey 9.1 that Coracle does not have, by topic. The commands get Redis's exact error
/// for an unknown command, because client libraries match on it.
///
/// Tests/Integration/test_command_coverage.py compares the page that is generated from this list with both servers.
package struct AbsentCommands: Sendable {
    package let topic: String
    /// Names as in COMMAND. A container stands for all its subcommands, unless Coracle has one of them.
    package let names: [String]
    /// Options of commands that Coracle has.
    package var options: [(command: String, keyword: String)] = []
    package let reason: String

    /// All absent commands.
    package static let all = [
        AbsentCommands(
            topic: "Redis Cluster",
            names: words(
                "restore-asking cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|delslots cluster|delslotsrange "
                    + "cluster|failover cluster|flushslots cluster|forget cluster|meet cluster|replicate cluster|reset "
                    + "cluster|saveconfig cluster|set-config-epoch cluster|setslot cluster|flushslot cluster|migration "
                    + "cluster|migrateslots cluster|getslotmigrations cluster|cancelslotmigrations cluster|syncslots trimslots"),
            reason:
                "Use `kvctl shard` to add shards and move slots, `kvctl member` to add or remove nodes, and `kvctl transfer-leader` to change the leader."
        ),
        AbsentCommands(
            topic: "Redis Sentinel",
            names: words(
                "sentinel|config sentinel|debug sentinel|failover sentinel|flushconfig sentinel|info-cache "
                    + "sentinel|is-master-down-by-addr sentinel|monitor sentinel|pending-scripts sentinel|remove sentinel|reset "
                    + "sentinel|set sentinel|simulate-failure"),
            reason: "Raft handles failover. Use `kvctl transfer-leader` to change the leader."),
        AbsentCommands(
            topic: "Scanning a cluster", names: ["clusterscan"], reason: "SCAN on an ordinary port covers all shards."),
        AbsentCommands(
            topic: "Arrays",
            names: words(
                "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop "
                    + "arring arscan arseek arset"),
            reason:
                "Coracle does not have this type. A migration can [skip such keys](../guides/migrating.md#skipping-unsupported-keys)."
        ),
        AbsentCommands(
            topic: "Vector sets",
            names: words("vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim"),
            reason: "The same."),
        AbsentCommands(
            topic: "Loading data", names: ["client|import-source"],
            reason: "Only synchronization tools use it. Use `kvctl import`."),
        AbsentCommands(
            topic: "Saving", names: [], options: [("bgsave", "CANCEL")],
            reason: "A node needs its state file to compact the log."),
        AbsentCommands(
            topic: "Stopping", names: [], options: [("shutdown", "FAILOVER"), ("shutdown", "SAFE")],
            reason: "A leader always transfers its leadership before it exits. Check `kvctl status` before you stop a node."),
    ]

    private static func words(_ text: String) -> [String] { text.split(separator: " ").map(String.init) }
}
