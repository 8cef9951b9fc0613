import ArgumentParsing
import Client
import Database
import Glibc
import Node

/// `kvctl upgrade`: ends the hold of an upgrade (docs/guides/upgrading.md).
enum UpgradeCommand {
    static let holdVersion: Option<Int> = Option(
        "hold-version", placeholder: "n",
        help: "Keep the cluster at this cluster version until 'kvctl upgrade finalize'. It is stored in cluster.json.",
        problem: requirement(ofHold:))

    static let command: ToolCommand<Tool.Action> = ToolCommand(
        "upgrade", abstract: "Finishes an upgrade that was held with --hold-version.",
        subcommands: [
            ToolCommand(
                "finalize", on: .server,
                abstract: "Switches all shards to the newest cluster version. You can't go back afterwards.",
                discussion: """
                    It changes nothing unless every node is running the new release. No node restarts, and --hold-version has \
                    no further effect. After an interruption, run it again.
                    """,
                declares: [Tool.wait], action: .finalizeUpgrade)
        ])

    static func requestedHold(_ values: Values) throws(Failure) -> Int? {
        if let given = values[ifGiven: holdVersion] { return given }
        return try holdInEnvironment()
    }

    /// The nodes of a local cluster don't get the `KVD_` variables, but ignoring this one could not be undone.
    static func holdInEnvironment() throws(Failure) -> Int? {
        guard let text = getenv("KVD_HOLD_VERSION").map({ String(cString: $0) }), !text.isEmpty else { return nil }
        if let requirement = requirement(ofHold: Int(text) ?? 0) { throw .usage("KVD_HOLD_VERSION must be \(requirement)") }
        return Int(text)
    }

    /// What a hold must be; nil if this one is valid.
    private static func requirement(ofHold version: Int) -> String? {
        let range: ClosedRange<Int> = Release.holdableVersions
        if range.contains(version) { return nil }
        let advice: String =
            ". Remove a leftover one; for a cluster that is still at version \(version), \(Release.upgradeAdvice)"
        return "a cluster version from \(range.lowerBound) to \(range.upperBound)"
            + (1..<range.lowerBound ~= version ? advice : "")
    }

    static func finalize(_ values: Values) throws(Failure) -> Int32 {
        let service: ShardService = try ShardService(values)
        let version: Int = try commonVersion(service)
        var problem: String = ""
        _ = try service.wait(orFail: problem) { () throws(Failure) -> Bool? in
            // A leader that fails may take the request with it, so it is repeated.
            do throws(Failure) { try service.ask(.first, ["CONFIG", "SET", "cluster-version", "\(version)"]) } catch {
                if error.code != .generic { throw error }
                // If all members are still ready, shard 0 does not know yet that another shard has removed an old one.
                _ = try commonVersion(service)
                problem = error.message
                return nil
            }
            for shard in service.cluster.settledShards {
                problem = "shard \(shard) has not switched to version \(version) yet; see 'kvctl status'"
                if try service.ask(shard, ["KV.STATUS"]).number(named: "cluster-version") ?? 0 < version { return nil }
            }
            return true
        }
        if service.isLocal { try forgetHold(below: version, in: ClusterDirectory(values[Tool.data])) }
        Report(["clusterVersion": version], text: "the cluster has version \(version)\n").print(values)
        return 0
    }

    /// The newest version of the nodes' release.
    ///
    /// - Throws: if a node is not running, or supports less than another node or this kvctl.
    private static func commonVersion(_ service: ShardService) throws(Failure) -> Int {
        var members: [ClusterMember] = []
        for shard in service.cluster.settledShards {
            for reply in try service.ask(shard, ["KV.MEMBER", "LIST"]).elements ?? [] { members.append(try ClusterMember(reply)) }
        }
        if let absent = members.first(where: { !$0.isLinked }) {
            throw Failure("node \(absent.id) is not connected to its leader; start or remove it first. Nothing was changed")
        }
        let version: Int = members.reduce(Int(ClusterVersion.newest.rawValue)) { max($0, $1.clusterVersionMax ?? 0) }
        if let old = members.first(where: { $0.clusterVersionMax != version }) {
            throw Failure("node \(old.id) does not support cluster version \(version); upgrade it first. Nothing was changed")
        }
        return version
    }

    private static func forgetHold(below version: Int, in directory: ClusterDirectory) throws(Failure) {
        let lock: Int32 = try directory.lock()
        defer { close(lock) }
        var cluster: ClusterFile = try directory.file()
        guard let held = cluster.holdVersion, held < version else { return }
        cluster.holdVersion = nil
        try directory.write(cluster)
    }
}

extension ClusterFile {
    /// Every command that starts a node stores this first.
    func withHoldOfEnvironment() throws(Failure) -> ClusterFile {
        var cluster: ClusterFile = self
        cluster.raiseHold(to: try UpgradeCommand.holdInEnvironment())
        return cluster
    }

    /// The cluster has reached the version of its stored hold. A lower one would hold nothing, and so finalize the upgrade.
    mutating func raiseHold(to version: Int?) { if let version { holdVersion = max(version, holdVersion ?? version) } }
}
