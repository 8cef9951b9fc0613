import Base
import Client
import Database
import DistributedSnapshot
import Restoring

/// Checks every shard of a stored snapshot, and that the shards fit together (docs/internals/snapshot-files.md, "Verification").
struct SnapshotVerification {
    /// A state of this size can be loaded within the RAM that a verification may use.
    private static let loadableBytesMax: UInt64 = 16 << 20

    static func isSmall(_ snapshot: SnapshotDirectory) -> Bool {
        snapshot.manifest.parts.allSatisfy { $0.summary.stateBytes <= loadableBytesMax }
    }

    let snapshot: SnapshotDirectory
    /// Whether to load each node's database, one at a time.
    var isDeep: Bool = false
    /// Whether to only warn of a large shard that can't be compared with the others without loading it. The schedule takes another
    /// snapshot instead, because it deletes older ones.
    var allowsLaggingShards: Bool = false
    let isQuiet: Bool

    /// - Parameter skips: called once for a shard that has no quorum of parts. Returns whether to leave it out of the checks.
    func checks(skips: (ShardID) -> Bool = { _ in false }) throws(Failure) -> [CutVerification.Check] {
        let manifest: SnapshotManifest = snapshot.manifest
        var checks: [CutVerification.Check] = []
        var across: CrossShardVerification = CrossShardVerification()
        var audit: ChannelAudit = ChannelAudit()
        var skipped: [ShardID] = []
        var isCertain: Bool = isDeep
        for shard in manifest.shards {
            let parts: SnapshotParts = try snapshot.parts(of: shard, isQuiet: isQuiet, toleratesDamage: true)
            var own: [CutVerification.Check] = CutVerification(manifest, parts.files, shard: shard, damaged: parts.damaged).checks
            if isDeep { own.append(databaseCheck(of: parts)) }
            parts.add(to: &audit)
            if manifest.shardCount == 1 {
                guard own.allSatisfy(\.problems.isEmpty), case .failure(let error) = parts.plan(allowsMissing: true) else {
                    return own
                }
                across.add(error)
                return own + across.checks.filter { !$0.problems.isEmpty }
            }
            switch parts.plan(allowsMissing: true) {
            case .success(let plan): try add(parts, plan, to: &across)
            case .failure(let error):
                if case .noQuorum = error, parts.damaged.isEmpty, skips(shard) {
                    skipped.append(shard)
                    continue
                }
                across.add(error)
                isCertain = true
            }
            checks = checks.isEmpty ? own : zip(checks, own).map { $0.merged(with: $1) }
        }
        if manifest.isAbridged {
            checks.append(
                CutVerification.Check(
                    "both ends of each channel agree on its frames", items: "channels", count: audit.channelCount,
                    problems: audit.contradictions))
        }
        if isCertain || across.checks.allSatisfy(\.problems.isEmpty) { return checks + across.checks }
        // After a failover, the entries that make the shards fit may be in the logs, but not applied yet.
        if Self.isSmall(snapshot) {
            return try SnapshotVerification(snapshot: snapshot, isDeep: true, isQuiet: isQuiet).checks(skips: skipped.contains)
        }
        for shard in allowsLaggingShards ? across.removeLaggingShards() : [] {
            Console.error(
                "warning: shard \(shard) was recorded during a failover, and is not compared with the other shards; --deep does that\n"
            )
        }
        let hint: String = " (unapplied entries may resolve this; --deep applies them)"
        return checks
            + across.checks.map {
                CutVerification.Check($0.name, items: $0.items, count: $0.count, problems: $0.problems.map { $0 + hint })
            }
    }

    private func add(_ parts: SnapshotParts, _ plan: Restoration.Plan, to across: inout CrossShardVerification) throws(Failure) {
        guard let advanced = parts.mostAdvanced else { unreachable("a shard that can be restored has a part") }
        if !isDeep { return across.add(parts.outline(of: advanced), at: advanced.header.index, of: plan) }
        let machine: StateMachine = try parts.load(plan.source).machine
        do throws(RestorationError) { across.add(try Restoration(plan, machine).machine) } catch { across.add(error) }
    }

    private func databaseCheck(of parts: SnapshotParts) -> CutVerification.Check {
        var problems: [String] = []
        for part in parts.files {
            do throws(Failure) {
                if let mismatch = try parts.load(part.header.nodeID).mismatch { problems.append("\(mismatch)") }
            } catch { problems.append(error.message) }
        }
        return CutVerification.Check(
            "every node's database loads, and has its recorded digest", items: "nodes", count: parts.files.count,
            problems: problems)
    }
}
