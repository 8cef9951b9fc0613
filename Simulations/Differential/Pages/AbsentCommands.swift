/// The commands of Redis 7.2 that Coracle does not have, by topic. They get Redis's exact error for an unknown command, because
/// client libraries match on it.
package struct AbsentCommands: Sendable {
    package let topic: String
    /// Names as in COMMAND. A container stands for all its subcommands, unless Coracle has one of them.
    package let names: [String]
    package let reason: String

    /// All absent commands.
    package static let all = [
        AbsentCommands(
            topic: "Redis Cluster",
            names: words(
                "restore-asking cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|delslots cluster|delslotsrange "
                    + "cluster|failover cluster|flushslots cluster|forget cluster|meet cluster|replicate cluster|reset "
                    + "cluster|saveconfig cluster|set-config-epoch cluster|setslot"),
            reason:
                "the nodes hold the same data, so no slots are moved; `kvctl member` adds and removes nodes, `kvctl transfer-leader` hands leadership on"
        ),
        AbsentCommands(
            topic: "Redis Sentinel",
            names: words(
                "sentinel|config sentinel|debug sentinel|failover sentinel|flushconfig sentinel|info-cache "
                    + "sentinel|is-master-down-by-addr sentinel|monitor sentinel|pending-scripts sentinel|remove sentinel|reset "
                    + "sentinel|set sentinel|simulate-failure"),
            reason: "the nodes look after each other; `kvctl transfer-leader` hands leadership on"),
    ]

    private static func words(_ text: String) -> [String] { text.split(separator: " ").map(String.init) }
}
