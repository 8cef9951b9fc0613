import Base
import Database
import RESP

/// What a command has for other clients than its own (`Deliveries`), on its way to those that are here.
extension Node {
    /// Hands out what an item had to tell other clients than its own; nil at the end of an entry. Replies first: what a client is told of a key comes behind
    /// what it is given.
    func deliver(by item: StateMachine.Item? = nil) {
        // It comes when the item is over.
        if group.machine.isSuspended { return }
        let deliveries = group.machine.execution.deliveries
        let isOwn = item.map { $0.owner == id && $0.incarnation == incarnation } ?? false
        let client = isOwn ? item?.connection ?? 0 : 0
        var hasChanges = !caches.readsWithin.isEmpty
        for delivery in deliveries.list {
            switch delivery {
            case .reply(let number, let range, let handover):
                answerWaiting(number, deliveries.bytes.view.slice(range.lowerBound, range.count), handover: handover)
            case .claimed(let number, let isItsOwn): claimAnswered(number, isItsOwn)
            case .changedKey, .changedAll: hasChanges = true
            case .accessChanged:
                followUsers()
                for peer in group.raft.peerIDs { group.raft.announceCommit(to: peer) }
            case .denied(let place): noteDenied(at: place)
            case .log(let level, let range):
                let text = deliveries.bytes.view.slice(range.lowerBound, range.count).text
                log(level < 2 ? .debug : level == 2 ? .notice : .warning, "a script says: \(text)")
            case .called(let command, let database, let hasFailed, let range):
                // What this node's last run had sent counts for nobody.
                if item != nil && !isOwn { continue }
                scriptCalled(
                    command._withUnsafeGuaranteedRef { $0.index }, database, hasFailed: hasFailed,
                    deliveries.bytes.view.slice(range.lowerBound, range.count))
            case .message(let range, let receivers):
                let message = deliveries.bytes.view.slice(range.lowerBound, range.count)
                for index in receivers { push(message, to: deliveries.connections[index]) }
            }
        }
        if hasChanges { tellChanges(deliveries, by: client) }
        deliveries.removeAll()
    }
}
