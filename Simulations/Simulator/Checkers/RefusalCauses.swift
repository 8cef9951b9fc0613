import Base
import Database
import Node

/// Checks that every temporary error, and every close that leaves an outcome unknown, has its documented cause
/// (docs/internals/tolerances.md). It sees each reply once, before the client's workload does.
final class RefusalCauses: Component {
    /// How long a node may act on another one's report. A silent link is closed long before.
    private static let reportLifetime: Nanoseconds = .milliseconds(5_000)
    private static let waitMax: Nanoseconds = .milliseconds(30_000)
    private static let defaults: CrossShardParameters = CrossShardParameters()

    /// The conditions of each machine's latest incarnation, by the machine's index.
    private lazy var conditions: [NodeConditions?] = Array(repeating: nil, count: options.machinesMax)
    /// Whether the message history has been on all the time.
    var hasHistory: Bool = true
    // When each of these last held on any node, in simulated time.
    private var lowDiskAt: Instant?
    private var nearMaxmemoryAt: Instant?
    private var smallValuesAt: Instant?
    private lazy var busyAt: [Instant?] = options.shards.map { _ in nil }
    private lazy var leaderlessAt: [Instant?] = options.shards.map { _ in nil }
    /// By node: when it last had lost or distrusted its data.
    private var loadingAt: [Int: Instant] = [:]
    /// By the number of a cluster version: a leader has served with it.
    private var ledAt: [Instant?] = Array(repeating: nil, count: Int(ClusterVersion.newest.rawValue) + 1)
    /// The newest cluster version that any node has had.
    private var newestVersion: ClusterVersion = .floor
    /// By node: when a leader last declared it absent.
    private var absentAt: [Int: Instant] = [:]
    /// The values of `cross-shard-timeout-ms`.
    private var timeouts: [(milliseconds: Int, at: Instant)] = []

    subscript(machine: Machine) -> NodeConditions? { conditions[machine.index] }

    /// Call when a node has started or ended a turn, before its replies leave.
    func observe(_ node: Node, on machine: Machine, at now: Instant) {
        let known: NodeConditions? = conditions[machine.index].flatMap { $0.generation == machine.generation ? $0 : nil }
        let own: NodeConditions = known ?? NodeConditions(world, of: machine)
        let (state, earlierVersion): (StateMachine, ClusterVersion) = (node.machine, own.clusterVersion)
        conditions[machine.index] = own
        own.observe(node, at: now, hasHistory: hasHistory)
        newestVersion = max(newestVersion, state.clusterVersion)
        if own.held(.lowDisk, since: now) { lowDiskAt = time }
        if own.held(.busy, since: now) { busyAt[machine.shard.rawValue] = time }
        if own.held(.leaderless, since: now) { leaderlessAt[machine.shard.rawValue] = time }
        if own.held(.loading, since: now) { loadingAt[Int(machine.id.rawValue)] = time }
        let limit: Int = state.internals.memory.limit
        if limit > 0 && state.keyBytes > limit / 4 { nearMaxmemoryAt = time }
        // A new shard serves nobody until it has met the others.
        if node.raftRole == .leader && state.appliedTerm == machine.seen.term && state.shard?.knowsAllShards != false {
            ledAt[Int(earlierVersion.rawValue)] = time
        }
        guard options.isSharded else { return }
        let limits: CrossShardParameters = state.internals.crossShard
        if limits.bytesMax < Self.defaults.bytesMax { smallValuesAt = time }
        if let place = timeouts.firstIndex(where: { $0.milliseconds == limits.timeoutMilliseconds }) {
            timeouts[place].at = time
        } else {
            timeouts.append((limits.timeoutMilliseconds, time))
        }
    }

    // MARK: errors

