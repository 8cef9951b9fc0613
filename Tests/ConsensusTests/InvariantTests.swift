import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// Tests the invariant checkers: each test injects a violation into a valid state and expects it to be detected.
@Suite struct InvariantTests {
    private func leader() -> Raft {
        var member = Solo([1, 1], term: 1, commit: 2)
        member.becomeServingLeader()
        return member.raft
    }

    private static let invalidStates: [(String, @Sendable (inout Raft) -> Void)] = [
        ("applied", { raft in raft.appliedIndex = LogIndex(99) }),
        ("but is not committed", { raft in raft.emittedIndex = LogIndex(99) }),
        ("commit index", { raft in raft.commitIndex = LogIndex(99) }),
        ("an entry of term", { raft in raft.term = Term(1) }),
        ("durable", { raft in raft.durableIndex = LogIndex(99) }),
        ("written", { raft in raft.writtenIndex = LogIndex(99) }),
        ("the count of writes in flight is wrong", { raft in raft.writes.append(.init(sequence: 9, lastIndex: .zero)) }),
        (
            "a deferred message",
            { raft in
                let message = Message(from: NodeID(1), to: NodeID(2), term: Term(2), body: .voteResponse(granted: true))
                raft.deferredMessages.append(.init(sequence: 99, message: message))
            }
        ),
        ("another leader", { raft in raft.leader = NodeID(2) }),
        ("did not vote for itself", { raft in raft.vote = NodeID(2) }),
        ("no entry of its term", { raft in raft.term = Term(9) }),
        ("reads wait", { raft in raft.reads.inFlight.append(.init(id: 1, origin: NodeID(1))) }),
        ("waits for another leader", { raft in raft.reads.forwarded.append(1) }),
        ("known to match", { raft in raft.progress[0].nextIndex = LogIndex(1) }),
        (
            "matches beyond",
            { raft in
                raft.progress[0].matchIndex = LogIndex(50)
                raft.progress[0].nextIndex = LogIndex(51)
            }
        ),
        ("next lies beyond", { raft in raft.progress[0].nextIndex = LogIndex(50) }),
        (
            "window exceeded",
            { raft in
                raft.progress[0].inFlight = [
                    .init(lastIndex: LogIndex(3), sentAt: raft.clock), .init(lastIndex: LogIndex(3), sentAt: raft.clock),
                ]
            }
        ),
        (
            "while not replicating",
            { raft in
                raft.progress[0].state = .probe
                raft.progress[0].inFlight = [.init(lastIndex: LogIndex(3), sentAt: raft.clock)]
            }
        ),
        ("append in flight", { raft in raft.progress[0].inFlight = [.init(lastIndex: LogIndex(3), sentAt: raft.clock)] }),
        ("a round that did not begin", { raft in raft.progress[0].roundConfirmed = 7 }),
        (
            "a read round",
            { raft in
                raft.role = .follower
                raft.leader = nil
                raft.reads.isRoundInFlight = true
            }
        ),
        (
            "a leadership transfer",
            { raft in
                raft.role = .follower
                raft.leader = nil
                raft.transfer = .init(target: NodeID(2), deadline: .never)
            }
        ),
    ]

    @Test(arguments: invalidStates)
    func anInvalidStateIsDetected(words: String, plant: @Sendable (inout Raft) -> Void) {
        var raft = leader()
        #expect(RaftInvariants.violation(of: raft) == nil)
        plant(&raft)
        let found = RaftInvariants.violation(of: raft)
        expectEqual(found?.contains(words), true, "found: \(found ?? "nothing")")
    }

    private static let invalidTransitions: [(String, @Sendable (inout Raft) -> Void)] = [
        ("the term went back", { raft in raft.term = Term(1) }),
        ("the vote of term", { raft in raft.vote = NodeID(2) }),
        ("the leader of term", { raft in raft.leader = NodeID(2) }),
        ("a leader changed its own log", { raft in raft.log.truncate(from: LogIndex(3)) }),
        ("the commit index went back", { raft in raft.commitIndex = LogIndex(1) }),
        ("the applied index went back", { raft in raft.appliedIndex = LogIndex(1) }),
        ("not durable any more", { raft in raft.durableSequence = 0 }),
        ("used again", { raft in raft.reads.round = 0 }),
    ]

