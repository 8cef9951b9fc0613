import Base
import Consensus
import Database
import Health
import Node

/// Compares the health verdict with what clients experience. It is not `healthy` once a client has been stuck or refused for ten
/// seconds, and the findings that faults cause end after the healing.
///
/// It assesses the nodes' reports as `kvctl status` does, but without connections, so it changes nothing in a run.
final class HealthChecker: Component {
    /// One client's connection. Only time in which its node ran, and had all its requests, counts.
    private struct Experience {
        let link: Int
        var stuckSince: Instant?
        var refusals: (first: Instant, last: Instant, reply: Reply)?
    }

    private static let patience: Nanoseconds = .milliseconds(10_000)
    private static let interval: Nanoseconds = .milliseconds(250)
    /// Refusals that are further apart start a new series. The node may see up to twice this pause between them.
    private static let refusalPauseMax: Nanoseconds = .milliseconds(1_500)
    private static let recoveryMax: Nanoseconds = .milliseconds(20_000)
    /// From docs/guides/monitoring.md.
    private static let refusalCodes: [String] = ["CLUSTERDOWN ", "LOADING ", "DISKFULL ", "BUSY ", "OOM "]
    /// The other findings describe what a run leaves behind on purpose: memory limits, clocks that have jumped, damaged files and
    /// repaired replicas.
    private static let endedByHealing: [FindingKind] = [
        .shardLost, .noQuorum, .noWriteQuorum, .noNodeServing, .shardLinkDown, .diskFull, .locksStuck, .scriptBusy,
        .requestsStuck,
        .nodeDown, .diskStalled, .nodeNotServing, .noRedundancy, .linkDown, .nodeLagging, .clientLimit, .clientsPaused,
        .requestsRefused, .diskLow, .moveStuck, .notVisible,
    ]

    /// By client.
    private var experiences: [Int: Experience] = [:]
    /// Scripted clients that send no blocking commands.
    private var watched: Set<Int> = []
    private var nextCheckAt: Instant = Instant(nanoseconds: 0)
    private var suspendedTime: Nanoseconds = Nanoseconds(0)
    private var unhealthySince: Instant?
    /// How often a client was out of patience, and the verdict agreed.
    private(set) var alarmCount: Int = 0

    func watch(_ client: Client) { watched.insert(client.index) }

    // MARK: while clients suffer

    func note(_ reply: Reply, to client: Client) {
        guard let link = client.link else { return }
        var experience: Experience = experience(of: client, on: link)
        experience.stuckSince = nil
        if reply.isError && Self.refusalCodes.contains(where: reply.isError) {
            let first: Instant? = experience.refusals.flatMap { time - $0.last <= Self.refusalPauseMax ? $0.first : nil }
            experience.refusals = (first ?? time, time, reply)
        }
        experiences[client.index] = experience
    }

    private func experience(of client: Client, on link: Link) -> Experience {
        experiences[client.index].flatMap { $0.link == link.number ? $0 : nil } ?? Experience(link: link.number)
    }

    /// Call between events.
    func checkIfDue() throws(Violation) {
        guard nextCheckAt <= time, options.planted == nil else { return }
        nextCheckAt = time + Self.interval
        // A suspension is a long pause between two refusals.
        if exchange(&suspendedTime, with: world.suspendedTime) != world.suspendedTime { experiences = [:] }
        for client in clients {
            guard let link = client.link, case .server(let index, let generation, let id) = link.ends[1],
                machines[index].generation == generation, isResponsive(machines[index])
            else {
                experiences[client.index] = nil
                continue
            }
            var experience: Experience = experience(of: client, on: link)
            let isStuck: Bool =
                neverBlocks(client) && !client.waiting.isEmpty && link.pipes.allSatisfy(\.isOpenAndEmpty)
                && !link.closesAfterOutput && machines[index].node?.output(of: id)?.isEmpty == true
            experience.stuckSince = isStuck ? experience.stuckSince ?? time : nil
            experiences[client.index] = experience
            if let complaint = complaint(of: experience) { try requireAlarm(for: client, at: machines[index], complaint) }
        }
    }

    private func neverBlocks(_ client: Client) -> Bool {
        switch client.role {
        case .worker, .expiry, .auditor: true
        default: watched.contains(client.index)
        }
    }

