import Database

/// A build, as nodes tell each other: those of one cluster must carry out the log in the same way.
package struct Release: Equatable, Sendable {
    /// For the operator.
    package var name: String
    /// What entries mean to it, by each version of the cluster that it knows, from the first on (`CommandTable.semantics`).
    package var semantics: [UInt64]

    package init(name: String, semantics: [UInt64]) {
        self.name = name
        self.semantics = semantics
    }

    /// This build, which has these commands.
    package init(commands: CommandTable) {
        name = Version.coracle
        semantics = (ClusterVersion.first.rawValue...ClusterVersion.newest.rawValue).map {
            commands.semantics(at: ClusterVersion(rawValue: $0))
        }
    }

    /// The newest version of a cluster that it knows.
    var newest: ClusterVersion { ClusterVersion(rawValue: UInt8(semantics.count)) }

    /// Whether both carry out the log in the same way, as far as both know its rules.
    func agrees(with other: Release) -> Bool { zip(semantics, other.semantics).allSatisfy { $0 == $1 } }
}

/// What this server says it is.
package enum Version {
    /// Own version.
    package static let coracle = "0.1.0"
    /// The version of Redis that it answers as.
    package static let redis = RedisVersion.text
}
