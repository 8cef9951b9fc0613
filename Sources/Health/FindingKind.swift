/// How urgent a finding is, least urgent first.
package enum Severity: Int, Comparable, CaseIterable, Sendable {
    /// A risk that the operator may have chosen. The cluster still counts as healthy.
    case notice
    case unknown
    /// Clients are served, but that is at risk.
    case warning
    /// Commands fail, or data is at risk.
    case critical

    package var name: String { ["notice", "unknown", "warning", "critical"][rawValue] }
    /// The verdict on a cluster whose worst finding has this severity.
    package var verdict: String { ["healthy", "unknown", "degraded", "critical"][rawValue] }

    package static func < (a: Severity, b: Severity) -> Bool { a.rawValue < b.rawValue }
}

/// One problem of a cluster.
package struct HealthFinding: Equatable, Sendable {
    package let kind: FindingKind
    /// Nil if it concerns the whole cluster.
    package let shard: Int?
    package let nodes: [Int]
    /// What was observed, without the names of keys. The HTTP port needs no login, so it shows only this.
    package let publicDetail: String
    /// The rest, which names keys.
    package let privateDetail: String
    /// Set if it concerns a machine.
    package var machine: String?

    package var detail: String { privateDetail.isEmpty ? publicDetail : "\(publicDetail): \(privateDetail)" }
}

