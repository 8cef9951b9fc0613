import Base
import Consensus
import Storage

/// Tracks which entries and votes are durable on one disk, and which ever were, by decoding its writes. A node may acknowledge
/// only these.
final class DurableContents {
    private let frames: FrameContents
    /// The highest index ever stored for each term. One leader wrote all entries of a term, so the disk also had the earlier
    /// ones.
    private var reach: [(term: Term, index: LogIndex)] = []
    /// The log that a restart would recover now.
    private var present: [(term: Term, first: LogIndex, last: LogIndex)] = []
    private var votes: [HardState] = []
    /// The most recently written term and vote.
    private(set) var hardState = HardState(term: .zero)
    /// The last known state of each peer, as most recently written by this incarnation.
    private(set) var knownPeers: [KnownPeerState] = []
    /// The total bytes written to the log.
    private(set) var writtenBytes = 0

    init(of identity: NodeIdentity) { frames = FrameContents(of: identity) }

    /// A write has become durable.
    func written(_ block: ByteView) {
        writtenBytes += block.count
        frames.read(block, entry: { note($0, $1) }, hardState: { note($0) }, knownState: { note($0) })
    }

    /// Adopts the log that a restart recovered. A disk may start with a log, and a torn write may happen to be complete.
    func recovered(_ raft: Raft) {
        let runs = raft.log.runs
        present = zip(runs, runs.dropFirst().map(\.first.previous) + [raft.lastIndex]).map { ($0.term, $0.first, $1) }
        for run in present { extend(run.term, to: run.last) }
        if raft.vote != nil { votes.append(HardState(term: raft.term, vote: raft.vote)) }
        (hardState, knownPeers) = (HardState(term: .zero), [])
    }

    func has(_ index: LogIndex, of term: Term) -> Bool { present.last { $0.term == term }.map { $0.last >= index } ?? false }

    func had(_ index: LogIndex, of term: Term) -> Bool { reach.last { $0.term == term }.map { $0.index >= index } ?? false }

    /// Whether the log ever reached this index, in any term.
    func reached(_ index: LogIndex) -> Bool { reach.reversed().contains { $0.index >= index } }

    func hadVote(for candidate: NodeID, in term: Term) -> Bool { votes.contains(HardState(term: term, vote: candidate)) }

    /// Notes an entry, which replaces all entries from its index on.
    func note(_ index: LogIndex, _ term: Term) {
        while let run = present.last, run.first >= index { present.removeLast() }
        let run = present.popLast()
        if let run, run.term != term { present.append((run.term, run.first, min(run.last, index.previous))) }
        present.append((term, run.flatMap { $0.term == term ? $0.first : nil } ?? index, index))
        extend(term, to: index)
    }

    private func extend(_ term: Term, to index: LogIndex) {
        guard let place = reach.lastIndex(where: { $0.term == term }) else { return reach.append((term, index)) }
        reach[place].index = max(reach[place].index, index)
    }

    private func note(_ memory: KnownPeerState) {
        knownPeers.removeAll { $0.node == memory.node }
        knownPeers.append(memory)
    }

    private func note(_ state: HardState) {
        if state != hardState, state.vote != nil { votes.append(state) }
        hardState = state
    }
}
