import Base
import Consensus

/// Sets the node's wall time from `ClusterClock`, and exchanges the clock readings for it in keepalives.
///
/// As in NTP, each node also returns the peer's last monotonic time plus the time since it arrived. The receiver then knows two instants between
/// which the clock was read, so a slow link or a pause makes a reading imprecise but never wrong. The time between those instants is
/// the link's round trip, which is reported to Raft.
final class ClusterTime {
    /// Microseconds by which the log's time may be ahead of agreeing clocks without a warning.
    private static let leadMax: Int64 = 1_000_000

    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let entries: EntryBuilder
    private var clock: ClusterClock
    private var isWarningLogged: Bool = false
    private var nextLogAt: Instant = Instant(nanoseconds: 0)

    init(_ context: NodeContext, _ transport: PeerTransport, _ replica: Replica, _ entries: EntryBuilder) {
        self.context = context
        self.transport = transport
        self.replica = replica
        self.entries = entries
        clock = ClusterClock(tolerance: context.options.clockTolerance)
    }

    /// Sets `context.now` from the machine's clocks.
    func set(_ machine: Now) {
        context.now = Now(instant: machine.instant, wall: clock.time(machine, log: max(replica.time, entries.lastStamp)))
    }

    func encodeClock(on link: PeerLink) {
        let now: Instant = context.now.instant
        link.output.buffer.append(integer: clock.own.microseconds)
        link.output.buffer.append(integer: now.nanoseconds)
        link.output.buffer.append(integer: link.peerInstant.map { ($0.reported + (now - $0.heardAt)).nanoseconds } ?? 0)
    }

    /// Reads what `encodeClock` wrote.
    func receiveClock(_ reader: inout ByteReader, of peer: Peer, on link: PeerLink) {
        guard let wall = reader.integer(Int64.self), let reported = reader.integer(UInt64.self),
            let returned = reader.integer(UInt64.self), wall.magnitude <= 1 << 58, reported <= 1 << 62
        else { return }
        let now: Instant = context.now.instant
        link.peerInstant = (Instant(nanoseconds: reported), now)
        // The echoed time is later than `now`, so this process was paused after it read its clock. Skip the reading: the peer
        // would seem to be ahead.
        if Instant(nanoseconds: returned) - now > Nanoseconds(context.options.clockTolerance.rawValue / 4) { return }
        let shown = WallTime(microseconds: wall)
        let readAfter: Instant = min(max(Instant(nanoseconds: returned), link.openedAt), now)
        if readAfter.nanoseconds == returned {
            replica.noteRoundTrip(now - readAfter, to: peer.id)
            peer.noteRoundTrip(now - readAfter)
        }
        var offsets = ClusterClock.offset(shown, at: now)...ClusterClock.offset(shown, at: readAfter)
        // One delayed frame must not widen the known range.
        if let known = peer.clock?.offsets(at: now), known.overlaps(offsets) { offsets = offsets.clamped(to: known) }
        peer.clock = ClusterClock.Reading(offsets: offsets, takenAt: now)
        compareClocks()
    }

    func compareIfQuorumChanged() {
        if clock.voters.quorum != replica.raft.configuration.majority { compareClocks() }
    }

    /// Compares this node's clock with the recent readings of the voters, and logs a change of the result.
    func compareClocks() {
        let (members, now) = (replica.raft.configuration, context.now.instant)
        let readings: [ClusterClock.Reading] = transport.peers.compactMap { members.voters.contains($0.id) ? $0.clock : nil }
            .filter { now - $0.takenAt <= Nanoseconds(context.options.linkSilenceMax.rawValue * 2) }
        clock.compare(
            with: .init(others: readings, includesOwn: members.voters.contains(context.id), quorum: members.majority), at: now)
        set(Now(instant: now, wall: clock.own))
        let warning: String? = warning
        // A clock near the tolerance limit must not flood the log output.
        if (warning != nil) == isWarningLogged || now < nextLogAt { return }
        (isWarningLogged, nextLogAt) = (warning != nil, now + .milliseconds(10_000))
        context.log(warning == nil ? .notice : .warning, warning ?? "this node's clock agrees with the cluster's time again")
    }

    /// A warning about this node's clock or the log's time; nil if there is none.
    var warning: String? {
        let milliseconds: Int64 = abs(clock.ahead) / 1000
        var span: String { milliseconds < 10_000 ? "\(milliseconds) ms" : "\(milliseconds / 1000) s" }
        if clock.isOutvoted {
            return "this node's clock is \(span) \(clock.ahead < 0 ? "ahead of" : "behind") the cluster's time, and is not used: "
                + "no majority of clocks agrees with it. Synchronize all clocks with NTP"
        }
        if clock.ahead <= ClusterTime.leadMax { return nil }
        return
            "the cluster's time is \(span) ahead of this node's clock: most clocks were, or are, wrong; TTLs keep running, but "
            + "absolute expiry times (EXPIREAT) arrive early. Synchronize all clocks with NTP"
    }
}
