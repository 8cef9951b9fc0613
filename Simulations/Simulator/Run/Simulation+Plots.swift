import Base
import Consensus

/// A scripted fault scenario: several steps at exact moments, which random faults would hit too rarely. It inspects the nodes'
/// state to time its steps.
enum Plot {
    /// Figure 8 of the Raft paper: an entry reaches a quorum two terms later, and the leader crashes before it has replicated an
    /// entry of its own term.
    case figure8(Figure8)
    /// Two candidates in the same term cannot reach each other, and a voter that reaches both crashes just after voting.
    case doubleVote(DoubleVote)
    /// A follower restarts without data that it acknowledged, while all its peers are up to detect this.
    case loss(Loss)
    /// Two of three nodes commit an entry. One of them loses it, the other goes down, and the third never had it.
    case forgottenCopy(ForgottenCopy)

    struct Figure8 {
        enum Stage {
            /// The first leader is isolated and appends entries.
            case gathering
            /// Waits for the second leader.
            case second
            /// The second leader is isolated too, and writes the first entry of its term.
            case writing
            /// The first leader is reconnected and must be elected again.
            case returning
            /// It replicates its old entries, and crashes once a quorum has them.
            case copying
            /// The second leader may reconnect and be elected.
            case aftermath
        }
        var stage = Stage.gathering
        var until: Instant
        let first: Int
        /// The last entry that the first leader appended while isolated.
        var gathered = LogIndex.zero
        var gatheredTerm = Term.zero
        var second: Int?
    }

    struct DoubleVote {
        var until: Instant
        /// The voter.
        let voter: Int
        /// The last term in which it crashed after voting.
        var term = Term.zero
        var crashesLeft = 3
    }
}

extension Simulation {
    /// Starts a scripted scenario unless one is in progress.
    func plot(_ kind: FaultKind) throws(Violation) {
        guard plot == nil, machines.count >= 3 else { return }
        if kind == .olderDisk || kind == .lostTail { return try plotLoss(kind) }
        if kind == .forgottenCopy { return plotForgottenCopy() }
        hunt = nil
        let until = time + Nanoseconds(options.raft.electionTimeoutMax.rawValue * 6)
        switch kind {
        case .figure8:
            guard let first = leader() else { return }
            plot = .figure8(Plot.Figure8(until: until, first: first.index))
            separate([first.index])
        default:
            let voter = faultRandom.index(below: machines.count)
            plot = .doubleVote(Plot.DoubleVote(until: until, voter: voter))
            standBetween(voter)
            try strike(machines[voter], mode: .any, losesPower: false, restartAfter: .milliseconds(faultRandom.next(below: 100)))
        }
    }

    /// Advances the scenario after a turn of `machine`.
    func advancePlot(_ machine: Machine) throws(Violation) {
        switch plot {
        case .figure8(let plot):
            if plot.until < time || phase != .safety { return endPlot() }
            try advance(plot, machine)
        case .doubleVote(let plot):
            if plot.until < time || phase != .safety { return endPlot() }
            advance(plot, machine)
        case .loss(let plot):
            if plot.until < time || phase != .safety || !machines[plot.victim].hasForgotten { return endPlot() }
        case .forgottenCopy(let plot):
            if plot.until < time || phase != .safety { return endPlot() }
            try advance(plot, machine)
        case nil: return
        }
    }

    func endPlot() {
        note("the plot ends")
        plot = nil
        healPartition()
    }

    // MARK: Figure 8

