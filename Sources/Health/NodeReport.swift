import Base

/// What a node knows about itself, its shard and its links. KV.STATUS and the frame `healthReport` carry it as `text`.
package struct NodeReport: Equatable, Sendable {
    /// The node's Unix time, in milliseconds. Ages are measured against it, so the observer's clock doesn't matter.
    package var time: Int = 0
    package var uptimeSeconds: Int = 0
    /// How often it has started without a graceful shutdown before, within `crashWindowSeconds`.
    package var recentCrashes: Int = 0

    // Its Raft group.
    package var role: String = ""
    package var term: Int = 0
    /// 0 if it knows none.
    package var leader: Int = 0
    package var voters: [Int] = []
    package var learners: [Int] = []
    /// The members that it has no link to, and for how long.
    package var unlinked: [Int] = []
    package var unlinkedSeconds: [Int] = []
    /// The members that lack entries which were committed seconds ago: itself or, on a leader, its followers.
    package var lagging: [Int] = []
    /// Why it refuses commands although its shard may have a leader.
    package var outOfService: String = ""

    // Other shards.
    /// 0 unless it belongs to a sharded cluster.
    package var shardCount: Int = 0
    /// The shards whose leader it can't use right now, and those of them whose commands it refuses by now.
    package var unreachableShards: [Int] = []
    package var refusedShards: [Int] = []
    /// Why it can't reach the first of `refusedShards`.
    package var unreachableReason: String = ""
    /// The nodes of other shards whose links it has lately refused, and why it refused the first.
    package var refusedNodes: [Int] = []
    package var refusalReason: String = ""
    /// The shards that came back without their data or with older data, and the explanation for the first.
    package var lostShards: [Int] = []
    package var lossReason: String = ""
    /// The command of `kvctl` that would help a script that it has lately refused for its keys.
    package var suggestedRule: String = ""

    // What its clients experience.
    /// The age of its oldest unanswered request, other than a deliberate wait, and the shard that it waits for, if that is known.
    package var requestWaitSeconds: Int = 0
    package var awaitedShards: [Int] = []
    /// The same for commands across shards, which `requestWaitSeconds` leaves out.
    package var crossShardWaitSeconds: Int = 0
    /// For how long a transaction that its shard coordinates has been copying a large value between shards.
    package var copySeconds: Int = 0
    /// The requests and connections that it has refused without a long pause, for how long, and the reason for the last one.
    package var refusedRequests: Int = 0
    package var refusingSeconds: Int = 0
    package var lastRefusal: String = ""
    /// The age of its oldest unfinished log write.
    package var diskWaitSeconds: Int = 0
    /// Positions in the order of its log writes. Once `writesFinished` exceeds the `writesBegun` of an earlier report, a write that
    /// began after that report is durable. Both are 0 if the node can't probe its disk.
    package var writesBegun: Int = 0
    package var writesFinished: Int = 0
    /// `maxclients`, while it has that many clients.
    package var reachedClientLimit: Int = 0
    /// For how long a script has run, once clients get BUSY.
    package var busyScriptSeconds: Int = 0
    /// The rest of a CLIENT PAUSE.
    package var pauseSeconds: Int = 0

    // Resources.
    package var refusesForMemory: Bool = false
    package var refusesForDisk: Bool = false
    package var isDiskLow: Bool = false
    package var hasDigestConflict: Bool = false
    /// The entry at which the node has recently found that it had diverged; 0 for none.
    package var divergedIndex: Int = 0
    package var evicts: Bool = false
    package var memoryWarning: String = ""
    package var storageWarning: String = ""
    package var accessWarning: String = ""
    package var keyBytes: Int = 0
    package var maxmemory: Int = 0
    package var memoryBytes: Int = 0
    package var memoryLimitBytes: Int = 0
    package var diskFreeBytes: Int = 0
    /// For how long KV.ONCE should remember an id, and for how long it does.
    package var oncePromisedSeconds: Int = 0
    package var onceHeldSeconds: Int = 0
    /// Unix time in milliseconds; 0 without a certificate.
    package var certificateExpiry: Int = 0
    package var authorityExpiry: Int = 0
    /// How far the shard's causal time is ahead of this node's clock.
    package var causalLeadMilliseconds: Int = 0

    // Load.
    package var keys: Int = 0
    package var clients: Int = 0
    /// Per second: the commands of its own clients, and their error replies.
    package var commands: Int = 0
    package var errors: Int = 0
    /// Per second, for the clients of any node: the commands from the log, which all replicas apply, and the reads that it served.
    package var writes: Int = 0
    package var reads: Int = 0
    package var p99Microseconds: Int = 0

    // Long operations.
    package var hasOldLocks: Bool = false
    package var isImporting: Bool = false
    package var isImportAbandoned: Bool = false
    /// Empty unless its shard is in a move.
    package var movePhase: String = ""
    package var moveSlots: String = ""
    package var moveSource: Int = 0
    package var moveTarget: Int = 0
    package var movePermille: Int = 0
    package var moveStalledSeconds: Int = 0

    // Change streams.
    /// The age of the oldest entry that waits in its shard.
    package var changeLagSeconds: Int = 0
    /// Whether its shard has lost entries within `changeLossSeconds`.
    package var hasLostChanges: Bool = false

    /// The search indexes that don't fit into its memory.
    package var oversizedIndexes: Int = 0

    // Upgrades.
    package var clusterVersion: Int = 0
    /// The hold that it knows to be in force, and its own `--hold-version`; 0 for none.
    package var heldVersion: Int = 0
    package var ownHeldVersion: Int = 0

    package var backup: Backup = Backup()

    /// What the backup schedule has reported. Times are Unix times in milliseconds.
    package struct Backup: Equatable, Sendable {
        /// 0 if there is no schedule.
        package var intervalSeconds: Int = 0
        package var firstReportAt: Int = 0
        package var lastReportAt: Int = 0
        /// The newest verified snapshot; empty and 0 before the first.
        package var snapshot: String = ""
        package var snapshotAt: Int = 0
        /// Why the last attempt failed.
        package var failure: String = ""
        /// When the archive last had the whole log; 0 if the schedule doesn't archive.
        package var archivedAt: Int = 0
        package var archiveFailure: String = ""
        /// When the schedule first reported a remote; 0 if it has none.
        package var remoteSince: Int = 0
        /// The remote has the backups up to this time; 0 before the first copy.
        package var copiedAt: Int = 0
        package var copyFailure: String = ""
        /// The backups have data of an earlier history, which this cluster lacks.
        package var hasReplacedHistory: Bool = false

        /// `copyFailure` begins with this if copying works, and only retention fails.
        package static let deletionPrefix: String = "old backups can't be deleted from the remote: "

        package init() {}
    }

    package init() {}

    /// A wait or a run of refusals of this length is a finding. Failovers and slow fsyncs are shorter.
    package static let stallSeconds: Int = 5
    package static let crashWindowSeconds: Int = 600
    package static let changeLossSeconds: Int = 600

    package var isDiskStalled: Bool { diskWaitSeconds >= Self.stallSeconds }
    package var isLeader: Bool { role == "leader" }
    package var members: [Int] { voters + learners }

    /// Nil if it has a link to that node, or doesn't know it.
    func secondsUnlinked(from node: Int) -> Int? { zip(unlinked, unlinkedSeconds).first { $0.0 == node }?.1 }

    // MARK: text

    private typealias Field<Value> = (name: String, path: WritableKeyPath<NodeReport, Value> & Sendable)

    private static let flags: [Field<Bool>] = [
        ("history-replaced", \.backup.hasReplacedHistory), ("oom", \.refusesForMemory), ("diskfull", \.refusesForDisk),
        ("disk-low", \.isDiskLow), ("conflict", \.hasDigestConflict),
        ("evicts", \.evicts), ("old-locks", \.hasOldLocks), ("import", \.isImporting), ("abandoned", \.isImportAbandoned),
        ("changes-lost", \.hasLostChanges),
    ]
    private static let numbers: [Field<Int>] = [
        ("time", \.time), ("uptime", \.uptimeSeconds), ("term", \.term), ("leader", \.leader), ("shards", \.shardCount),
        ("key-bytes", \.keyBytes), ("maxmemory", \.maxmemory), ("memory", \.memoryBytes), ("memory-limit", \.memoryLimitBytes),
        ("disk", \.diskFreeBytes), ("certificate", \.certificateExpiry), ("causal-lead", \.causalLeadMilliseconds),
        ("diverged-at", \.divergedIndex), ("authority", \.authorityExpiry), ("request-wait", \.requestWaitSeconds),
        ("refusals", \.refusedRequests), ("refusing-for", \.refusingSeconds), ("disk-wait", \.diskWaitSeconds),
        ("writes-begun", \.writesBegun), ("writes-finished", \.writesFinished), ("client-limit", \.reachedClientLimit),
        ("busy-for", \.busyScriptSeconds), ("pause", \.pauseSeconds), ("cross-shard-wait", \.crossShardWaitSeconds),
        ("copying-for", \.copySeconds), ("crashes", \.recentCrashes), ("change-lag", \.changeLagSeconds),
        ("oversized-indexes", \.oversizedIndexes),
        ("keys", \.keys), ("clients", \.clients), ("commands", \.commands), ("errors", \.errors), ("writes", \.writes),
        ("reads", \.reads), ("p99", \.p99Microseconds), ("move-source", \.moveSource), ("move-target", \.moveTarget),
        ("move-permille", \.movePermille), ("move-stalled", \.moveStalledSeconds), ("backup-every", \.backup.intervalSeconds),
        ("backup-first", \.backup.firstReportAt), ("backup-last", \.backup.lastReportAt), ("snapshot-at", \.backup.snapshotAt),
        ("remote-since", \.backup.remoteSince), ("copied-at", \.backup.copiedAt),
        ("archived-at", \.backup.archivedAt), ("once-promised", \.oncePromisedSeconds), ("once-held", \.onceHeldSeconds),
        ("version", \.clusterVersion), ("held-version", \.heldVersion), ("own-held-version", \.ownHeldVersion),
    ]
    private static let lists: [Field<[Int]>] = [
        ("voters", \.voters), ("learners", \.learners), ("unlinked", \.unlinked), ("unlinked-for", \.unlinkedSeconds),
        ("lagging", \.lagging), ("unreachable", \.unreachableShards), ("refused", \.refusedShards), ("lost", \.lostShards),
        ("refused-nodes", \.refusedNodes), ("awaited", \.awaitedShards),
    ]
    private static let texts: [Field<String>] = [
        ("role", \.role), ("out", \.outOfService), ("loss", \.lossReason), ("memory-warning", \.memoryWarning),
        ("storage-warning", \.storageWarning), ("access-warning", \.accessWarning), ("move", \.movePhase),
        ("move-slots", \.moveSlots), ("snapshot", \.backup.snapshot), ("backup-failure", \.backup.failure),
        ("copy-failure", \.backup.copyFailure), ("suggested-rule", \.suggestedRule), ("last-refusal", \.lastRefusal),
        ("archive-failure", \.backup.archiveFailure), ("unreachable-reason", \.unreachableReason), ("refusal", \.refusalReason),
    ]

    /// These keep a report small, and sums of its numbers from overflowing.
    package static let bytesMax: Int = 32 << 10
    private static let textBytesMax: Int = 1024
    private static let listCountMax: Int = 256
    private static let numberMax: Int = 1 << 50

    /// `name=value` pairs, separated by semicolons. Fields that are 0 or empty are left out, and texts are reduced to printable ASCII.
    package var text: String {
        var pairs: [String] = []
        for (name, path) in Self.flags where self[keyPath: path] { pairs.append("\(name)=1") }
        for (name, path) in Self.numbers where self[keyPath: path] > 0 {
            pairs.append("\(name)=\(min(self[keyPath: path], Self.numberMax))")
        }
        for (name, path) in Self.lists where !self[keyPath: path].isEmpty {
            let numbers: [String] = self[keyPath: path].prefix(Self.listCountMax).map { String($0) }
            pairs.append("\(name)=\(numbers.joined(separator: ","))")
        }
        for (name, path) in Self.texts where !self[keyPath: path].isEmpty {
            let bytes: [UInt8] = self[keyPath: path].utf8.prefix(Self.textBytesMax).map { byte in
                byte == UInt8(ascii: ";") ? UInt8(ascii: ",") : (0x20..<0x7F).contains(byte) ? byte : UInt8(ascii: "?")
            }
            pairs.append("\(name)=\(String(decoding: bytes, as: UTF8.self))")
        }
        return pairs.joined(separator: ";")
    }

    private enum Path {
        case flag(WritableKeyPath<NodeReport, Bool> & Sendable)
        case number(WritableKeyPath<NodeReport, Int> & Sendable)
        case list(WritableKeyPath<NodeReport, [Int]> & Sendable)
        case text(WritableKeyPath<NodeReport, String> & Sendable)
    }

    /// A node parses the reports of all others for each scrape.
    private static let pathsByName: [String: Path] = {
        var paths: [String: Path] = [:]
        for (name, path) in flags { paths[name] = .flag(path) }
        for (name, path) in numbers { paths[name] = .number(path) }
        for (name, path) in lists { paths[name] = .list(path) }
        for (name, path) in texts { paths[name] = .text(path) }
        return paths
    }()

    /// Nil if the text is malformed. The fields of a newer release are skipped.
    package init?(text: String) {
        func number(_ digits: ArraySlice<UInt8>) -> Int? {
            Int(String(decoding: digits, as: UTF8.self)).flatMap { (0...Self.numberMax).contains($0) ? $0 : nil }
        }
        if text.utf8.count > Self.bytesMax { return nil }
        for pair in Array(text.utf8).split(separator: UInt8(ascii: ";")) {
            guard let sign = pair.firstIndex(of: UInt8(ascii: "=")) else { return nil }
            let value: ArraySlice<UInt8> = pair[(sign + 1)...]
            switch Self.pathsByName[String(decoding: pair[..<sign], as: UTF8.self)] {
            case .number(let path):
                guard let parsed = number(value) else { return nil }
                self[keyPath: path] = parsed
            case .list(let path):
                let parts: [ArraySlice<UInt8>] = value.split(separator: UInt8(ascii: ","))
                let parsed: [Int] = parts.compactMap(number)
                if parsed.count != parts.count || parts.count > Self.listCountMax { return nil }
                self[keyPath: path] = parsed
            case .text(let path): self[keyPath: path] = String(decoding: value, as: UTF8.self)
            case .flag(let path): self[keyPath: path] = true
            case nil: continue
            }
        }
        if role.isEmpty || shardCount > Self.listCountMax { return nil }
    }
}
