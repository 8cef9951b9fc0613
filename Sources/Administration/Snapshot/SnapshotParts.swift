import Base
import Client
import Database
import DistributedSnapshot
import Node
import Restoring
import Storage

/// The verified parts of one shard of a stored snapshot. Their databases stay on disk until one is asked for.
struct SnapshotParts {
    let directory: SnapshotDirectory
    let shard: ShardID
    /// Sorted by node ID.
    private(set) var files: [StoredPart] = []
    /// One error message for each unreadable file.
    private(set) var damaged: [String] = []
    private var outlines: [NodeID: StateOutline] = [:]
    private let isQuiet: Bool

    init(directory: SnapshotDirectory, shard: ShardID, isQuiet: Bool) {
        self.directory = directory
        self.shard = shard
        self.isQuiet = isQuiet
    }

    mutating func add(_ part: StoredPart, _ outline: StateOutline) {
        files.insert(part, at: files.count { $0.header.nodeID < part.header.nodeID })
        outlines[part.header.nodeID] = outline
    }

    mutating func add(_ damage: StorageError) { if !damaged.contains("\(damage)") { damaged.append("\(damage)") } }

    func outline(of part: StoredPart) -> StateOutline {
        guard let outline = outlines[part.header.nodeID] else { unreachable("every part has an outline") }
        return outline
    }

    /// The nodes whose parts are in the manifest but not in the directory.
    var absent: [NodeID] { directory.manifest.parts(of: shard, notIn: files.map(\.part.nodeIncarnation.node)) }

    /// The channels that lead to this shard's nodes.
    var channels: [SnapshotManifest.Channel] {
        directory.manifest.channels.filter { directory.manifest.shard(of: $0.to) == shard }
    }

    /// Does nothing if the manifest lists the channels, because the initiator has then compared their counts.
    func add(to audit: inout ChannelAudit) {
        for file in files where directory.manifest.isAbridged { audit.add(file.part.nodeIncarnation, file.part.summary) }
    }

    /// The part with the highest applied index; nil if there are no parts.
    var mostAdvanced: StoredPart? {
        var best: StoredPart?
        for part in files where part.state.appliedIndex > best?.state.appliedIndex ?? .zero { best = part }
        return best ?? files.first
    }

    func load(_ node: NodeID) throws(Failure) -> SnapshotFiles.Loaded {
        guard let part = files.first(where: { $0.header.nodeID == node }) else { unreachable("only a present part is loaded") }
        let bar: ProgressBar = ProgressBar("loading", isWanted: !isQuiet)
        return try SnapshotDirectory.read(directory.path, of: directory.clusterID, bar: bar) { (files) throws(Failure) in
            do throws(StorageError) { return try files.load(part) } catch { throw Failure("\(error)") }
        }
    }

    /// - Parameter allowsMismatch: only warn if the derived database is not the one that the node had.
    func database(of node: NodeID, allowsMismatch: Bool) throws(Failure) -> StateMachine {
        let loaded: SnapshotFiles.Loaded = try load(node)
        if let mismatch = loaded.mismatch {
            let problem: String = "\(mismatch). The replicas may have diverged"
            if !allowsMismatch {
                throw Failure("\(problem); use another snapshot, or --allow-partial to accept the derived data")
            }
            Console.error("warning: \(problem)\n")
        }
        return loaded.machine
    }

    func plan(allowsMissing: Bool) -> Result<Restoration.Plan, RestorationError> {
        Result { () throws(RestorationError) in
            try Restoration.Plan(directory.manifest, files, shard: shard, allowsMissing: allowsMissing)
        }
    }

    /// - Parameter allowsMissing: the value of `--allow-partial`.
    func restore(allowsMissing: Bool) throws(Failure) -> Restoration {
        let plan: Restoration.Plan = try plan(allowsMissing: allowsMissing).mapError(failure).get()
        let machine: StateMachine = try database(of: plan.source, allowsMismatch: allowsMissing)
        do throws(RestorationError) {
            let restoration: Restoration = try Restoration(plan, machine)
            if restoration.machine.clusterVersion <= .newest { return restoration }
            throw .notApplicable(
                restoration.source,
                "it has cluster version \(restoration.machine.clusterVersion), and this release supports versions up to "
                    + "\(ClusterVersion.newest)")
        } catch { throw failure(error) }
    }

    private func failure(_ error: RestorationError) -> Failure {
        var hint: String = ""
        if case .partsMissing = error {
            hint = "; --allow-partial restores from the available parts and reports what may be lost"
        }
        if case .noParts = error, !damaged.isEmpty { hint = " with an intact state; use another snapshot" }
        for reason in damaged { hint += "\n  \(reason)" }
        return Failure("can't restore '\(directory.path)': \(error)\(hint)")
    }
}
