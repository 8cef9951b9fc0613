import Base
import Consensus
import Database
import Node
import ReferenceModel

/// What one incarnation of a node has been through, as far as it explains its refusals (docs/reference/errors.md) and delays.
/// All times are on the node's monotonic clock.
final class NodeConditions: Component {
    enum Condition: Int, CaseIterable {
        case leaderless, longLeaderless, isolated, loading, busy, lowDisk, stopping, unsharded, replacedState
    }

    /// A CLIENT PAUSE that was acknowledged at `from`, and lasts at least until `until`.
    private struct Pause {
        var from: Instant
        var until: Instant
        var holdsReads: Bool
    }

    let machine: Machine
    let generation: UInt64
    /// In simulated time: its start, and its last turn that followed a long pause.
    let startedAt: Instant
    private(set) var resumedAt: Instant = Instant(nanoseconds: 0)
    private(set) var contacts: ContactRecord
    /// The time of the node's last turn. Every reply so far was written by then.
    private(set) var lastTurn: Instant = Instant(nanoseconds: 0)
    private(set) var applied: LogIndex = .zero
    private(set) var clusterVersion: ClusterVersion = .first
    /// The last turn in which each condition held.
    private var heldAt: [Instant?] = Condition.allCases.map { _ in nil }
    /// Since when it has had no leader.
    private(set) var leaderlessSince: Instant?
    /// The last turn that began or ended with the node waiting for its disk before it may send anything.
    private var inactiveAt: Instant = Instant(nanoseconds: 0)
    private var suspendedSince: Instant?
    private var wasInactive: Bool = true
    private var isLoading: Bool = true
    private var wasDiskFull: Bool = false
    /// Its disk is full, or it has not recovered from that yet.
    private var isLowOnDisk: Bool = false
    private var isUnsharded: Bool = false
    private(set) var grace: Nanoseconds = Nanoseconds(0)
    private var busyThreshold: Nanoseconds = .milliseconds(5_000)
    private var pause: Pause?
    /// The CLIENT UNPAUSE commands without a reply, and when the last one got its reply.
    private var unpauses: (open: Int, answeredAt: Instant) = (0, Instant(nanoseconds: 0))
    /// The number of the last order in the node's state, which may come from another node's client.
    private var lastOrder: UInt64 = 0
    private var installCount: UInt64 = 0
    /// The entries of each turn in which the node has installed a state file.
    private var skipped: [ClosedRange<UInt64>] = []
    /// Its applied index when it had last diverged.
    private var distrustedAt: LogIndex?
    /// Whether it has been without a leader for so long that it flushes its clients' caches.
    private(set) var wasLeaderlessForCaches: Bool = false
    private var trackedKeysMax: Int?
    /// A node closes its subscribers when it is out of service, or when it has skipped messages and there is no history.
    private(set) var mayCloseSubscribers: Bool = false
    /// That also holds in the next turn: it may end the outage after the close, or a strict snapshot may delay the close.
    private var mayCloseSubscribersNext: Bool = false
    /// For pauses of writes and of all commands: the CLIENT PAUSE commands without a reply, and the latest end of the others.
    private var pauses: [(open: Int, end: Instant)] = [(0, Instant(nanoseconds: 0)), (0, Instant(nanoseconds: 0))]

    init(_ world: World, of machine: Machine) {
        (self.machine, generation) = (machine, machine.generation)
        startedAt = world.time
        contacts = ContactRecord(shardCount: world.options.shardCount)
        super.init(world)
        guard let nodeOptions = machine.node?.options else { return }
        grace = nodeOptions.noLeaderGrace
        trackedKeysMax = nodeOptions.parameters.last { $0.name == "tracking-table-max-keys" }.flatMap { Int($0.value) }
        if let value = nodeOptions.parameters.last(where: { $0.name == "busy-reply-threshold" })?.value {
            busyThreshold = .milliseconds(UInt64(value) ?? 0)
        }
    }

    var now: Instant { machine.clock.now(at: time).instant }

