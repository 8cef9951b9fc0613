import Database

/// A build, as one node describes it to another. All nodes of a cluster must apply the log in the same way.
package struct Release: Equatable, Sendable {
    /// The release number, shown to the operator.
    package var name: String
    /// A digest of what log entries do, for each supported cluster version, oldest first (`CommandTable.semantics`).
    package var semantics: [UInt64]
    /// `--hold-version`: the node asks its cluster not to go beyond this version by itself (`ClusterUpgrader`).
    package var heldVersion: ClusterVersion?

    package init(name: String, semantics: [UInt64]) {
        self.name = name
        self.semantics = semantics
    }

    /// Describes this build, given its command table.
    package init(commands: CommandTable) {
        name = Version.coracle
        semantics = (ClusterVersion.first.rawValue...ClusterVersion.newest.rawValue).map {
            commands.semantics(at: ClusterVersion(rawValue: $0))
        }
    }

    /// The versions at which `--hold-version` can keep a cluster.
    package static let holdableVersions: ClosedRange<Int> =
        Int(ClusterVersion.floor.rawValue)...Int(ClusterVersion.newest.rawValue)
    /// What to do with a cluster that is below the floor.
    package static let upgradeAdvice: String =
        "go through release \(Version.previous), or stop all nodes and upgrade them together"

    /// Why the hold can't be kept in a cluster of that version; nil if it can, or if the cluster is past it.
    package func holdProblem(at version: ClusterVersion) -> String? {
        guard let held = heldVersion, held < .floor, version <= held else { return nil }
        return
            "--hold-version \(held) is below cluster version \(ClusterVersion.floor), the oldest at which this release serves. "
            + "Remove a leftover one. Finalize a held upgrade with the kvctl of \(Version.previous). From an older release, "
            + "\(Release.upgradeAdvice), without that option"
    }

    /// The newest cluster version that the release supports.
    var newest: ClusterVersion { ClusterVersion(rawValue: UInt8(semantics.count)) }

    /// Whether both releases apply the log in the same way, in every cluster version that both support.
    func agrees(with other: Release) -> Bool { zip(semantics, other.semantics).allSatisfy { $0 == $1 } }
}

/// The version numbers that the programs report.
package enum Version {
    /// The release number. This is its only definition: packages and archives take it from `kvd --version`.
    package static let coracle: String = "0.7.0"
    /// The release that introduced `ClusterVersion.floor`.
    static let previous: String = "0.7.0"
    /// The Redis version that clients see. redis-py and Jedis refuse client-side caching below 7.4. Scripts see `RedisVersion`.
    package static let redis: String = "7.4.0"

    /// What `program --version` prints. Scripts read the release number from the second word.
    package static func line(program: String) -> String {
        "\(program) \(coracle) (compatible with Redis \(redis)), "
            + "cluster versions \(ClusterVersion.floor) to \(ClusterVersion.newest)"
    }
}
