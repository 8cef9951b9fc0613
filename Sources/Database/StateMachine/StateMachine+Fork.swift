import Base
import RESP

/// The numbers in a log item that come from the state's change counter, as what they stand for. A state that has left out a command
/// counts differently, so it would take them for other users and deliveries.
package struct ItemReferences {
    /// Nil for `default` and for a deleted user.
    fileprivate var user: [UInt8]?
    /// For `InternalCommand.deliveriesConfirmed`: the client of each delivery.
    fileprivate var confirmed: [ClientReference]?
    /// For `InternalCommand.watchesHandedOver`.
    fileprivate var verdict: WatchHandover.Verdict?
    /// For `InternalCommand.popFollows`: whether the next command is bounced.
    fileprivate var bouncesPop: Bool?
}

/// For a restore that applies a log to a second state, without some of its commands. A node never uses this.
extension StateMachine {
    /// Call before the current item is executed.
    package var currentReferences: ItemReferences {
        var references: ItemReferences = ItemReferences()
        if current.user != 0 { references.user = users[id: current.user]?.name }
        if current.kind == .internalCommand && InternalCommand.deliveriesConfirmed.isNamed(by: arguments[0]) {
            references.confirmed = (1..<arguments.count).compactMap { index in
                arguments[index].count == 8
                    ? execution.pendingDeliveryClient(arguments[index].integer(at: 0, as: UInt64.self)) : nil
            }
        }
        if current.kind == .internalCommand && InternalCommand.watchesHandedOver.isNamed(by: arguments[0]) {
            references.verdict = WatchHandover(arguments).map(verdict(on:))
        }
        references.bouncesPop = poppingClient.map(isWaiting)
        return references
    }

    /// Executes the current item with the meaning that it had in the original state.
    package func execute(with references: ItemReferences, reply: ReplyWriter) {
        var item: Item = current
        if let clients = references.confirmed {
            skipItem()
            for client in clients {
                guard let oldest = execution.indexes.pendingDeliveries.newestFirst(of: client).last else { continue }
                execution.confirmDelivery(oldest.sequence, by: item.owner, item.incarnation)
            }
            return
        }
        if let verdict = references.verdict {
            skipItem()
            return applyWatchHandover(verdict: verdict)
        }
        if references.bouncesPop == true, let client = poppingClient { execution.indexes.bounces.add(client, execution) }
        if item.user != 0 {
            item.user = references.user.flatMap { users[name: $0]?.id } ?? .max
            execution.origin.setItem(item)
        }
        executeForOtherNode(discarding: reply)
    }

    /// Nil unless the current item is an `InternalCommand.popFollows`.
    private var poppingClient: ClientReference? {
        guard current.kind == .internalCommand, InternalCommand.popFollows.isNamed(by: arguments[0]), arguments.count == 2,
            arguments[1].count == 8
        else { return nil }
        return ClientReference(
            owner: current.owner, incarnation: current.incarnation, connection: arguments[1].integer(at: 0, as: UInt64.self))
    }

    /// Passes over the current item. Its number counts as applied, so its node's later items still execute.
    package func skipItem() {
        check(open != nil && cursor.itemIsOpen, "only an item that was not executed is skipped")
        cursor.itemIsOpen = false
        if current.kind == .transaction { execution.stopWatching(current.client) }
    }

    /// Later entries may hold any sequence number that the original state has issued.
    package func raiseChangeCount(to original: StateMachine) {
        while execution.changes < original.execution.changes { execution.changeTracker.countChange() }
    }
}
