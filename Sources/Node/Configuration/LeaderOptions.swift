import Base

/// Where the leaders should run (`LeaderSpreader`).
package struct LeaderOptions: Sendable {
    /// `kvd --move-leaders`. A drain works without it.
    package var movesLeaders: Bool = true
    /// `kvd --leader-zone`; empty without one.
    package var zone: String = ""
    /// For how long another node must have been the better leader.
    package var delay: Nanoseconds = .milliseconds(10_000)

    package init() {}
}
