import Base
import Consensus

/// Nodes tell each other their wall clocks with every sign of life, for `ClusterClock`.
///
/// Each also returns the other's monotonic time that it heard last, plus how long ago that was, as NTP does. So the receiver knows two moments between which
/// the clock was read, and a slow link or a pause makes a reading vague, never wrong.
extension Node {
    /// Microseconds that the log's time may be ahead of clocks that agree before that is worth a word.
    private static let clockDifferenceMax: Int64 = 1_000_000

    func encodeClock(on link: PeerLink) {
        link.output.append(integer: clock.own.microseconds)
        link.output.append(integer: now.instant.nanoseconds)
        link.output.append(integer: link.peerInstant.map { ($0.told + (now.instant - $0.heardAt)).nanoseconds } ?? 0)
    }

    /// Reads what `encodeClock` wrote. Earlier releases say nothing.
    func takeClock(_ reader: inout ByteReader, of position: Int, on link: PeerLink) {
        guard let wall = reader.integer(Int64.self), let told = reader.integer(UInt64.self),
            let returned = reader.integer(UInt64.self), wall.magnitude <= 1 << 58, told <= 1 << 62
        else { return }
        link.peerInstant = (Instant(nanoseconds: told), now.instant)
        // This process stood still since it read its clock, and the frame is younger than that: it would seem to be ahead.
        if Instant(nanoseconds: returned) - now.instant > Nanoseconds(options.clockTolerance.rawValue / 4) { return }
        let shown = WallTime(microseconds: wall)
        let readAfter = min(max(Instant(nanoseconds: returned), link.openedAt), now.instant)
        var offsets = ClusterClock.offset(shown, at: now.instant)...ClusterClock.offset(shown, at: readAfter)
        // One late frame does not undo what was known.
        if let known = peers[position].clock?.offsets(at: now.instant), known.overlaps(offsets) {
            offsets = offsets.clamped(to: known)
        }
        peers[position].clock = ClusterClock.Reading(offsets: offsets, takenAt: now.instant)
        compareClocks()
    }

    /// Has the own clock judged by those of the voters that were heard lately, and logs what has changed.
    func compareClocks() {
        let members = group.raft.configuration
        let readings = peers.compactMap { members.voters.contains($0.id) ? $0.clock : nil }
            .filter { now.instant - $0.takenAt <= Nanoseconds(silenceMax.rawValue * 2) }
        clock.compare(
            with: .init(others: readings, includesOwn: members.voters.contains(id), quorum: members.majority), at: now.instant)
        setTime(Now(instant: now.instant, wall: clock.own))
        let warning = clockWarning
        // A clock at the edge of the tolerance does not fill the log.
        if (warning != nil) == clockReport.isWrong || now.instant < clockReport.notBefore { return }
        clockReport = (warning != nil, now.instant + .milliseconds(10_000))
        log(warning == nil ? .notice : .warning, warning ?? "this node's clock agrees with the cluster's time again")
    }

    /// Makes the cluster's time of what the machine's clocks show.
    func setTime(_ machine: Now) {
        now = Now(instant: machine.instant, wall: clock.time(machine, log: max(group.machine.time, group.lastStamp)))
    }

    /// What is wrong with this node's clock, or with the log's time.
    var clockWarning: String? {
        let milliseconds = abs(clock.ahead) / 1000
        var span: String { milliseconds < 10_000 ? "\(milliseconds) ms" : "\(milliseconds / 1000) s" }
        if clock.isOutvoted {
            return "this node's clock is \(span) \(clock.ahead < 0 ? "ahead of" : "behind") the cluster's time, and is not used: "
                + "no majority of clocks agrees with it. Keep the clocks of all nodes right (NTP)"
        }
        if clock.ahead <= Node.clockDifferenceMax { return nil }
        return "the cluster's time is \(span) ahead of this node's clock: most clocks were, or are, wrong; time limits go on, "
            + "moments that clients name (EXPIREAT) come early. Keep the clocks of all nodes right (NTP)"
    }
}
