import Base
import Consensus
import Database

/// Spreads the leaders of the shards over the machines, and follows `--leader-zone` and drains
/// (docs/decisions/0094-spreading-leaders.md). Each leader decides for its own shard, once per round of keepalives.
///
/// `LeaderPlacement` has precedence: it keeps a shard available, so this type never chooses a node that it would move away from.
final class LeaderSpreader {
    /// The shards take turns within this time, so that each sees the transfers of those before it.
    private static let turnsTime: Nanoseconds = .milliseconds(40_000)
    /// Each transfer to a node doubles the wait for the next one to it, unless this much time has passed.
    private static let transferMemory: Nanoseconds = .milliseconds(600_000)
    private static let doublingsMax: Int = 5
    /// A follower must have applied what was committed this many rounds ago.
    private static let lagRoundsMax: Int = 4

    /// What this node knows about a peer.
    private struct Follower {
        /// Both are nil until the first frame on the present link.
        var wish: LeaderWish?
        var sentWish: LeaderWish?
        /// Since when it has been a better leader than this node, without a break.
        var betterSince: Instant?
        var transfers: (count: Int, last: Instant)?
    }

    private struct Candidate {
        let peer: Peer
        let rank: LeaderWish.Rank
        /// The shards that its machine leads.
        let load: Int
    }

    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let shardLinks: ShardLinks
    private let placement: LeaderPlacement
    private let diskWatch: DiskWatch
    private var followers: [NodeID: Follower] = [:]
    /// The commit index in the last rounds, oldest first.
    private var commits: [LogIndex] = []
    private var chosenTerm: Term = .zero
    /// An operator's transfer that has no outcome yet: the term in which it began, its target, and when it is given up.
    private var operatorTransfer: (term: Term, target: NodeID, deadline: Instant)?
    /// Set by KV.TRANSFER-LEADER DRAIN.
    var isDrained: Bool = false

    init(
        _ context: NodeContext, _ transport: PeerTransport, _ replica: Replica, _ shardLinks: ShardLinks,
        _ placement: LeaderPlacement, _ diskWatch: DiskWatch
    ) {
        self.context = context
        self.transport = transport
        self.replica = replica
        self.shardLinks = shardLinks
        self.placement = placement
        self.diskWatch = diskWatch
    }

    private var options: LeaderOptions { context.options.leaders }

    private var rank: LeaderWish.Rank {
        if diskWatch.waitSeconds > 0 { return .stalled }
        if isDrained { return .drained }
        return !options.zone.isEmpty && options.zone == context.options.location.zone ? .preferred : .ordinary
    }

    // MARK: the operator's choice

    /// An operator has asked for the present leader.
    func keepLeader() { chosenTerm = replica.raft.term }

    /// An operator has started a transfer. Its target stays the leader.
    func keepNextLeader(_ target: NodeID) {
        let time: Nanoseconds = Nanoseconds(2 * context.options.raft.electionTimeoutMax.rawValue)
        operatorTransfer = (replica.raft.term, target, context.now.instant + time)
    }

    private func followOperatorTransfer() {
        guard let (term, target, deadline) = operatorTransfer else { return }
        let hasSucceeded: Bool = replica.raft.term > term && replica.raft.leader == target
        if hasSucceeded { keepLeader() }
        if hasSucceeded || context.now.instant > deadline { operatorTransfer = nil }
    }

    // MARK: wishes

    func receiveWish(_ payload: ByteView, from node: NodeID, on link: PeerLink) {
        guard let wish = LeaderWish(payload) else { return transport.close(link, malformed: "leader wish") }
        followers[node, default: Follower()].wish = wish
        chosenTerm = max(chosenTerm, wish.chosenTerm)
        replica.unwillingLeaders = transport.peers.map(\.id).filter { followers[$0]?.wish?.rank ?? .ordinary < .ordinary }
    }

    func linkEnded(to node: NodeID) {
        followers[node] = transport[node] == nil ? nil : Follower(transfers: followers[node]?.transfers)
        replica.unwillingLeaders.removeAll { $0 == node }
    }

    private func sendWish() {
        let wish: LeaderWish = LeaderWish(rank: rank, chosenTerm: chosenTerm)
        for peer in transport.peers where followers[peer.id]?.sentWish != wish {
            guard let link = transport.openLink(to: peer.id) else { continue }
            followers[peer.id, default: Follower()].sentWish = wish
            transport.send(.leaderWish, on: link) { wish.encode(into: $0) }
        }
    }

    // MARK: transfers

