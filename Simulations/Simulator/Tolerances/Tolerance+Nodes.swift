extension Tolerance {
    /// What the checkers accept in the nodes' states, files and reports.
    static let nodes: [Tolerance] = [
        failedReload, failedLogRead, killOutsideArchive, refusedSnapshot, missingPart, partialFinalSnapshot, extraStateFile,
        cutDuringLayoutChange, replacementDuringRuleChange, partialTransaction, noElectableQuorum, slowCopy,
        lostNode, voidVisit, abandonedView, corruptionSpread,
    ]

    static let failedReload: Tolerance = Tolerance(
        "failedReload",
        when: "DEBUG RELOAD meets another one or a state file from the leader, its old values are given up in a run in which "
            + "scripts can get OOM, or the simulator has damaged that node's disk or state.", page: "reference/configuration.md",
        says: "It fails if another one is running, if a state file from the leader arrives, or if the state can't be saved.")
    static let failedLogRead: Tolerance = Tolerance(
        "failedLogRead", when: "KV.SNAPSHOT LOG meets a disk that fails reads or is damaged, or 8 other reads.",
        page: "internals/log-archive.md",
        says: "It returns an error if its disk can't read the log, or if 8 reads are in progress."
    )
    static let killOutsideArchive: Tolerance = Tolerance(
        "killOutsideArchive", when: "A recovery gives another state, clients kill scripts, and the archive lacks a later entry.",
        page: "internals/snapshot-files.md", says: "a script in between was killed, because a later entry decides that")
    static let refusedSnapshot: Tolerance = Tolerance(
        "refusedSnapshot", when: "The limit of open snapshots is reached, or a node has no links in a run that changes members.",
        page: "internals/distributed-snapshots.md", says: "The node refuses to initiate another.")
    static let missingPart: Tolerance = Tolerance(
        "missingPart", when: "A part's disk was damaged or lost, the node has dropped it for space, or has 8 newer ones.",
        page: "reference/options.md", says: "Each node keeps its parts of the last 8 snapshots while disk space allows")
    static let partialFinalSnapshot: Tolerance = Tolerance(
        "partialFinalSnapshot", when: "A snapshot after the healing is not complete. One of four attempts must be.",
        page: "design.md", says: "The manifest names every node that crashed or didn't answer in time.")
    static let extraStateFile: Tolerance = Tolerance(
        "extraStateFile", when: "A state file comes before enough log, in a run with full or failing disks or corrupted states.",
        page: "internals/state-files.md", says: "It writes a state file immediately")
    static let cutDuringLayoutChange: Tolerance = Tolerance(
        "cutDuringLayoutChange", when: "At a causal time, a shard does not know all shards. That cut is not checked.",
        page: "guides/undoing-a-mistake.md", says: "After a shard is added or replaced, no later point can be restored")
    static let replacementDuringRuleChange: Tolerance = Tolerance(
        "replacementDuringRuleChange",
        when: "A replacement is refused while shard 0 changes the rules, or a healthy shard awaits the new ones.",
        page: "internals/shard-replacement.md", says: "is changing the rules, and until all healthy shards have the same rules.")
    static let partialTransaction: Tolerance = Tolerance(
        "partialTransaction", when: "The plan of a replacement lists unfinished transactions, so balances are not added up.",
        page: "reference/shard-differences.md", says: "Transactions with it may be partial.")
    static let noElectableQuorum: Tolerance = Tolerance(
        "noElectableQuorum", when: "A liveness phase ends early, because the running nodes that may vote are no quorum.",
        page: "internals/standing.md", says: "doesn't count it towards commits, read rounds or CheckQuorum")
    static let slowCopy: Tolerance = Tolerance(
        "slowCopy", when: "The verdict is healthy while a client waits, and a large value is travelling between shards.",
        page: "guides/monitoring.md", says: "ignores a command whose large value is still travelling between shards")
    static let lostNode: Tolerance = Tolerance(
        "lostNode", when: "Findings remain after the healing, and a node that has refused its damaged disk stays down.",
        page: "guides/monitoring.md", says: "Read its log and restart it, or replace it.")
    static let voidVisit: Tolerance = Tolerance(
        "voidVisit", when: "The inspector is refused, or gets no reply in the same turn. The rest of its visit is not checked.",
        page: "internals/access.md", says: "They wait, and then fail with `CLUSTERDOWN` or `LOADING` as reads do.")
    static let abandonedView: Tolerance = Tolerance(
        "abandonedView", when: "A state file fails for its old values in a run without faults, in which scripts can get OOM.",
        page: "internals/memory.md", says: "the rollback takes it back and the view is abandoned")
    static let corruptionSpread: Tolerance = Tolerance(
        "corruptionSpread", when: "All nodes end with the key that the simulator has added to one. They must equal each other.",
        page: "internals/divergence.md", says: "the two can outvote the correct one")
}
