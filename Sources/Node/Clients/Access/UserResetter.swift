import Base
import Consensus
import Database

/// This node's part in `--reset-users` and `--reset-user`: it asks for the reset, or clears its mark once it runs without the option.
struct UserResetter {
    /// How long logins wait for the reset: at most after the start, and once there is a leader.
    private static let waitMax: Nanoseconds = .milliseconds(10_000)
    private static let waitWithLeader: Nanoseconds = .milliseconds(2_000)

    /// The users to ask for; nil without the option, and once it has had its effect.
    private var wanted: Users?
    /// The only one of them to ask for; nil for all.
    private let name: [UInt8]?
    private let hasOption: Bool
    /// Whether `step` has anything to do.
    private(set) var isActive: Bool
    /// Whether logins wait, so that a client with the new password isn't refused just before the reset.
    private(set) var isAwaited: Bool
    private var waitEnd: Instant = .never
    /// The last request: its voters, and its number among this node's proposals.
    private var request: (voters: [NodeID], number: UInt64)?
    private var hasCleared: Bool = false

    init(_ options: AccessOptions) {
        wanted = options.resetsUsers ? options.firstUsers : nil
        name = options.resetName
        hasOption = wanted != nil
        isActive = hasOption
        isAwaited = hasOption
    }

    private var option: String { name == nil ? "--reset-users" : "--reset-user" }

    /// Call when the users or the marks may have changed.
    mutating func stateChanged() { isActive = true }

    mutating func step(_ context: NodeContext, _ replica: Replica, _ proposer: Proposer) {
        let mark: UserResetMark? = replica.machine.clients.userResetMark(of: context.id)
        guard let users = wanted else {
            isActive = false
            if !hasOption && mark != nil && !exchange(&hasCleared, with: true) { proposer.propose(.resetUsers) }
            return
        }
        // Until the request is applied, the mark may be one that has been cleared since.
        if mark == .used, let request, proposer.queue.appliedThrough >= request.number { return finish(context) }
        let isCurrent: Bool = replica.leader != nil && replica.machine.appliedTerm == replica.raft.term
        let isInFirstShard: Bool = !context.topology.isSharded || context.id.shard == .first
        let voters: [NodeID] = replica.raft.configuration.voters
        if isCurrent, isInFirstShard, !replica.raft.isResyncing, request?.voters != voters,
            voters.contains(context.id), replica.machine.shard?.isRejoining != true
        {
            proposer.propose(words: UserResetMark.request(users, only: name, voters: voters))
            request = (voters, proposer.lastNumber)
        }
        guard isAwaited else { return }
        waitEnd = min(waitEnd, context.now.instant + (isCurrent ? Self.waitWithLeader : Self.waitMax))
        if context.now.instant < waitEnd { return }
        isAwaited = false
        if !isInFirstShard {
            wanted = nil
            context.log(.warning, "\(option) counts only on the nodes of shard 0; remove it from this node")
        } else {
            context.log(
                .warning,
                "\(option) has had no effect yet: \(voters.count / 2 + 1) of the \(voters.count) voters must run with it and with "
                    + "the same users in their ACL files. A node that took part in an earlier reset must first be started without it"
            )
        }
    }

    private mutating func finish(_ context: NodeContext) {
        wanted = nil
        isAwaited = false
        context.log(
            .warning,
            "\(option) has been used, and has no further effect until a quorum has been started without it; remove it and "
                + "restart this node")
    }
}