    func runRound() {
        followOperatorTransfer()
        sendWish()
        commits.append(replica.raft.commitIndex)
        if commits.count > LeaderSpreader.lagRoundsMax { commits.removeFirst() }
        let better: [Candidate] = mayHandOver ? betterLeaders() : []
        let now: Instant = context.now.instant
        for peer in transport.peers where followers[peer.id] != nil {
            let since: Instant = followers[peer.id]?.betterSince ?? now
            followers[peer.id]?.betterSince = better.contains { $0.peer === peer } ? since : nil
        }
        // A worse candidate must not go first only because its wait is shorter.
        for best in better where (best.rank, best.load) == (better[0].rank, better[0].load) {
            guard isDrained || now - (followers[best.peer.id]?.betterSince ?? now) >= wait(for: best.peer),
                case .started = replica.transferLeadership(to: best.peer.id)
            else { continue }
            return noteTransfer(to: best)
        }
    }

    private var mayHandOver: Bool {
        guard replica.canServe, !context.lifecycle.isStopping else { return false }
        if isDrained { return true }
        guard options.movesLeaders, chosenTerm != replica.raft.term, !replica.machine.isSuspended else { return false }
        // A change of leader would abort a move.
        if replica.machine.shard?.moves.isIdle == false { return false }
        // The next leader may not have the log that follows a state file on its way, and the transfer would start again.
        if replica.raft.peers.contains(where: { $0.state == .stateFile && $0.recentActive }) { return false }
        // A peer may be about to say that an operator has chosen this leader.
        return transport.connectedPeers.allSatisfy { followers[$0.id]?.wish != nil }
    }

    /// Best first.
    private func betterLeaders() -> [Candidate] {
        let own: String = context.options.location.machine
        var loads: [String: Int] = [own: 1]
        for shard in shardLinks.shards {
            if let leader = shard.leader { loads[leader.peer.location.machine, default: 0] += 1 }
        }
        let candidates: [Candidate] = transport.connectedPeers.compactMap { peer in
            let machine: String = peer.location.machine
            let found: Candidate = Candidate(
                peer: peer, rank: followers[peer.id]?.wish?.rank ?? .ordinary, load: loads[machine, default: 0])
            // A difference of one would only be turned around.
            let evensOut: Bool = !own.isEmpty && !machine.isEmpty && found.load + 2 <= loads[own, default: 0]
            let isBetter: Bool = found.rank > rank || found.rank == rank && !isDrained && evensOut
            return isBetter && found.rank != .stalled && isFit(peer) ? found : nil
        }
        return candidates.ordered { ($1.rank, $0.load, $0.peer.id) < ($0.rank, $1.load, $1.peer.id) }
    }

    /// Whether the peer could take over without a pause for clients, and would not hand the leadership back.
    private func isFit(_ peer: Peer) -> Bool {
        // Operators also drain machines in order to enlarge their disks.
        guard replica.raft.configuration.isVoter(peer.id), peer.diskSpace.level <= (isDrained ? .low : .sufficient),
            placement.isAsWellConnected(peer), let progress = replica.raft.peers.first(where: { $0.peer == peer.id })
        else { return false }
        let applied: LogIndex = LogIndex(peer.health?.appliedIndex ?? 0)
        return progress.recentActive && !progress.isResyncing && min(progress.matchIndex, applied) >= commits[0]
    }

    private func recentTransfers(to peer: Peer) -> Int {
        guard let (count, last) = followers[peer.id]?.transfers else { return 0 }
        return context.now.instant - last < LeaderSpreader.transferMemory ? count : 0
    }

    private func wait(for peer: Peer) -> Nanoseconds {
        let shards: UInt64 = UInt64(max(1, shardLinks.shards.count))
        let turn: UInt64 = min(
            max(Keepalives.interval.rawValue, options.delay.rawValue / 10), LeaderSpreader.turnsTime.rawValue / shards)
        let delay: UInt64 = options.delay.rawValue << min(recentTransfers(to: peer), LeaderSpreader.doublingsMax)
        return Nanoseconds(delay + turn * UInt64(context.id.shard.rawValue))
    }

    private func noteTransfer(to target: Candidate) {
        let reason: String
        if isDrained {
            reason = "this node is drained"
        } else {
            markCoverage("leaderSpread")
            let placement: String = target.rank > rank ? "it is in the leader zone" : "its machine leads fewer shards"
            reason = rank == .stalled ? "this node's disk is slow" : placement
            let count: Int = recentTransfers(to: target.peer) + 1
            followers[target.peer.id]?.transfers = (count, context.now.instant)
        }
        context.log(.notice, "transferring leadership to node \(target.peer.id), because \(reason)")
    }
}
