import Base
import Consensus
import Node

/// The phases of a run, from fault injection to the final checks.
extension Simulation {
    private static let lookEvery = Nanoseconds.milliseconds(20)

    func advancePhase() throws(Violation) {
        switch phase {
        case .safety:
            if calm != nil { return queue.schedule(.phase, at: time + Simulation.lookEvery) }
            try heal()
            enter(.answering)
            for client in clients { client.putsBefore = work?.puts ?? 0 }
        case .answering:
            if clients.allSatisfy(\.isRetired) { enter(.silent) }
            // A client without a timeout may be waiting at a removed node that cannot learn of its removal.
            if phases.hasStalled(for: Nanoseconds(options.stallBound.rawValue / 2), at: time) { try endStrays() }
            try lookForForgotten()
        case .silent:
            try endStrays()
            // A node that was asked to stop just before the healing may still be stopping or restarting.
            if time >= expiries.lastEnd + expirySlack && everybodyIsBack {
                for machine in machines where machine.isUp {
                    connect(addClient(.auditor(machine: machine.index), isPatient: true))
                }
                askForLastSnapshot()
                enter(.auditing)
            }
        case .auditing: if clients.allSatisfy(\.isRetired) { enter(.settling) }
        case .settling: if try isSettled() { phases.enter(.over, at: time) }
        case .over: break
        }
        if phase == .over { return }
        if isStuck { throw overdue() }
        queue.schedule(.phase, at: time + Simulation.lookEvery)
    }

    private func enter(_ next: Phase) {
        note("phase: \(next)")
        phases.enter(next, at: time)
    }

    /// A margin for expiry. Wall clocks agree after the healing, but differed before it.
    private var expirySlack: Nanoseconds { .milliseconds(200) }

    /// Heals all faults.
    private func heal() throws(Violation) {
        hunt = nil
        plot = nil
        armed.disarm(.reply)
        networkSlowness = 1
        healPartition()
        if options.planted == .deafNode, machines.count > 1 { partition.blockInput(of: machines.count - 1) }
        // Set all clocks to the latest time that any of them showed. The log's time never goes back, so it would otherwise stand
        // still until the clocks caught up.
        let latest = max(latestWallOffset, machines.map(\.clock.wallOffset).max() ?? 0)
        for machine in machines {
            machine.clock.wallOffset = latest
            recoverDisk(machine)
            machine.disk.capacity = .max
            machine.disk.losesFilesOneIn = 0
            (machine.disk.speed.lateReadsOneIn, machine.disk.speed.failedReadsOneIn) = (0, 0)
            machine.startsToFail = 0
            machine.pausedUntil = time
            // An event loop that is blocked on an inline write resumes when its disk recovers.
            machine.busyUntil = min(machine.busyUntil, time)
            if machine.isUp {
                requestTurn(machine, at: time)
            } else if machine.refusal == nil && !machine.isGone {
                try start(machine)
            }
        }
        for case let link? in links where link.machines[0] == nil { release(link.number) }
        for client in clients where client.link == nil && !client.isConnecting { schedule(client, after: .milliseconds(1)) }
        for client in clients { if case .operator = client.role { client.isRetired = true } }
    }

    /// Whether the run is deadlocked or livelocked. A lagging node may take long to catch up with tiny batches and slow disks, so
    /// the main bound is on the time without any progress.
    private var isStuck: Bool {
        let applied = machines.reduce(UInt64(history.answered)) { $0 + $1.seen.appliedIndex.rawValue }
        phases.note(progress: applied, at: time)
        return phases.hasStalled(for: options.stallBound, at: time) || phases.hasLasted(options.phaseBound, at: time)
    }

    /// Whether all nodes have applied the same log and have nothing left to do.
    private func isSettled() throws(Violation) -> Bool {
        let nodes = machines.compactMap(\.node)
        guard let first = nodes.first else { return true }
        let raft = first.raft
        unsettled = ""
        for node in nodes {
            let other = node.raft
            if other.appliedIndex != other.lastIndex || other.lastIndex != raft.lastIndex { return false }
            // A command with an unknown outcome may have set a TTL late, but the key must still expire.
            if !initial.hasExpiringKeys, node.machine.expiringKeyCount(0) != 0 {
                unsettled = "node \(node.id) holds \(node.machine.expiringKeyCount(0)) keys with a time to live"
                return false
            }
        }
        if !replicasAreRepaired { return false }
        if try !snapshotsAreOver() {
            unsettled = "a snapshot does not end"
            return false
        }
        if !workIsOver { return false }
        if try !judgeListening() { return false }
        if !keptIsTrue || !nothingIsLeft { return false }
        try judgeParts()
        for machine in machines {
            guard let node = machine.node else { continue }
            node.machine.checkAccounts()
            let digest = node.machine.digest()
            try digests.applied(machine.id, through: node.machine.appliedIndex, digest: digest.high ^ digest.low)
        }
        try compareAllLogs()
        return true
    }

    private func overdue() -> Violation {
        let states = machines.compactMap(\.node).map {
            "node \($0.id) has applied \($0.raft.appliedIndex) of \($0.raft.lastIndex) in term \($0.raft.term)"
        }
        if phase == .settling {
            let reasons = unsettled.isEmpty ? states : [unsettled] + states
            return Violation(.convergence, reasons.joined(separator: "; "))
        }
        let waiting = clients.filter { !$0.waiting.isEmpty }.map { client in
            let node = client.link?.machines[1].map { "node \(machines[$0].id)" } ?? "no node"
            return "client \(client.index) at \(node) waits for \(client.waiting.count) replies since \(seconds(client.sentAt))"
        }
        let reasons = (initial.isUndecided ? ["no entry of a new term is applied"] : waiting) + states
        return Violation(.liveness, "\(phase) does not end: " + reasons.joined(separator: "; "))
    }

    // MARK: final checks

    /// Checks the client histories at the end of the run.
    func checkHistory() throws(Violation) {
        check(phase == .over, "a run is judged at its end")
        for key in 0..<keys.count {
            let operations = history.operations(on: key)
            let unknown = operations.count { $0.outcome == .unknown && !$0.command.isRead }
            note("key \(key): \(operations.count) operations, \(unknown) writes of unknown outcome")
            let judge = KeyJudge(name: keys.name(key), use: keys.uses[key], initial: initial.values[key])
            if try !judge.judge(operations) {
                note("key \(key): undecided")
                statistics.undecided += 1
            }
        }
    }

    func finalStatistics() -> RunStatistics {
        var result = statistics
        result.committed = committed.lastIndex.rawValue
        for node in machines.compactMap(\.node) {
            result.stateFiles += node.stateFilesWritten
            result.installs += node.stateFilesInstalled
        }
        result.digestComparisons = digests.comparisons
        result.operations = history.operations.count
        result.completeSnapshots = cuts.outcomes.values.count { $0 == .complete }
        result.strictSnapshots = cuts.strictCount
        result.framesInFlight = cuts.framesInFlight
        for operation in history.operations {
            switch operation.outcome {
            case .reply: result.acknowledged += 1
            case .unknown: result.unknown += 1
            case .refused: result.refused += 1
            case .pending: break
            }
        }
        return result
    }
}