    private func advance(_ plot: Plot.Figure8, _ machine: Machine) throws(Violation) {
        var plot = plot
        guard let raft = machine.node?.raft else { return }
        switch plot.stage {
        case .gathering:
            guard machine.index == plot.first else { return }
            // Wait for durable entries of its own term that no other node can have.
            guard raft.lastIndex > raft.commitIndex, raft.durableIndex == raft.lastIndex, raft.lastTerm == raft.term else {
                return
            }
            plot.gathered = raft.lastIndex
            plot.gatheredTerm = raft.lastTerm
            plot.stage = .second
        case .second:
            guard machine.index != plot.first, raft.role == .leader, raft.term > plot.gatheredTerm else { return }
            plot.second = machine.index
            plot.stage = .writing
            separate([plot.first, machine.index])
        case .writing:
            guard machine.index == plot.second, raft.durableIndex == raft.lastIndex, let second = plot.second else { return }
            plot.stage = .returning
            separate([second])
            // If the others are a quorum without the first leader, crash one of them.
            if machines.count > 3, let other = machines.first(where: { $0.isUp && $0.index != plot.first && $0.index != second })
            {
                try strike(other, mode: .any, losesPower: false, restartAfter: .milliseconds(1_500))
            }
        case .returning:
            guard raft.role == .leader, machine.index != plot.second, raft.term > plot.gatheredTerm else { return }
            if machine.index != plot.first || raft.term(at: plot.gathered) != plot.gatheredTerm { return endPlot() }
            plot.stage = .copying
        case .copying:
            let copies = machines.count { other in
                guard let raft = other.node?.raft else { return false }
                return raft.term(at: plot.gathered) == plot.gatheredTerm && raft.durableIndex >= plot.gathered
            }
            guard copies > machines.count / 2, let first = machines[plot.first].node else { return }
            guard first.raft.role == .leader else { return endPlot() }
            // Crash it at about the time when the acknowledgement arrives and the next entry is sent.
            let after = Nanoseconds(options.delay.upperBound.rawValue * (1 + faultRandom.next(below: 16)) / 8)
            queue.schedule(.sever(machine: plot.first, run: machines[plot.first].run), at: time + after)
            plot.stage = .aftermath
        case .aftermath:
            if raft.role == .leader && machine.index != plot.first { return endPlot() }
            return
        }
        note("plot: \(plot.stage)")
        self.plot = .figure8(plot)
    }

    /// Cuts a machine's power and drops its peer data in flight. If `span` is nil, it stays down.
    func sever(_ machine: Machine, restartAfter span: Nanoseconds?) throws(Violation) {
        guard machine.isUp else { return }
        cutOff(machine.index)
        try crash(machine, mode: .any, losesPower: true)
        if let span { scheduleRestart(machine, after: span) }
    }

    /// Crashes the scenario's leader and heals the partition.
    func endReign(_ machine: Machine) throws(Violation) {
        if phase == .safety { try sever(machine, restartAfter: .milliseconds(1_500)) }
        healPartition()
    }

    /// Isolates each of these machines, and drops the data in flight on their peer connections.
    func separate(_ alone: [Int]) {
        var fresh = [[Bool]](repeating: [Bool](repeating: false, count: machines.count), count: machines.count)
        for one in alone {
            for other in machines.indices where other != one {
                fresh[one][other] = true
                fresh[other][one] = true
            }
        }
        partition.replace(with: fresh)
        for one in alone { cutOff(one) }
        rescheduleArrivals()
    }

    /// Breaks all of a machine's peer connections and drops all data in flight.
    private func cutOff(_ machine: Int) {
        for case let link? in links where link.machines[0] != nil && link.machines.contains(machine) {
            for side in 0...1 { link.pipes[side].cut(after: 0) }
            reset(link)
        }
    }

    // MARK: two votes

    private func advance(_ plot: Plot.DoubleVote, _ machine: Machine) {
        var plot = plot
        guard machine.index == plot.voter, let raft = machine.node?.raft, raft.term > plot.term, let vote = raft.vote,
            vote != machine.id
        else { return }
        plot.term = raft.term
        plot.crashesLeft -= 1
        note("plot: node \(machine.id) has voted for node \(vote) in term \(raft.term)")
        let after = Nanoseconds(faultRandom.next(below: options.delay.upperBound.rawValue * 3))
        machine.startsSoon = true
        queue.schedule(.strike(machine: machine.index, run: machine.run), at: time + after)
        self.plot = plot.crashesLeft == 0 ? nil : .doubleVote(plot)
        if plot.crashesLeft == 0 { queue.schedule(.heal(partition: partition.generation), at: time + .milliseconds(300)) }
    }

    /// Partitions the cluster into two halves, and one machine that reaches both.
    private func standBetween(_ middle: Int) {
        var others = Array(machines.indices)
        others.removeAll { $0 == middle }
        faultRandom.permute(&others)
        var fresh = [[Bool]](repeating: [Bool](repeating: false, count: machines.count), count: machines.count)
        for (position, one) in others.enumerated() {
            for (otherPosition, other) in others.enumerated() where position % 2 != otherPosition % 2 { fresh[one][other] = true }
        }
        partition.replace(with: fresh)
        rescheduleArrivals()
    }
}
