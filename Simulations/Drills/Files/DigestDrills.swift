import Base
import Consensus
import Database
import Node
import Storage

@testable import Simulator

/// The comparison of replicas (docs/internals/divergence.md).
final class DigestDrills: Drill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("rounds", rounds), exercise("outvoted", outvoted), exercise("divergence", divergence),
            exercise("conflict", conflict),
        ]
    }

    /// Just below two keepalive intervals, because rounds begin with a keepalive.
    private static let interval: Nanoseconds = .milliseconds(490)
    /// Followers learn of a round's entries with heartbeats.
    private var slack: Nanoseconds { raft.heartbeatInterval * 3 + promptly * 3 }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        (options.digestCheckInterval, options.stateFiles.retryDelay) = (interval, .milliseconds(100))
    }

    override func begin() throws(Violation) {
        try super.begin()
        try wait(slack)
        try write(at: leader)
        try round()
    }

    /// Waits for the next entry, which requests the digests, and for their comparison.
    @discardableResult private func round() throws(Violation) -> (index: LogIndex, at: Instant) {
        let known: LogIndex = leader.whiteBox.last.index
        try expect("a digest round", within: Self.interval * 6 + slack) { leader.whiteBox.last.index > known }
        let began: Instant = world.time
        for machine in machines { machine.harness.log = [] }
        try wait(slack)
        return (known.next, began)
    }

    private func corruptOne() throws(Violation) -> Machine {
        try write(at: leader)
        try settle()
        simulation.checkers[leader].divergence.corruptReplica()
        return machines.first { $0.node?.machine.keyCount(15) == 1 } ?? leader
    }

    /// Rounds are one interval apart, or six without writes, and every node counts each once.
    func rounds() throws(Violation) {
        try write(at: leader)
        var last: Instant = try round().at
        var counts: [Int] = []
        for machine in machines { counts.append(try info(machine, "everything").number("digest_checks")) }
        for (done, factor): (Int, UInt64) in [(1, 6), (2, 1)] {
            if factor == 1 { try write(at: leader) }
            let (index, at): (LogIndex, Instant) = try round()
            let due: Instant = last + Self.interval * factor
            try require(at >= due && at <= due + slack, "a round begins after \((at - last).rawValue / 1000) µs")
            last = at
            for machine in machines {
                try expectLog(machine, .debug, "a majority has this node's digest at entry \(index)")
                try require(
                    info(machine, "everything"),
                    ["digest_checks": counts[machine.index] + done, "digest_checked_index": index, "digest_mismatches": 0])
            }
        }
    }

    /// Every node logs and counts a divergence once. The digest of the diverged node may arrive only after its resync.
    func outvoted() throws(Violation) {
        let victim: Machine = try corruptOne()
        let index: LogIndex = try round().index
        try expectLog(victim, .error, "this node's data has diverged: its digest at entry \(index) is …, the majority has …")
        try expectLog(victim, .notice, "this node has resynced and serves clients again", within: .milliseconds(1_000))
        for machine in machines {
            if machine !== victim {
                try expectLog(
                    machine, .error, "node \(victim.id) has diverged from the majority at entry \(index); …", within: slack)
            }
            try require(info(machine, "everything"), ["diverged": 0, "digest_mismatches": 1, "digest_conflict": 0])
        }
    }

    /// A diverged node stays out of service, also after a restart, and asks for a state file every 250 ms until it gets one.
    func divergence() throws(Violation) {
        let victim: Machine = try corruptOne()
        for machine in machines { machine.disk.losesFilesOneIn = 1 }
        try round()
        try require(leader !== victim, "a diverged node stays the leader")
        try crash(victim)
        try simulation.nodeDriver.start(victim)
        try expectLog(victim, .error, "this node's data has diverged: … before the restart. …")
        try ask(victim, "GET k", fails: "LOADING")
        var asked: [Instant] = []
        victim.harness.log = []
        for span in [nodeOptions.dialRetryMax, .milliseconds(250)] {
            try expectLog(
                victim, .debug, "can't use the state file of node \(leader.id): … no longer has it", within: span + slack)
            asked.append(wire.frames.last { $0.type == .stateFileRequest }?.at ?? world.time)
        }
        try require(asked[1] - asked[0] >= .milliseconds(249), "a resyncing node asks too often")
        for machine in machines { machine.disk.losesFilesOneIn = 0 }
        try expectLog(victim, .notice, "this node has resynced and serves clients again", within: .milliseconds(3_000))
        try wait(promptly)
        try crash(victim)
        try restart(victim)
        try read(at: victim)
    }

    /// Without a majority all nodes warn and keep serving, and rounds continue at the short interval until they agree.
    func conflict() throws(Violation) {
        let first: Machine = try corruptOne()
        _ = machines[(first.index + 1) % 3].node?.machine.corrupt(key: ByteView("other"), database: 15)
        let began: Instant = try round().at
        let (index, at): (LogIndex, Instant) = try round()
        try require(at - began <= Self.interval + slack, "rounds slow down during a conflict")
        for machine in machines {
            try expectLog(
                machine, .error,
                "replicas disagree about the state at entry \(index), … of the 3 voters: node 1 has …, node 2 has …, node 3 has …"
            )
            try require(machine.harness.log.count { $0.level == .error } == 1, "only the second and third digest are conflicts")
            try require(info(machine, "everything"), ["diverged": 0, "digest_conflict": 1, "digest_mismatches": 0])
            try read(at: machine)
        }
        for machine in machines {
            for key: StaticString in ["stray", "other"] { _ = machine.node?.machine.corrupt(key: ByteView(key), database: 15) }
        }
        try round()
        for machine in machines { try require(info(machine, "everything"), ["digest_conflict": 0, "storage_warning": ""]) }
    }
}