    /// Call at the node's start and at the end of each turn. A condition counts for a turn if it held before or after it.
    func observe(_ node: Node, at now: Instant, hasHistory: Bool) {
        // After a long gap between turns, a full disk can begin and end an outage within one turn.
        let wasStuck: Bool = hasHadFullDisk && now - lastTurn >= min(grace, .milliseconds(1_000))
        let isRefusing: Bool = node.isRefusingCommands
        mayCloseSubscribers =
            mayCloseSubscribersNext || isRefusing || wasStuck || node.stateReplacements != installCount && !hasHistory
        mayCloseSubscribersNext = isRefusing || mayCloseSubscribers && !node.openSnapshots.isEmpty
        if node.machine.appliedIndex != applied || node.stateReplacements != installCount { followOrders(of: node, at: now) }
        if node.stateReplacements != installCount {
            installCount = node.stateReplacements
            heldAt[Condition.replacedState.rawValue] = now
            skipped.append(min(applied.next, node.machine.appliedIndex).rawValue...node.machine.appliedIndex.rawValue)
        }
        if time > startedAt && now - lastTurn >= .milliseconds(1_000) { resumedAt = time }
        contacts.observe(node, at: now, grace: grace)
        if node.isStopping { heldAt[Condition.stopping.rawValue] = now }
        (lastTurn, applied, clusterVersion) = (now, node.machine.appliedIndex, node.machine.clusterVersion)
        if !isHealthy { noteConditions() }
        isLoading =
            node.isRaftResyncing || node.isDiverged || clusterVersion < .floor
            || world.hasUsersFile && !node.machine.users.wereSet
            || node.machine.shard?.knowsAllShards == false
        isUnsharded = options.startsUnsharded && node.machine.shard == nil
        if node.isDiverged { distrustedAt = applied }
        let hasLeader: Bool = node.raftLeader != nil && !node.isRaftResyncing && !node.isDiverged && clusterVersion >= .floor
        // A leader that comes and goes while the node waits for its disk has served nobody, so the outage continues.
        if !hasLeader { leaderlessSince = leaderlessSince ?? now } else if node.isActive { leaderlessSince = nil }
        if !node.isActive || wasInactive { inactiveAt = now }
        wasInactive = !node.isActive
        suspendedSince = node.machine.isSuspended ? suspendedSince ?? now : nil
        if machine.disk.capacity != .max { wasDiskFull = true }
        isLowOnDisk = machine.disk.capacity != .max || hasHadFullDisk && node.isLowOnDisk
        if !isHealthy { noteConditions() }
    }

    private var isHealthy: Bool { leaderlessSince == nil && suspendedSince == nil && !isLoading && !isLowOnDisk && !isUnsharded }

    private func noteConditions() {
        func note(_ condition: Condition, if holds: Bool) { if holds { heldAt[condition.rawValue] = lastTurn } }
        note(.loading, if: isLoading)
        note(.lowDisk, if: isLowOnDisk)
        note(.unsharded, if: isUnsharded)
        if let leaderlessSince {
            note(.leaderless, if: true)
            if lastTurn - leaderlessSince >= options.cachesWithoutLeader { wasLeaderlessForCaches = true }
            note(.isolated, if: lastTurn - leaderlessSince >= .milliseconds(1_000))
            note(.longLeaderless, if: lastTurn - leaderlessSince >= grace)
        }
        if let suspendedSince { note(.busy, if: lastTurn - suspendedSince >= busyThreshold) }
    }

    func held(_ condition: Condition, since: Instant) -> Bool { heldAt[condition.rawValue].map { $0 >= since } ?? false }

    /// The last entry that the node may have begun to apply. A suspended script interrupts an entry after its earlier commands.
    var lastStarted: UInt64 { applied.rawValue + (suspendedSince == nil ? 0 : 1) }

    /// Whether the tracking table is so small that the node drops keys from it.
    var mayEvictTrackedKeys: Bool { trackedKeysMax != nil || options.limits.trackedKeyBytesMax < 1 << 16 }

    var hasInstalled: Bool { !skipped.isEmpty }

    /// Whether the node has replaced or distrusted its state at this entry or later.
    func hasReplacedState(since index: UInt64) -> Bool {
        skipped.contains { $0.upperBound >= index } || distrustedAt.map { $0.rawValue >= index } == true
    }

    /// Whether a state file may have taken the place of this entry.
    func mayHaveSkipped(_ index: UInt64) -> Bool { skipped.contains { $0.contains(index) } }

    /// A node without a leader learns of no messages and no writes, so it must not let its clients rely on them for long.
    func checkPushes(of node: Node) throws(Violation) {
        if let trackedKeysMax, trackedKeysMax > 0, node.trackedKeyCount > trackedKeysMax {
            throw Violation(
                .caching, "node \(machine.id) tracks \(node.trackedKeyCount) keys, over its limit of \(trackedKeysMax)")
        }
        guard let leaderlessSince, node.raftLeader == nil, node.isActive else { return }
        // The node may have noticed it a turn later, and notices nothing while it is inactive.
        let since: Instant = max(leaderlessSince, inactiveAt) + options.raft.electionTimeoutMax
        if lastTurn > since + grace && node.hasSubscribers {
            throw Violation(.channel, "node \(machine.id) has had no leader for too long and still has subscribers")
        }
        if lastTurn > since + options.cachesWithoutLeader && node.trackedKeyCount > 0 {
            throw Violation(
                .caching, "node \(machine.id) has had no leader for too long and still tracks \(node.trackedKeyCount) keys")
        }
    }

