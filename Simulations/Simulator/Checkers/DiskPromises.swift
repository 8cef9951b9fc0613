import Base
import Consensus
import Storage

/// The entries and votes that have ever been durable on one disk, read from the bytes of its writes: what its node had the right to promise.
final class DiskPromises {
    private let frames: FrameContents
    /// The last entry of each term. One leader wrote them all, so who had that one had those before it.
    private var reach: [(term: Term, index: LogIndex)] = []
    private var votes: [HardState] = []
    /// As written last.
    private(set) var hardState = HardState(term: .zero)

    init(of identity: NodeIdentity) { frames = FrameContents(of: identity) }

    /// A write has become durable.
    func written(_ block: ByteView) { frames.read(block, entry: { note($0, $1) }, hardState: { note($0) }) }

    /// What a start has found: a disk may come with a log, and a torn write may have all of its blocks.
    func recovered(_ raft: Raft) {
        let runs = raft.log.runs
        for (run, end) in zip(runs, runs.dropFirst().map(\.first.previous) + [raft.lastIndex]) { note(end, run.term) }
        if raft.vote != nil { votes.append(HardState(term: raft.term, vote: raft.vote)) }
        hardState = HardState(term: .zero)
    }

    func had(_ index: LogIndex, of term: Term) -> Bool { reach.last { $0.term == term }.map { $0.index >= index } ?? false }

    /// Whether a log reached so far, of whichever term.
    func reached(_ index: LogIndex) -> Bool { reach.reversed().contains { $0.index >= index } }

    func hadVote(for candidate: NodeID, in term: Term) -> Bool { votes.contains(HardState(term: term, vote: candidate)) }

    private func note(_ index: LogIndex, _ term: Term) {
        guard let place = reach.lastIndex(where: { $0.term == term }) else { return reach.append((term, index)) }
        reach[place].index = max(reach[place].index, index)
    }

    private func note(_ state: HardState) {
        if state != hardState, state.vote != nil { votes.append(state) }
        hardState = state
    }
}
