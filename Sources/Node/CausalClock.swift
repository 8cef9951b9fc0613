import Base
import Database

/// The latest causal time that this node has applied, proposed or received (docs/internals/log-archive.md, "Causal time"). It stays
/// zero in an unsharded cluster.
struct CausalClock {
    private(set) var latest: WallTime = WallTime(microseconds: 0)

    mutating func raise(to time: WallTime) { latest = max(latest, min(time, CausalMark.timeMax)) }

    /// Call before sending anything that depends on the state.
    mutating func follow(_ machine: StateMachine) { if machine.keepsCausalTime { raise(to: machine.causalTime) } }

    /// The mark that the leader's next entry needs to be later than everything that this node knows; nil if its timestamp is enough.
    mutating func mark(forEntryAt stamp: WallTime, of machine: StateMachine) -> WallTime? {
        guard machine.keepsCausalTime else { return nil }
        follow(machine)
        return latest < stamp ? nil : min(WallTime(microseconds: latest.microseconds + 1), CausalMark.timeMax)
    }
}
