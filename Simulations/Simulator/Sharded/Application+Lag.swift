import Base

extension Application {
    struct Lag {
        /// How many state files a node has installed.
        let installs: Int
        /// Grows when time jumps.
        let jumps: UInt64

        /// A node that installs a state file sends the missed messages from the history. If time has jumped, they may have expired.
        func mayLoseMessages(since earlier: Lag) -> Bool { installs > earlier.installs && jumps > earlier.jumps }
    }

    /// That of the node at the other end.
    final func lag(of link: Link) -> Lag {
        let installs: Int = link.machines[1].flatMap { machines[$0].node }.map { Int($0.stateFilesInstalled) } ?? 0
        return Lag(installs: installs, jumps: world.skippedTime.rawValue + world.jumpedMicroseconds)
    }
}