    func check(_ reply: Reply, to client: Client) throws(Violation) {
        if reply == .ok { client.hasErrorInBlock = false }
        guard case .error(let bytes) = reply, let requests = client.openRequests else { return }
        let prefix: String.UTF8View = Conversation.abortPrefix.utf8
        let text: String = String(decoding: bytes.dropFirst(bytes.starts(with: prefix) ? prefix.count : 0), as: UTF8.self)
        let hadError: Bool = exchange(&client.hasErrorInBlock, with: true)
        let cause: Cause? =
            text.hasPrefix(World.discardedTransaction) ? (.discardedTransaction, hadError) : cause(of: text, requests, client)
        // A composed client's replies may be suppressed, and the reference model knows which blocks and versions fail.
        if case .composed = client.role, Conversation.refusal(in: reply) == nil { return }
        guard let (tolerance, holds) = cause, !world.tolerates(tolerance, if: holds) else { return }
        let names: [String] = requests.commands.suffix(8).map { $0.prefix(2).map(abbreviated).joined(separator: " ") }
        throw Violation(
            .availability,
            "node \(requests.node.machine.id) answers client \(client.index) with \(reply), but the condition of "
                + "\(tolerance.name) has not held since \(seconds(requests.since)), when it began to send \(names)")
    }

    private typealias Cause = (tolerance: Tolerance, holds: Bool)

    /// Nil for an error that depends only on the request and the data.
    private func cause(of error: String, _ requests: OpenRequests, _ client: Client) -> Cause? {
        let (node, sentAt): (NodeConditions, Instant) = (requests.node, requests.sentAt)
        switch error.prefix(while: { $0 != " " }) {
        case "CLUSTERDOWN": return cause(ofOutage: error, requests, client)
        case "LOADING": return (.loading, node.held(.loading, since: sentAt))
        case "DISKFULL" where error.hasPrefix("DISKFULL this node"): return (.ownDiskFull, node.held(.lowDisk, since: sentAt))
        case "DISKFULL": return (.disksFull, isRecent(lowDiskAt, for: requests))
        // The other kill command would stop the script.
        case "BUSY" where error.hasSuffix(" KILL."): return nil
        case "BUSY":
            guard let shard = Self.number(after: "shard", in: error) else {
                if node.held(.busy, since: sentAt) { return (.busyScript, true) }
                // The node that serves a forwarded read doesn't name its shard.
                return (.busyShard, options.shards.contains { $0 != node.machine.shard && wasBusy($0.rawValue, requests) })
            }
            return (.busyShard, wasBusy(shard, requests))
        case "TRYAGAIN" where error.hasPrefix(World.justSharded): return (.justSharded, node.held(.unsharded, since: sentAt))
        case "OOM" where RollbackWorkload.isAskedFor(error, by: requests): return nil
        case "OOM" where options.enablesRareRefusals && RollbackWorkload.hasSent(requests): return (.rareRefusal, true)
        case "OOM" where error.hasPrefix("OOM command not allowed"): return (.maxmemory, isRecent(nearMaxmemoryAt, for: requests))
        case "OOM" where !error.contains("(cross-shard-max-bytes)"): return (.nodeMemory, hasMemoryLimit)
        case "OOM", "CROSSSLOT": return cause(ofLimit: error, requests)
        case "ERR": return cause(ofPlain: error, requests)
        default: return nil
        }
    }