    /// A node that is not would leave `kvctl` without a report, which is never healthy.
    private func isResponsive(_ machine: Machine) -> Bool {
        machine.node?.isActive == true && !machine.isStopping
            && max(machine.pausedUntil, machine.busyUntil) <= time + .milliseconds(100)
    }

    private func complaint(of experience: Experience) -> String? {
        if let since = experience.stuckSince, time - since >= Self.patience { return "has had no reply since \(seconds(since))" }
        guard let (first, last, reply) = experience.refusals, last - first >= Self.patience, time - last <= Self.interval else {
            return nil
        }
        return "has been refused since \(seconds(first)), last with \(reply)"
    }

    private func requireAlarm(for client: Client, at machine: Machine, _ complaint: String) throws(Violation) {
        alarmCount += 1
        let seen: HealthAssessment = assessment(including: machine)
        if seen.severity > .notice { return }
        // A command whose large value is still travelling makes progress that its client can't see.
        let waitsForShards: Bool = machine.node?.healthReport.crossShardWaitSeconds ?? 0 >= NodeReport.stallSeconds
        if world.tolerates(.slowCopy, if: seen.copySeconds > 0 && waitsForShards) { return }
        throw Violation(
            .health,
            "the verdict is healthy at \(seconds(time)), but client \(client.index) (\(client.role), \(client.waiting.count) "
                + "unanswered) at node \(machine.id) \(complaint). \(describe([machine]))")
    }

    private func assessment(including extra: Machine? = nil) -> HealthAssessment {
        let observed: [Machine] = machines.filter { $0.isUp && world.shards.contains($0.shard) || $0 === extra }
        return HealthAssessment(
            observed.map { machine in
                NodeObservation(
                    id: Int(machine.id.rawValue), shard: machine.shard.rawValue,
                    report: isResponsive(machine) ? machine.node?.healthReport : nil)
            })
    }

    // MARK: after the healing

    /// Call repeatedly once the cluster is idle. Throws if it stays false for too long.
    ///
    /// - Parameter isStrict: the verdict itself must be `healthy`, because the run has left nothing behind.
    func hasRecovered(isStrict: Bool = false) throws(Violation) -> Bool {
        if options.planted != nil { return true }
        let findings: [HealthFinding] = assessment().findings
        // A node that has refused its damaged disk stays down, so the cluster never heals.
        let isNodeLost: Bool = findings.contains { finding in
            finding.kind == .nodeDown && finding.nodes.allSatisfy { world.machine(NodeID(UInt32($0)))?.isUp == false }
        }
        let remaining: [HealthFinding] = findings.filter {
            isStrict ? $0.kind.severity > .notice : Self.endedByHealing.contains($0.kind)
        }
        if remaining.isEmpty || world.tolerates(.lostNode, if: isNodeLost && !isStrict) {
            unhealthySince = nil
            return true
        }
        let since: Instant = unhealthySince ?? time
        unhealthySince = since
        world.phases.noteRetry(at: time)
        if time - since <= Self.recoveryMax { return false }
        let named: [Machine] = machines.filter { machine in remaining.contains { $0.nodes.contains(Int(machine.id.rawValue)) } }
        throw Violation(
            .health,
            "the cluster has been healed and idle from \(seconds(since)) to \(seconds(time)), but has the findings "
                + remaining.map { "\($0.kind.name) (\($0.detail))" }.joined(separator: ", ")
                + ". \(describe(named.isEmpty ? machines : named))")
    }

    private func describe(_ some: [Machine]) -> String {
        let states: [String] = some.prefix(3).map { machine in
            guard let node = machine.node else { return "Node \(machine.id) is down." }
            let raft: String = "applied \(node.raft.appliedIndex), committed \(node.raft.commitIndex) of \(node.lastIndex)"
            return "Node \(machine.id) has \(raft), holds \(node.leak ?? "nothing"), and reports [\(node.healthReport.text)]."
        }
        let faults: [String] = options.faultWeights.map(\.kind.rawValue)
        return states.joined(separator: " ") + " Phase \(phase), faults \(faults)"
            + (startingPoint == nil ? "" : ", continued run")
    }
}
