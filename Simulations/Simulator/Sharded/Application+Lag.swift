import Base
import Database

extension Application {
    struct Lag {
        /// How many state files a node has installed.
        let installs: Int
        /// Grows when time jumps.
        let jumps: UInt64

        /// A node that installs a state file sends the missed messages from the history. If time has jumped, they may have expired.
        func mayLoseMessages(since earlier: Lag) -> Bool { installs > earlier.installs && jumps > earlier.jumps }
    }

    /// Whether the slot of a key or shard channel has been in a move, or a later rule has been sent for it.
    final func hasMoved(_ name: String) -> Bool {
        let changed: [PlacementRule] = world.changedPatterns.map { PlacementRule(pattern: $0, tag: [0]) }
        if World.pinnedTag(of: Array(name.utf8), changed) != nil { return true }
        // The drawn rules may not be in force yet.
        return [[], world.rules].contains { world.movedSlots.contains(World.slot(of: Array(name.utf8), $0)) }
    }

    /// That of the node at the other end.
    final func lag(of link: Link) -> Lag {
        let installs: Int = link.machines[1].flatMap { machines[$0].node }.map { Int($0.stateFilesInstalled) } ?? 0
        return Lag(installs: installs, jumps: world.skippedTime.rawValue + world.jumpedMicroseconds)
    }
}