    private func cause(ofOutage error: String, _ requests: OpenRequests, _ client: Client) -> Cause? {
        let (node, sentAt): (NodeConditions, Instant) = (requests.node, requests.sentAt)
        let shard: Int? = Self.number(after: "shard", in: error)
        let isDetached: Bool = shard.map { node.contacts.wasDetached(from: $0, since: sentAt) } ?? false
        // `Conversation` checks logins.
        if error.contains("the password does not match") { return nil }
        if error.contains("this node is stopping") { return (.stoppingNode, node.held(.stopping, since: sentAt)) }
        if error.contains("a large value expired") {
            let isForced: Bool = options.enables(rareBranch: "valuesInFragments")
            return (.valueExpiredInTransit, isRecent(smallValuesAt, for: requests) || hasMemoryLimit || isForced)
        }
        if error.contains("(cross-shard-timeout-ms)") {
            let named: Int? = Self.number(after: error.contains(" within ") ? "within" : "than", in: error)
            return (.lockTimeout, mayHaveTimedOut(requests, after: named ?? Self.number(after: "for", in: error)))
        }
        if error.contains("can't tell now whether") { return (.onceLookupFailed, requests.has("kv.once")) }
        if error.contains("cluster port") { return (.noClusterPort, client.listener == .cluster && isDetached) }
        if error.contains("are waiting for a leader") {
            let bytes: Int = Self.number(after: "CLUSTERDOWN", in: error) ?? 0
            return (.forwardingQueueFull, isDetached && bytes > options.limits.proposalBytesMax)
        }
        if error.contains("limit") { return (.shardQueueFull, hasMemoryLimit) }
        guard let shard else { return (.noLeader, node.wasWithoutLeader(since: sentAt)) }
        if error.contains("has a full disk") { return (.hostDiskFull, isRecent(lowDiskAt, for: requests)) }
        if error.contains("has lost its leadership") {
            let loading: Instant? = Self.number(after: "node", in: error).flatMap { loadingAt[$0] }
            return loading.map { $0 >= requests.since } == true
                ? (.resyncingHost, true) : (.deposedHost, hasGivenUpRead(shard, requests))
        }
        return (.shardWithoutLeader, node.contacts.wasOut(shard, since: sentAt))
    }

    /// As `NodeConditions.wasWithoutLeader`, for a node of another shard, whose clock may be faster.
    private func hasGivenUpRead(_ shard: Int, _ requests: OpenRequests) -> Bool {
        guard shard < leaderlessAt.count, let last = leaderlessAt[shard], last >= requests.since else { return false }
        if busyAt[shard].map({ $0 >= requests.since }) == true { return true }
        return (last - requests.since).rawValue + world.skippedTime.rawValue >= requests.node.grace.rawValue / 10 * 9
    }

    private func cause(ofLimit error: String, _ requests: OpenRequests) -> Cause? {
        if error.contains("(cross-shard-max-bytes)") {
            let isLowered: Bool = Self.number(after: "limit of", in: error).map { $0 < Self.defaults.bytesMax } ?? false
            return (.crossShardBytes, isLowered && error.contains("the scripts of"))
        }
        return error.contains("does not know one of the commands") ? cause(ofNewCommandIn: requests) : nil
    }

    private func cause(ofPlain error: String, _ requests: OpenRequests) -> Cause? {
        if error.hasPrefix("ERR the change is committed") { return (.unconfirmedChange, requests.age >= requests.node.grace) }
        let isNew: Bool =
            error.hasPrefix(World.upgradeError) || error.hasPrefix("ERR '") && error.contains("needs cluster version")
        return isNew ? cause(ofNewCommandIn: requests) : nil
    }

    private func cause(ofNewCommandIn requests: OpenRequests) -> Cause {
        if lacks(requests.neededVersion(isLocal: false), requests) { return (.earlierVersion, true) }
        let local: ClusterVersion = requests.neededVersion(isLocal: true)
        let isStarting: Bool = requests.node.contacts.hadOwnVersion(below: local, since: requests.sentAt)
        return (isStarting ? .earlierVersionAtStart : .earlierVersion, isStarting)
    }

    // MARK: closes