    // MARK: refusals

    func wasBusy(since: Instant) -> Bool { held(.busy, since: since) }

    /// Whether the node may have checked permissions against its own copy of the users (docs/internals/access.md).
    func wasIsolated(since: Instant) -> Bool {
        held(.isolated, since: since) || held(.longLeaderless, since: since) || held(.loading, since: since)
            || held(.lowDisk, since: since)
    }

    var hasHadFullDisk: Bool { wasDiskFull || machine.diskWasFullIn == generation }

    /// A read also gives up when it has itself waited for the grace period, or waits for an overdue script, and finds no leader.
    func wasWithoutLeader(since sentAt: Instant) -> Bool {
        held(.longLeaderless, since: sentAt) || held(.leaderless, since: wasBusy(since: sentAt) ? sentAt : sentAt + grace)
    }

    /// Whether something on this node may have refused a command that was sent then.
    func mayHaveRefused(since sentAt: Instant) -> Bool {
        wasWithoutLeader(since: sentAt) || [Condition.busy, .loading, .lowDisk].contains { held($0, since: sentAt) }
    }

    // MARK: CLIENT PAUSE

    /// 0 for CLIENT PAUSE of writes, 1 for one of all commands, nil for other commands.
    private static func pauseKind(_ words: Words) -> Int? {
        words.starts(with: ["CLIENT", "PAUSE"]) ? words.last == "WRITE" ? 0 : 1 : nil
    }

    func noteSent(_ words: Words) {
        if words == ["CLIENT", "UNPAUSE"] { (pause, unpauses.open) = (nil, unpauses.open + 1) }
        if let kind = Self.pauseKind(words) { pauses[kind].open += 1 }
    }

    /// A command has got its reply.
    func noteEnded(_ words: Words, sentAt: Instant, hasSucceeded: Bool) {
        if words == ["CLIENT", "UNPAUSE"] { unpauses = (unpauses.open - 1, now) }
        guard let kind = Self.pauseKind(words) else { return }
        pauses[kind].open -= 1
        guard hasSucceeded, let length = UInt64(words[2]).map(Nanoseconds.milliseconds) else { return }
        pauses[kind].end = max(pauses[kind].end, now + length)
        if unpauses.open == 0, unpauses.answeredAt < sentAt {
            pause = Pause(from: now, until: sentAt + length, holdsReads: kind == 1)
        }
    }

    /// Pauses and their ends reach this node from all others, when it applies them.
    private func followOrders(of node: Node, at now: Instant) {
        let orders: [AppliedOrder] = node.machine.appliedOrders
        let new: [AppliedOrder] = orders.filter { $0.number > lastOrder }
        let isNews: Bool = orders.last?.number ?? 0 != lastOrder || node.stateReplacements != installCount
        lastOrder = orders.last?.number ?? 0
        if new.contains(where: { $0.order.action == .unpause }) {
            pause = nil
            unpauses.answeredAt = now
        }
        guard isNews, let ordered = node.machine.orderedPause else { return }
        let kind: Int = ordered.holdsReads ? 1 : 0
        // The state's time may have advanced since the order, within this turn.
        let start: Int64 = min(orders.last?.order.time.milliseconds ?? .max, node.machine.time.milliseconds)
        pauses[kind].end = max(pauses[kind].end, now + .milliseconds(UInt64(max(0, ordered.end - start))))
    }

    /// When all pauses are certainly over; nil if that is unknown. Overlapping pauses have the stricter mode and the later end.
    func pauseEnd(ofWritesToo: Bool) -> Instant? {
        if pauses.contains(where: { $0.open > 0 }) { return nil }
        // A chain of overlapping pauses of writes is much shorter than a second.
        return ofWritesToo || pauses[0].end < pauses[1].end + .milliseconds(1_000)
            ? max(pauses[0].end, pauses[1].end) : pauses[1].end
    }

    /// Whether a pause must have held a command back until now.
    func isHolding(_ words: Words, sentAt: Instant) -> Bool {
        guard let pause, sentAt > pause.from, lastTurn < pause.until else { return false }
        return pause.holdsReads ? !["CLIENT", "AUTH", "INFO"].contains(words[0]) : DataCommand.named(words[0])?.isWrite == true
    }
}
