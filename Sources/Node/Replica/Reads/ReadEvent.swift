import Base
import Consensus
import Database

/// A step on the read path. A node records these only for the simulator, which checks the rules for reads with them.
package enum ReadEvent {
    /// A batch of reads that are not local, and the state from which it is served.
    package struct Service {
        /// When the batch was opened.
        package let since: Instant
        /// The leader's wall clock when it granted the index.
        package let wall: WallTime
        package let readsKeys: Bool
        package let appliedIndex: LogIndex
        package let logTime: WallTime
        package let nextExpiryTime: WallTime?
        /// The earliest expiry time after `logTime` among the keys of the single-key reads, in milliseconds.
        package let keyExpiryTime: Int64?
        package let expiryObservedUntil: WallTime
    }

    case received(Message)
    case sent(Message)
    case requested(id: UInt64, acceptsLease: Bool)
    case granted(RaftEffects.ReadGrant)
    case failed(id: UInt64)
    /// Local reads with this staleness bound will be served at `index` or later.
    case grantedLocally(index: LogIndex, bound: Nanoseconds)
    case served(Service)
}

/// The events that the simulator has not taken yet.
package final class ReadEventLog {
    package var events: [ReadEvent] = []

    package init() {}

    @inline(never) func note(_ event: ReadEvent) { events.append(event) }

    @inline(never) func note(received message: Message) { events.append(.received(withoutEntries(message))) }

    @inline(never) func note(drained effects: RaftEffects) {
        for message in effects.messages { events.append(.sent(withoutEntries(message))) }
        for grant in effects.readable { events.append(.granted(grant)) }
        for id in effects.failedReads { events.append(.failed(id: id)) }
    }

    @inline(never) func note(serving batch: ReadQueue.Batch, from replica: Replica) {
        let service: ReadEvent.Service = ReadEvent.Service(
            since: batch.since, wall: batch.wall, readsKeys: !batch.reads.isEmpty, appliedIndex: replica.machine.appliedIndex,
            logTime: replica.machine.time, nextExpiryTime: replica.machine.nextExpiryTime,
            keyExpiryTime: batch.firstExpiryTime(in: replica.machine), expiryObservedUntil: replica.machine.expiryObservedUntil)
        events.append(.served(service))
    }

    /// A retained payload could not return to its pool.
    private func withoutEntries(_ message: Message) -> Message {
        guard case .append(var append) = message.body else { return message }
        append.entries = []
        return Message(from: message.from, to: message.to, term: message.term, body: .append(append))
    }
}

extension ReadQueue.Batch {
    fileprivate func firstExpiryTime(in machine: StateMachine) -> Int64? {
        reads[served...].filter { $0.command?.takeUnretainedValue().placement == .firstKey }
            .compactMap { machine.entry(of: arguments[$0.first + 1], $0.database)?.expiryTime }
            .filter { $0 > machine.time.milliseconds }.min()
    }
}