    /// Call when a node closes a connection because it doesn't know the outcome of a command.
    func checkUnknownOutcome(on link: Link) throws(Violation) {
        guard case .client(let index) = link.ends[0], clients[index].link === link, let requests = clients[index].openRequests
        else { return }
        let (node, sentAt): (NodeConditions, Instant) = (requests.node, requests.sentAt)
        let hasSmallFeeds: Bool = options.limits.feedBytesMax < NodeOptions.template.limits.feedBytesMax || hasMemoryLimit
        let isOut: Bool =
            node.wasWithoutLeader(since: sentAt) || node.held(.loading, since: sentAt) || node.held(.lowDisk, since: sentAt)
        let causes: [Cause] = [
            (.closeAfterStateFile, node.held(.replacedState, since: sentAt)), (.closeInOutage, isOut),
            (.closeOfRemovedShard, node.machine.node?.machine.shard?.record.status == .left),
            (.closeOfOverdueCommand, requests.age >= Self.waitMax),
            (.closeAfterFeedGap, node.contacts.wasDetached(since: sentAt)),
            (.closeOfOverdueCommand, options.isSharded && mayHaveTimedOut(requests, after: nil)),
            (.closeAfterFeedGap, options.isSharded && hasSmallFeeds), (.closeAfterRequeue, mayHaveLostElement(on: link)),
        ]
        if causes.contains(where: { world.tolerates($0.tolerance, if: $0.holds) }) { return }
        throw Violation(
            .droppedConnection,
            "node \(node.machine.id) closes connection \(link.number) for an unknown outcome, but nothing has happened since "
                + "\(seconds(requests.since)) that could lose a reply")
    }

    func noteAbsent(_ node: NodeID) { absentAt[Int(node.rawValue)] = time }

    /// Whether the node may close the connection because an element that it has popped was requeued.
    func mayHaveLostElement(on link: Link) -> Bool {
        guard case .client(let index) = link.ends[0], let requests = clients[index].openRequests else { return false }
        let pops: Bool = requests.commands.joined().contains {
            $0.count < 12 && String(decoding: $0, as: UTF8.self).lowercased().has("pop")
        }
        return pops && isRecent(absentAt[Int(requests.node.machine.id.rawValue)], for: requests)
    }

    /// Whether a write may have been refused for lack of memory or disk space.
    func mayLackSpace(for requests: OpenRequests) -> Bool { hasMemoryLimit || isRecent(lowDiskAt, for: requests) }

    /// Whether another node has been low on disk space so recently that this one may still refuse writes.
    var hasRecentFullDisk: Bool { lowDiskAt.map { time <= $0 + Self.reportLifetime } ?? false }

    // MARK: conditions

    private var hasMemoryLimit: Bool { !options.evictionPolicies.isEmpty || options.memoryLimit != nil }

    /// Whether the node may still have acted on something that held until `last`. A node that was paused has older reports.
    private func isRecent(_ last: Instant?, for requests: OpenRequests) -> Bool {
        guard let last else { return false }
        return requests.since <= max(last, requests.node.resumedAt) + Self.reportLifetime
    }

    private func wasBusy(_ shard: Int, _ requests: OpenRequests) -> Bool {
        shard < busyAt.count && isRecent(busyAt[shard], for: requests)
    }

    /// Whether some shard has lacked the version while the node ran, and the node could not know better.
    private func lacks(_ version: ClusterVersion, _ requests: OpenRequests) -> Bool {
        if newestVersion < version { return true }
        let (contacts, sentAt): (ContactRecord, Instant) = (requests.node.contacts, requests.sentAt)
        guard let last = ledAt.prefix(Int(version.rawValue)).compactMap({ $0 }).max(), last >= requests.node.startedAt else {
            return false
        }
        if contacts.hadOwnVersion(below: version, since: sentAt) { return true }
        return contacts.knewVersion(below: version, since: sentAt)
            && (isRecent(last, for: requests) || contacts.wasDetached(since: sentAt))
    }

    /// The shards measure with the log's time, which follows the wall clocks. Monotonic clocks drift by up to 5 %.
    private func mayHaveTimedOut(_ requests: OpenRequests, after named: Int?) -> Bool {
        let least: Int = timeouts.lazy.filter { $0.at >= requests.since }.map(\.milliseconds).min() ?? .max
        let skew: UInt64 = (options.wallOffsetMax + world.jumpedMicroseconds + 2_000) * 1000 + world.skippedTime.rawValue
        return Int((requests.age.rawValue / 9 * 10 + skew) / 1_000_000) >= min(least, named ?? .max)
    }

    /// The first number that directly follows these words.
    private static func number(after words: String, in text: String) -> Int? {
        text.ranges(of: words + " ").lazy.compactMap { Int(text[$0.upperBound...].prefix(while: \.isNumber)) }.first
    }
}
