/// By which rules a cluster carries out its log: the same on all nodes, and part of the state.
///
/// What a release adds to the log, or changes in what entries do, has a number here. It counts from the entry on that says so
/// (`Notice.clusterVersion`), which a leader writes when every member runs a release that knows it. So nodes are upgraded one by one, and entries from
/// before mean for ever what they meant.
@frozen @usableFromInline
package struct ClusterVersion: RawRepresentable, Comparable, Hashable, Sendable, CustomStringConvertible {
    @usableFromInline package let rawValue: UInt8

    @inlinable package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Of clusters that began before there were versions, and of all in their first moment.
    @inlinable package static var first: Self { Self(rawValue: 1) }
    /// Scripts may call what blocks, what was popped follows SWAPDB and outlives FLUSHDB, and small corrections
    /// (docs/internals/stored-formats.md).
    @inlinable package static var second: Self { Self(rawValue: 2) }
    /// What entries bring that releases after a0aa9dd write.
    @inlinable package static var third: Self { Self(rawValue: 3) }
    /// Memory limits and eviction, a distinct TIME for every command, and replica digest checks
    /// (docs/internals/stored-formats.md).
    @inlinable package static var fourth: Self { Self(rawValue: 4) }
    /// The newest one that this build knows.
    package static let newest = fourth

    @usableFromInline package var description: String { "\(rawValue)" }

    @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
    /// Written out: another module would call the generic one, unspecialized.
    @inlinable package static func >= (a: Self, b: Self) -> Bool { a.rawValue >= b.rawValue }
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
