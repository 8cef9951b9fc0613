import Base

// What becomes of waiting commands and handovers when a connection closes, a node ends, or nothing is heard of it.
extension StateMachine {
    // MARK: nodes without a link

    /// Whether the clients of a node are passed over.
    package func isAbsent(_ node: NodeID) -> Bool { execution.waiters.absent.contains(node) }

    /// Whether a node has clients that wait, or that have not got what was taken out for them.
    package func hasWaiting(_ node: NodeID) -> Bool {
        execution.hasWaiting(node)
    }

    /// Whether a node has clients that have not got what was taken out for them.
    package func hasHandovers(_ node: NodeID) -> Bool { execution.handovers.hasAny(of: node) }

    /// There is no link with a node: its clients are served no more until it is back, and what they can't have got goes back.
    ///
    /// - Parameters:
    ///   - item: the last of its items that was applied when this was said. Where more were since, the node was there.
    ///   - entry: the node may have applied the log up to here, and not further.
    func nodeAbsent(_ node: NodeID, _ incarnation: Incarnation, lastItem item: UInt64, through entry: LogIndex) {
        guard let session = sessions[node], session.incarnation == incarnation, session.lastApplied == item else { return }
        execution.setAbsent(node, true)
        execution.takeBack(execution.handovers.newestFirst(of: node), behind: entry)
    }
}
