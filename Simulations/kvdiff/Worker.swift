import Base
import Database
import Differential
import Forms
import Glibc
import Harness

/// A worker process's assignment, which its parent passes in the environment.
struct Assignment {
    static let variable = "KVDIFF_WORKER"
    /// Runs every `step`th sequence from `next` on, below `end`.
    var next: Int
    var step: Int
    var end: Int
    var peer: Address
    var nodes: [Address]
    /// The indices of the steps to run, used to shrink a sequence that crashes the process. Empty means all.
    var kept: [Int] = []

    init(next: Int, step: Int, end: Int, peer: Address, nodes: [Address]) {
        self.next = next
        self.step = step
        self.end = end
        self.peer = peer
        self.nodes = nodes
    }

    static func fromEnvironment() -> Assignment? {
        guard let text = getenv(variable) else { return nil }
        let fields = String(cString: text).split(separator: ";", omittingEmptySubsequences: false).map(String.init)
        guard fields.count == 6, let next = Int(fields[0]), let step = Int(fields[1]), let end = Int(fields[2]),
            let peer = Address(fields[3])
        else { return nil }
        let nodes = fields[4].split(separator: ",").compactMap { Address(String($0)) }
        var assignment = Assignment(next: next, step: max(step, 1), end: end, peer: peer, nodes: nodes)
        assignment.kept = fields[5].split(separator: ",").compactMap { Int($0) }
        return assignment
    }

    var text: String {
        "\(Assignment.variable)=\(next);\(step);\(end);\(peer.text);\(nodes.map(\.text).joined(separator: ","));"
            + kept.map(String.init).joined(separator: ",")
    }
}

/// Runs a worker's sequences and reports to the parent in lines: "=N" starts a sequence, "!…" is a line of a report, "F" marks a
/// failure, "C name number" adds to a counter, and "E…" is a fatal error.
struct Worker {
    private let request: Request
    private let assignment: Assignment
    private let run: PairRun
    private let coracle: any Subject
    private var counters: [String: Int] = [:]
    /// The encodings that were read back, and the number of sequences since they were last reported.
    private var forms = FormCounts()
    private var unreportedSequences = 0
    /// The number of sequences that the cluster has run.
    private var sequencesDone = 0

    init(_ request: Request, _ assignment: Assignment) throws(SubjectError) {
        self.request = request
        self.assignment = assignment
        if assignment.nodes.isEmpty {
            coracle = DirectSubject(clock: { wallTime() })
        } else {
            coracle = try RemoteSubject(assignment.nodes, isPeer: false, isSharded: request.mode == .sharded)
        }
        let peer = try RemoteSubject([assignment.peer], isPeer: true)
        // HLEN counts expired hash fields until Redis removes them.
        if request.options.includesFieldDeadlines || request.options.newerPeer != nil { peer.pauseMicroseconds = 30_000 }
        peer.hasSetListpacks = request.options.newerPeer != nil
        run = PairRun(coracle: coracle, peer: peer, newerPeer: request.options.newerPeer, clock: wallTime)
        if request.isSelfTest { run.injectedBug = InjectedBug.lengths }
    }

    static func main(_ request: Request, _ assignment: Assignment) -> Int32 {
        do throws(SubjectError) {
            var worker = try Worker(request, assignment)
            try worker.work()
        } catch {
            tell("E\(error.text)\n")
            return 1
        }
        return 0
    }

    private mutating func work() throws(SubjectError) {
        var number = assignment.next
        while number < assignment.end {
            tell("=\(number)\n")
            var sequence = CommandSequence(request.options, number: number)
            if !assignment.kept.isEmpty { sequence.steps = assignment.kept.map { sequence.steps[$0] } }
            try work(sequence)
            // Report now, because a later sequence may crash the process.
            for (name, count) in counters.sorted(by: { $0.key < $1.key }) { tell("C \(name) \(count)\n") }
            counters = [:]
            unreportedSequences += 1
            if unreportedSequences == 100 { reportEncodings() }
            number += assignment.step
        }
        reportEncodings()
    }

    /// Reports the encoding counts. They are batched because every sequence reaches most encodings.
    private mutating func reportEncodings() {
        for form in StoredForm.allCases where forms[form] > 0 { tell("C form \(form) \(forms[form])\n") }
        forms = FormCounts()
        unreportedSequences = 0
    }

    private mutating func work(_ sequence: CommandSequence) throws(SubjectError) {
        let outcome = try run.run(sequence)
        counters["commands", default: 0] += outcome.compared
        if outcome.endedEarly { counters["ended early", default: 0] += 1 }
        for (name, count) in outcome.differences { counters["difference " + name, default: 0] += count }
        for (name, count) in outcome.tolerances { counters["tolerance " + name, default: 0] += count }
        if let mismatch = outcome.mismatch { return report(sequence, mismatch) }
        if let direct = coracle as? DirectSubject {
            direct.checkInvariants()
            forms.add(direct.forms)
        }
        // A sharded cluster has no DEBUG DIGEST.
        guard let cluster = coracle as? RemoteSubject, request.mode != .sharded else { return }
        if try !replicasAgree(cluster, sequence, "") { return }
        sequencesDone += 1
        // Restart rarely, because it takes as long as a hundred sequences.
        if sequencesDone % Worker.restartEvery != Worker.restartEvery / 2 { return }
        let node = sequencesDone / Worker.restartEvery % assignment.nodes.count
        try cluster.restartFromStateFile(node)
        counters["restarts from a state file", default: 0] += 1
        _ = try replicasAgree(cluster, sequence, " after node \(node + 1) restarted from its state file")
    }

    private static let restartEvery = 250

    /// Whether all nodes have the same state. Reports a failure if not.
    private func replicasAgree(_ cluster: RemoteSubject, _ sequence: CommandSequence, _ when: String) throws(SubjectError) -> Bool
    {
        var digests = try cluster.digests()
        var attempts = 1
        // Retry: a key may have expired on one node and not yet on another. They soon reach the same entry again.
        while attempts < 100, digests.contains(where: { $0.digest != digests[0].digest }) {
            digests = try cluster.digests()
            attempts += 1
        }
        if digests.allSatisfy({ $0.digest == digests[0].digest }) { return true }
        let lines = digests.map { "  \($0.name) \($0.digest)" }
        tell("!sequence \(sequence.number) of seed \(request.options.seed): the replicas' digests differ\(when)\n")
        for line in lines + ["  to reproduce: " + request.reproduction(sequence.number)] { tell("!\(line)\n") }
        tell("F\n")
        return false
    }

    /// Shrinks a sequence and reports the result.
    private func report(_ sequence: CommandSequence, _ mismatch: Mismatch) {
        var shrinker = Shrinker(budget: request.mode == .direct ? 3000 : 300) { [run] candidate in
            guard let found = (try? run.run(candidate))?.mismatch else { return nil }
            return ShardedSteps.isRefusal(found) == ShardedSteps.isRefusal(mismatch) ? found : nil
        }
        let (short, found) = shrinker.shrink(sequence, mismatch)
        let report = MismatchReport(
            title: "sequence \(sequence.number) of seed \(request.options.seed)", original: sequence, shortest: short,
            mismatch: found)
        for line in report.lines + ["  to reproduce: " + request.reproduction(sequence.number)] { tell("!\(line)\n") }
        tell("F\n")
    }
}

/// The system's wall clock.
func wallTime() -> WallTime {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    return WallTime(microseconds: Int64(time.tv_sec) * 1_000_000 + Int64(time.tv_nsec) / 1000)
}
