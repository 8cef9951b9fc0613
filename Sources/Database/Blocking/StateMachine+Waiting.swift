import Base

// Handles blocked commands and pending deliveries when a node becomes unreachable.
extension StateMachine {
    // MARK: absent nodes

    /// Whether a node is marked as unreachable, so that its blocked clients are skipped.
    package func isAbsent(_ node: NodeID) -> Bool { execution.waiters.absent.contains(node) }

    /// Whether a node has blocked clients or pending deliveries.
    package func hasWaiting(_ node: NodeID) -> Bool {
        execution.hasWaiting(node)
    }

    /// Whether a node has pending deliveries.
    package func hasPendingDeliveries(_ node: NodeID) -> Bool { execution.indexes.pendingDeliveries.hasAny(of: node) }

    /// Marks a node as unreachable. Its blocked clients are skipped until it returns, and pops that they can't have received are
    /// undone.
    ///
    /// - Parameters:
    ///   - item: the node's last applied item when this was proposed. If more were applied since, the node is alive and nothing
    ///     happens.
    ///   - entry: the last log index that the node may have applied.
    func nodeAbsent(_ node: NodeID, _ incarnation: Incarnation, lastItem item: UInt64, through entry: LogIndex) {
        guard let session = sessions[node], session.incarnation == incarnation, session.lastApplied == item else { return }
        execution.setAbsent(node, true)
        execution.undoDeliveries(execution.indexes.pendingDeliveries.newestFirst(of: node), after: entry)
    }
}
