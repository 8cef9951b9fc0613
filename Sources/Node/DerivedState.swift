import Base
import Database

/// What a node derives from its state machine and keeps outside of it. It is the same on all nodes at the same applied index, whether
/// they got there by applying entries, by starting or by installing a state file. The simulator compares it.
package struct DerivedState: Equatable, Sendable {
    /// The nodes with a session whose clients this node would clean up after as leader.
    package let trackedNodes: [NodeID]
    package let version: ClusterVersion
}

extension Node {
    /// Connects a loaded state machine to this node. Start-up and state file installation both call this, so that neither forgets a step.
    func adoptStateMachine() {
        let machine = group.machine
        _ = group.followVersion()
        machine.loadLibraries()
        timeScripts(of: machine)
        // Recovery has set this already if it stopped inside a script.
        if !machine.isSuspended { machine.awaitOrders(afterEach: options.scriptStretch) }
        if statistics.stateFilesInstalled == 0 || !isPlanted("installWithoutAudience") {
            machine.execution.deliveries.audience = (id, incarnation)
        }
        machine.execution.deliveries.showsCalls = !monitors.isEmpty
        if statistics.stateFilesInstalled == 0 || !isPlanted("installForgetsRemoved") { followDeparted() }
    }

    /// Tracks the nodes that have a session but are not members, until nothing of their clients is left (`Group+AbsentNodes`). The state
    /// says which they are: this node may never have seen them in a configuration.
    func followDeparted() {
        departed = group.machine.nodesWithRuns.filter { $0 != id && peerPosition($0) == nil }.map { node in
            departed.first { $0.id == node } ?? newPeer(node)
        }
    }

    /// For checkers. Nil while the node waits for a state file.
    package var derivedState: DerivedState? {
        if isResyncing { return nil }
        let tracked = [id] + peers.map(\.id) + departed.map(\.id)
        return DerivedState(
            trackedNodes: group.machine.nodesWithRuns.filter(tracked.contains), version: group.versionFollowed)
    }
}
