/// The commands of Redis 7.2 that this build does not have, by what they are about. They are answered with Redis's own words for a
/// command that does not exist, which is what client libraries look for.
package struct AbsentCommands: Sendable {
    package let topic: String
    /// As COMMAND has the names; a container stands for all its subcommands unless one of them is there.
    package let names: [String]
    package let reason: String

    /// All of them.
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
