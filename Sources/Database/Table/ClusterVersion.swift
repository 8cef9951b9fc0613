/// By which rules a cluster carries out its log: the same on all nodes, and part of the state.
///
/// What a release adds to the log, or changes in what entries do, has a number here. It counts from the entry on that says so
/// (`Notice.clusterVersion`), which a leader writes when every member runs a release that knows it. So nodes are upgraded one by one, and entries from
/// before mean for ever what they meant.
package struct ClusterVersion: RawRepresentable, Comparable, Hashable, Sendable, CustomStringConvertible {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Of clusters that began before there were versions, and of all in their first moment.
    package static let first = ClusterVersion(rawValue: 1)
    /// Scripts may call what blocks, what was popped follows SWAPDB and outlives FLUSHDB, and small corrections
    /// (docs/internals/stored-formats.md).
    package static let second = ClusterVersion(rawValue: 2)
    /// What entries bring that releases after a0aa9dd write.
    package static let third = ClusterVersion(rawValue: 3)
    /// Memory limits and eviction, a distinct TIME for every command, and replica digest checks
    /// (docs/internals/stored-formats.md).
    package static let fourth = ClusterVersion(rawValue: 4)
    /// The newest one that this build knows.
    package static let newest = fourth

    package var description: String { "\(rawValue)" }
    package static func < (a: ClusterVersion, b: ClusterVersion) -> Bool { a.rawValue < b.rawValue }
}

extension StateMachine {
    /// By which rules entries are carried out.
    package var clusterVersion: ClusterVersion { execution.clusterVersion }

    /// An entry says that newer rules count from here on.
    func raiseVersion(to number: UInt64) {
        guard let number = UInt8(exactly: number), number > clusterVersion.rawValue else { return }
        if clusterVersion < .third && number >= ClusterVersion.third.rawValue { execution.scriptLimits.raiseDefault() }
        setVersion(ClusterVersion(rawValue: number))
    }

    func setVersion(_ version: ClusterVersion) {
        execution.clusterVersion = version
        table = table.at(version)
        execution.table = table
    }
}
