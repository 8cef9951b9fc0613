import Base
import RESP

/// The changes under a `Savepoint` that other clients would notice at once: subscriptions, CLIENT UNBLOCK and DEBUG SET-ACTIVE-EXPIRE.
///
/// Until the savepoint ends, such a change is made only in the indexes from which later commands get their replies. Both a commit and a
/// rollback revert that. A commit then makes the real change, in its order with the published messages.
struct TentativeChanges {
    private struct Change {
        /// `HeldMessages.count` when it was made.
        let messagesBefore: Int
        let revert: () -> Void
        let commit: () -> Void
    }

    private var changes: [Change] = []
    private var committedCount: Int = 0

    mutating func append(after messages: Int, revert: @escaping () -> Void, commit: @escaping () -> Void) {
        changes.append(Change(messagesBefore: messages, revert: revert, commit: commit))
    }

    func revert() { for change in changes.reversed() { change.revert() } }

    /// Makes the changes that came before the message with this number.
    mutating func commit(before message: Int) {
        while committedCount < changes.count && changes[committedCount].messagesBefore <= message {
            changes[committedCount].commit()
            committedCount += 1
        }
    }
}

extension Execution {
    /// Whether the running command must make its changes of this kind tentatively.
    package var isTentative: Bool { savepoint.isOpen && clusterVersion >= .wholeRollbacks }

    /// Changes only the index, for the client of the current item.
    package func setSubscriptionTentatively(_ kind: TopicKind, _ name: ByteView, to isSubscribed: Bool) {
        let client: ClientReference = item.client
        let copy: [UInt8] = name.array
        let number: UInt64? = pubSub.subscriptions.find(kind, name)?.number
        func set(_ name: ByteView, to isOn: Bool) -> Bool {
            isOn ? pubSub.subscriptions.add(kind, name, client, number: number) : pubSub.subscriptions.remove(kind, name, client)
        }
        if !set(name, to: isSubscribed) { return }
        savepoint.addTentative(bytes: copy.count, revert: { copy.withView { _ = set($0, to: !isSubscribed) } }, commit: {})
    }

    /// Whether a message of this channel waits for the commit, and so has no offset yet.
    package func holdsMessage(of channel: ByteView) -> Bool { savepoint.holdsMessage(of: channel) }

    /// Runs the step now or, if changes are tentative, at the commit.
    package func whenFinal(holding bytes: Int = 0, _ step: @escaping () -> Void) {
        if isTentative { savepoint.addTentative(bytes: bytes, revert: {}, commit: step) } else { step() }
    }

    /// Unblocks a client without data. Returns false if it is not blocked.
    package func unblock(_ client: ClientReference, _ reply: @escaping (ReplyWriter) -> Void) -> Bool {
        guard let waiter = waiters.waiter(of: client), !waiter.isTentativelyUnblocked else { return false }
        if isTentative {
            // One reply answers all waiters with a KV.ONCE id.
            if let once = waiter.once, onceCapture.deferred.find(once.id)?.0.user == once.user { return false }
            let answered: [Waiter] = waiter.once.map(waiting(with:)) ?? [waiter]
            for one in answered { one.isTentativelyUnblocked = true }
            savepoint.addTentative(bytes: 0, revert: { for one in answered { one.isTentativelyUnblocked = false } }, commit: {})
        }
        whenFinal { [unowned self] in
            // An earlier step may have answered it, because it has the same KV.ONCE id.
            if waiters.waiter(of: client) === waiter { unblockWithoutData(waiter, reply) }
            observersChanged()
        }
        return true
    }

    package func setActiveExpiry(_ isOn: Bool) {
        let wasOn: Bool = configuration.removesExpiredKeys
        configuration.setActiveExpiry(isOn)
        if !isTentative { return }
        savepoint.addTentative(
            bytes: 0, revert: { [unowned self] in configuration.setActiveExpiry(wasOn) },
            commit: { [unowned self] in configuration.setActiveExpiry(isOn) })
    }
}