/// A kind of finding. Its name appears in JSON and in metrics, so it never changes. The table in docs/guides/monitoring.md is
/// generated from these declarations.
package struct FindingKind: Equatable, Sendable {
    package let name: String
    package let severity: Severity
    /// What it means for clients.
    package let impact: String
    /// What the operator should do.
    package let advice: String

    private init(_ name: String, _ severity: Severity, impact: String, advice: String) {
        self.name = name
        self.severity = severity
        self.impact = impact
        self.advice = advice
    }

    /// In the order in which findings are listed: the most severe first, and causes before their effects.
    package static let all: [FindingKind] = [
        .shardLost, .noQuorum, .noWriteQuorum, .noNodeServing, .shardLinkDown, .outOfMemory, .diskFull, .replicasDisagree,
        .locksStuck,
        .scriptBusy, .requestsStuck, .importAbandoned,
        .certificateExpired, .backupOverdue, .machineDown, .nodeCrashing, .nodeDown, .diskStalled, .nodeNotServing, .noRedundancy,
        .linkDown, .nodeRefused, .nodeLagging,
        .clientLimit, .clientsPaused, .requestsRefused, .replicaDiverged, .memoryLow, .onceWindowShort, .scriptRefused,
        .indexOversized,
        .diskLow, .storageProblem, .moveStuck, .changesLost, .changesDelayed, .importActive, .certificateExpiring,
        .historyReplaced, .backupFailed,
        .archiveStopped,
        .remoteCopyBehind, .remoteNotTrimmed, .causalTimeAhead, .holdMissing, .notVisible, .upgradeHeld, .noBackup, .fewVoters,
        .quorumOnOneMachine, .openAccess,
    ]

    package static let shardLost: FindingKind = FindingKind(
        "shard-lost", .critical, impact: "Commands that need this shard fail, including DBSIZE and KEYS.",
        advice: "Start its nodes with their current data directories. If those are gone, use 'kvctl shard replace'.")
    package static let noQuorum: FindingKind = FindingKind(
        "no-quorum", .critical, impact: "Reads and writes of its keys fail.",
        advice: "Start a quorum of its nodes, and check the network between them. "
            + "If one of several shards has lost its disks, use 'kvctl shard replace'.")
    package static let noWriteQuorum: FindingKind = FindingKind(
        "no-write-quorum", .critical, impact: "Writes to its keys don't finish, and their clients are disconnected after 30 s.",
        advice: "Repair the stalled disks, and start the nodes that are down. Don't restart a node that works.")
    package static let noNodeServing: FindingKind = FindingKind(
        "no-node-serving", .critical, impact: "Commands fail on every node, although there is a leader.",
        advice: "Read the reason of each node, and its log.")
    package static let shardLinkDown: FindingKind = FindingKind(
        "shard-link-down", .critical, impact: "The clients of these nodes can't use the shard's keys.",
        advice: "Check the network and the certificates between these nodes and the shard's leader.")
    package static let outOfMemory: FindingKind = FindingKind(
        "out-of-memory", .critical, impact: "Writes that may add data are refused. Reads and deletions work.",
        advice: "Delete data, raise maxmemory or add RAM.")
    package static let diskFull: FindingKind = FindingKind(
        "disk-full", .critical, impact: "Writes are refused. Reads work.",
        advice: "Free or add disk space.")
    package static let replicasDisagree: FindingKind = FindingKind(
        "replicas-disagree", .critical, impact: "Replies may depend on the node.",
        advice: "If the next digest check finds no majority, decide which data is right, and resync the other nodes.")
    package static let locksStuck: FindingKind = FindingKind(
        "locks-stuck", .critical, impact: "Commands on the locked keys wait, and then time out.",
        advice: "Bring back the shards that are unavailable, and check the links between shards.")
    package static let scriptBusy: FindingKind = FindingKind(
        "script-busy", .critical, impact: "Commands get BUSY until the script ends.",
        advice:
            "Stop it with SCRIPT KILL or FUNCTION KILL. If it has written, wait until it ends or reaches script-max-instructions."
    )
    package static let requestsStuck: FindingKind = FindingKind(
        "requests-stuck", .critical, impact: "Clients get no reply, and time out.",
        advice: "Resolve its cause. If none is known, read the logs of these nodes and of the leader.")
    package static let importAbandoned: FindingKind = FindingKind(
        "import-abandoned", .critical, impact: "Clients can't write, and the data no longer follows the source.",
        advice: "Run 'kvctl import --follow' again, or cancel the import with 'kvctl kv.import end'.")
    package static let certificateExpired: FindingKind = FindingKind(
        "certificate-expired", .critical, impact: "New TLS connections to the node fail.",
        advice: "Renew the certificate.")
    package static let backupOverdue: FindingKind = FindingKind(
        "backup-overdue", .critical, impact: "A restore would lose more writes than the schedule allows.",
        advice: "Check 'kvctl snapshot schedule' and its log. If you stopped it for good, run 'kvctl snapshot retire'.")
    package static let machineDown: FindingKind = FindingKind(
        "machine-down", .warning, impact: "Its clients must use another machine, and its shards have less redundancy.",
        advice: "Check the machine and its network, and start its nodes, or replace it. Don't restart another machine meanwhile.")
    package static let nodeCrashing: FindingKind = FindingKind(
        "node-crashing", .warning, impact: "Each crash disconnects its clients, and may cause a failover.",
        advice: "Read its log, and look for the OOM killer in the kernel log.")
    package static let nodeDown: FindingKind = FindingKind(
        "node-down", .warning, impact: "Its clients must use another node.",
        advice: "Read its log and restart it, or replace it.")
    package static let diskStalled: FindingKind = FindingKind(
        "disk-stalled", .warning, impact: "The node doesn't count towards a quorum, and its clients may wait.",
        advice: "Check its disk and the kernel log. Don't restart another node meanwhile.")
    package static let nodeNotServing: FindingKind = FindingKind(
        "node-not-serving", .warning, impact: "Its clients get errors, and must use another node.",
        advice: "Wait if it is resyncing. Otherwise read its log, and check its links.")
    package static let noRedundancy: FindingKind = FindingKind(
        "no-redundancy", .warning, impact: "One more failure stops reads and writes.",
        advice: "Bring back the missing voters before you restart another node.")
    package static let linkDown: FindingKind = FindingKind(
        "link-down", .warning, impact: "A failover may take longer, or fail.",
        advice: "Check the network and the certificates between the two nodes.")
    package static let nodeRefused: FindingKind = FindingKind(
        "node-refused", .warning,
        impact: "A process that is not part of the cluster keeps dialling it, and may still have clients.",
        advice: "Stop that process, or correct its id and data directory.")
    package static let nodeLagging: FindingKind = FindingKind(
        "node-lagging", .warning, impact: "Reads on this node are slow.",
        advice: "Check its disk, CPU and network.")
    package static let clientLimit: FindingKind = FindingKind(
        "client-limit", .warning, impact: "New connections to these nodes are refused.",
        advice: "Find leaked connections with CLIENT LIST and close them with CLIENT KILL, or raise max-clients.")
    package static let clientsPaused: FindingKind = FindingKind(
        "clients-paused", .warning, impact: "Writes, or all commands, of the node's clients wait.",
        advice: "Wait, or send CLIENT UNPAUSE to one of these nodes.")
    package static let requestsRefused: FindingKind = FindingKind(
        "requests-refused", .warning, impact: "Clients keep getting errors, or lose their connections.",
        advice: "Resolve its cause. If none is known, read the errors that the clients get, and INFO errorstats.")
    package static let memoryLow: FindingKind = FindingKind(
        "memory-low", .warning, impact: "Writes will be refused if the data keeps growing.",
        advice: "Delete data, raise maxmemory or add RAM.")
    package static let onceWindowShort: FindingKind = FindingKind(
        "once-window-short", .warning, impact: "A late retry of a KV.ONCE command executes it again.",
        advice: "Add RAM or shards, or use KV.ONCE for fewer commands. If clients retry sooner, lower once-window-seconds.")
    package static let scriptRefused: FindingKind = FindingKind(
        "script-refused", .warning, impact: "The script fails each time.",
        advice: "Change the script, or run the command shown by 'kvctl health'. "
            + "The finding ends with a change of the rules, or after an hour."
    )
    package static let diskLow: FindingKind = FindingKind(
        "disk-low", .warning, impact: "Writes are refused once no quorum has enough disk space.",
        advice: "Free or add disk space.")
    package static let replicaDiverged: FindingKind = FindingKind(
        "replica-diverged", .warning, impact: "The node resyncs by itself, but its clients may have got wrong replies.",
        advice: "Check the machine's RAM and disk, and take a new backup. The finding ends after an hour.")
    package static let storageProblem: FindingKind = FindingKind(
        "storage-problem", .warning, impact: "The node may not survive a restart, or its clock is wrong.",
        advice: "Read its log, and check its disk and clock.")
    package static let indexOversized: FindingKind = FindingKind(
        "index-oversized", .warning, impact: "Searches on the node scan all keys, so they are slow or fail at the work limit.",
        advice: "Add memory or shards, or index fewer fields.")
    package static let moveStuck: FindingKind = FindingKind(
        "move-stuck", .warning, impact: "Writes to the moving slots may wait, and no other move can start.",
        advice: "Check both shards, or run 'kvctl shard abort'.")
    package static let changesLost: FindingKind = FindingKind(
        "changes-lost", .warning, impact: "The consumers of a change stream have missed changes.",
        advice: "Let them copy the keys again. Free memory, raise MAXLEN, or remove consumer groups that are not in use.")
    package static let changesDelayed: FindingKind = FindingKind(
        "changes-delayed", .warning, impact: "A change stream lacks recent changes, and the waiting entries take memory.",
        advice: "Check that the stream's shard is available and has free memory, and that its key has no other type.")
    package static let importActive: FindingKind = FindingKind(
        "import-active", .warning, impact: "Clients can't write until the import ends.",
        advice: "Cut over, or cancel the import with 'kvctl kv.import end'.")
    package static let certificateExpiring: FindingKind = FindingKind(
        "certificate-expiring", .warning, impact: "New TLS connections will fail within two weeks.",
        advice: "Renew the certificate.")
    package static let historyReplaced = FindingKind(
        "history-replaced", .warning, impact: "Writes may be lost, and a restore of the latest point asks which history to use.",
        advice: "The backup directory has .replaced-* or another cluster's backups. Restore them, or move them out of it.")
    package static let backupFailed: FindingKind = FindingKind(
        "backup-failed", .warning, impact: "A restore would lose more writes than planned.",
        advice: "Read the log of 'kvctl snapshot schedule'.")
    package static let archiveStopped: FindingKind = FindingKind(
        "archive-stopped", .warning, impact: "Writes since then can be restored only from a later snapshot.",
        advice: "Check 'kvctl snapshot schedule' and its log. If you stopped it for good, run 'kvctl snapshot retire'.")
    package static let remoteCopyBehind: FindingKind = FindingKind(
        "remote-copy-behind", .warning, impact: "If this site is lost, so are the writes since then.",
        advice: "Check the remote, and the log of 'kvctl snapshot schedule'.")
    package static let remoteNotTrimmed: FindingKind = FindingKind(
        "remote-not-trimmed", .warning, impact: "The off-site copy grows until the remote is full.",
        advice: "Allow the schedule to delete files on the remote. To protect them, use the versioning of the bucket.")
    package static let causalTimeAhead: FindingKind = FindingKind(
        "causal-time-ahead", .warning, impact: "A restore to a time gives an earlier state than expected.",
        advice: "Correct the clock that is ahead.")
    package static let holdMissing: FindingKind = FindingKind(
        "hold-missing", .warning, impact: "A shard in which no node has the hold may upgrade itself, and then can't go back.",
        advice: "Restart these nodes with the same --hold-version as the others, or run 'kvctl upgrade finalize'.")
    package static let notVisible: FindingKind = FindingKind(
        "not-visible", .unknown, impact: "Problems there would go unnoticed.",
        advice: "Check the address, the password and the user's permissions.")
    package static let upgradeHeld: FindingKind = FindingKind(
        "upgrade-held", .notice, impact: "The features of the new release are off, so that the previous release can still run.",
        advice: "Once all nodes are upgraded and you won't go back, run 'kvctl upgrade finalize'.")
    package static let noBackup: FindingKind = FindingKind(
        "no-backup", .notice, impact: "Replication doesn't protect against mistakes, or against the loss of all disks.",
        advice: "Run 'kvctl snapshot schedule', unless you back up in another way or the data is a cache.")
    package static let fewVoters: FindingKind = FindingKind(
        "few-voters", .notice, impact: "The failure of one node stops reads and writes.",
        advice: "Use at least three nodes in production.")
    package static let quorumOnOneMachine: FindingKind = FindingKind(
        "quorum-on-one-machine", .notice, impact: "The failure of that machine stops reads and writes of these shards.",
        advice: "Spread the voters of each shard over at least three machines.")
    package static let openAccess: FindingKind = FindingKind(
        "open-access", .notice, impact: "Any client that reaches the node can read and change all data.",
        advice: "Set a password.")
}