    @Test(arguments: invalidTransitions)
    func anInvalidTransitionIsDetected(words: String, plant: @Sendable (inout Raft) -> Void) {
        var raft = leader()
        raft.reads.round = 3
        let memory = RaftInvariants.PreviousState(raft)
        #expect(RaftInvariants.violation(from: memory, to: raft) == nil)
        plant(&raft)
        let found = RaftInvariants.violation(from: memory, to: raft)
        expectEqual(found?.contains(words), true, "found: \(found ?? "nothing")")
    }

    @Test func twoLeadersInATermAreDetected() {
        var invariants = ClusterInvariants()
        let one = leader()
        #expect(invariants.observe(one) == nil)
        #expect(invariants.observe(one) == nil)
        let other = otherLeader(terms: [1, 1], term: 1)
        expectEqual(other.term, one.term)
        expectEqual(invariants.observe(other)?.contains("election safety"), true)
    }

    @Test func aLeaderThatLacksACommittedEntryIsDetected() {
        var invariants = ClusterInvariants()
        let one = leader()
        let entries = one.entries(from: LogIndex(1), through: LogIndex(3)) ?? []
        #expect(invariants.observe(committed: entries, by: one) == nil)
        let other = otherLeader(terms: [1], term: 2)
        expectEqual(other.term, Term(3))
        expectEqual(invariants.observe(other)?.contains("leader completeness"), true)
    }

    @Test func differentAppliedEntriesAreDetected() {
        var invariants = ClusterInvariants()
        let raft = leader()
        #expect(invariants.observe(committed: makeEntries([1, 1]), by: raft) == nil)
        #expect(invariants.observe(committed: makeEntries([1]), by: raft) == nil)
        expectEqual(invariants.observe(committed: makeEntries([2]), by: raft)?.contains("state machine safety"), true)
        var changed = makeEntries([1])
        changed[0].payload = [7]
        expectEqual(invariants.observe(committed: changed, by: raft)?.contains("state machine safety"), true)
        let skipped = Array(makeEntries([1, 1, 1, 1]).suffix(1))
        expectEqual(invariants.observe(committed: skipped, by: raft)?.contains("skipped entry"), true)
    }

    @Test func addingTwoVotersAtOnceIsDetectedUnlessEntriesWereSkipped() throws {
        func change(_ index: UInt64, _ voters: UInt32) -> Entry {
            let configuration = Configuration(voters: (1...voters).map { NodeID($0) })
            return Entry(term: Term(1), index: LogIndex(index), kind: .configuration, payload: configuration.payload)
        }
        var contents = CommittedContents()
        for entry in [change(5, 3), change(6, 4), change(5, 3), change(9, 6)] { try contents.commits(NodeID(1), entry) }
        let found = #expect(throws: InvariantViolation.self) { try contents.commits(NodeID(1), change(10, 8)) }
        expectEqual(found?.kind, .membership)
    }

    @Test func mismatchedLogsAreDetected() {
        let one = Solo([1, 2, 3], term: 3).raft
        #expect(ClusterInvariants.logMatchingViolation(one, Solo([1, 2, 3, 3], term: 3).raft) == nil)
        #expect(ClusterInvariants.logMatchingViolation(one, Solo([1, 1, 1], term: 3).raft) == nil)
        #expect(ClusterInvariants.logMatchingViolation(one, Solo([1, 1, 3], term: 3).raft) != nil)
        var member = Solo([1, 2], term: 2)
        member.receive(
            .append(
                .init(
                    previousIndex: LogIndex(2), previousTerm: Term(2),
                    entries: [Entry(term: Term(3), index: LogIndex(3), kind: .command, payload: [0])],
                    commitIndex: .zero, readRound: 0)), from: 2, term: 3)
        expectEqual(ClusterInvariants.logMatchingViolation(one, member.raft)?.contains("different entries"), true)
    }

    /// Member 2 as the leader of the term after `term`, with this log.
    private func otherLeader(terms: [UInt64], term: UInt64) -> Raft {
        let cluster = TestCluster(3)
        let member = cluster[2]
        cluster.crash(member)
        member.disk.entries = makeEntries(terms)
        member.disk.hardState = HardState(term: Term(term))
        cluster.start(member)
        cluster.elect(2)
        return cluster.raft(2)
    }
}
