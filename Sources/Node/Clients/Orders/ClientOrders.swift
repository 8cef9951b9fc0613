import Base
import Database
import RESP

/// Makes CLIENT KILL, PAUSE and UNPAUSE apply to all nodes (docs/internals/write-path.md#client-pause-and-client-kill).
///
/// The *origin* proposes a `ClientOrder` to shard 0, which passes it on. Each node executes it when its shard applies it, and sends
/// the origin an `OrderConfirmation`. The client's reply waits for those.
final class ClientOrders: NodeComponent {
    /// An order whose client waits for the reply.
    private final class Call {
        let order: ClientOrder
        let client: ConnectionID
        let startedAt: Instant
        /// False for a pause of this node alone.
        let isReplicated: Bool
        /// When this node learned that shard 0 has the order. The wait for confirmations begins then.
        var committedAt: Instant?
        var confirmed: Set<NodeID> = []
        var closedCount: Int = 0
        /// CLIENT KILL has selected the client itself.
        var closesClient: Bool = false

        init(_ order: ClientOrder, of client: ConnectionID, at now: Instant, isReplicated: Bool) {
            self.order = order
            self.client = client
            startedAt = now
            self.isReplicated = isReplicated
        }
    }

    /// A confirmation that waits for the `PauseBarrier`, or for a link to the origin.
    private struct Unsent {
        let origin: NodeID
        let confirmation: OrderConfirmation
        let awaitsBarrier: Bool
        let deadline: Instant
    }

    private static let unsentMax: Int = 1024
    /// How long CLIENT PAUSE waits for a node that has no link. It may be restarting.
    private static let unlinkedWait: Nanoseconds = .milliseconds(1_000)

    private let context: NodeContext
    private let replica: Replica
    private let transport: PeerTransport
    private let links: ShardLinks
    private let clients: ClientTable
    private let responder: Responder
    private let pause: ClientPause
    private let shards: ShardEndpoints
    private let follower: OrderFollower
    /// At most one for each connection.
    private var calls: [Call] = []
    private var unsent: [Unsent] = []
    /// For the latest pause, until it is passed.
    private var barrier: PauseBarrier?
    private var hasWork: Bool = false
    private(set) var activeDeadline: Instant = .never

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, clients: ClientTable, responder: Responder, pause: ClientPause,
        shards: ShardEndpoints, follower: OrderFollower
    ) {
        self.context = context
        replica = replication.replica
        transport = replication.transport
        links = replication.shardLinks
        self.clients = clients
        self.responder = responder
        self.pause = pause
        self.shards = shards
        self.follower = follower
    }

    // MARK: the origin

    /// Whether all shards take orders. One whose version is unknown counts as if it did, so that `refusal` names it.
    var isAvailable: Bool {
        replica.clusterVersion >= .clientOrders
            && shards.sessions.allSatisfy { $0.clusterVersion >= .clientOrders || $0.unknownVersionError != nil }
    }

    /// The error if the action can't be ordered now; otherwise nil.
    func refusal(of action: ClientOrder.Action) -> String? {
        if ClientOrder(id: 0, origin: context.id, action).encoded.count > ClientOrder.bytesMax {
            return "ERR the filters of CLIENT KILL have at most about \(ClientOrder.bytesMax) bytes; it was not executed"
        }
        // A shard that is down must not keep the others paused.
        if action != .unpause, let error = shards.sessions.lazy.compactMap(\.unknownVersionError).first { return error }
        return shards.refusal(by: [.first], isWrite: true)
    }

    /// Orders the action, and replies when the nodes have confirmed it.
    func submit(_ action: ClientOrder.Action, for connection: ClientConnection) {
        guard let command = replica.table.find(ByteView("kv.set-parameter")) else { unreachable("every version has parameters") }
        let call: Call = begin(action, for: connection, isReplicated: true)
        let arguments: Arguments = Arguments()
        arguments.replace(with: call.order.words)
        var item: CommandBatch.Item = connection.item(.internalCommand)
        // An order touches no key.
        item.tracksAccess = true
        shards[.first].write(Request(command: command, arguments: arguments, item: item), of: connection) {
            [unowned self] in take($0, of: call)
        }
    }

    /// Orders the action for a transaction, which has executed it on this node.
    func submitWithoutWaiting(_ action: ClientOrder.Action) {
        shards[.first].propose(words: ClientOrder(id: 0, origin: context.id, action).words)
        context.isTurnWanted = true
    }

    /// Replies to a pause of this node alone, once its commands in flight have executed. Call it after the pause has begun.
    func awaitCommandsInFlight(of action: ClientOrder.Action, for connection: ClientConnection) {
        barrier = PauseBarrier(clients, shards)
        if isOwnPauseSettled { return connection.writer.ok() }
        _ = begin(action, for: connection, isReplicated: false)
    }

    private func begin(_ action: ClientOrder.Action, for connection: ClientConnection, isReplicated: Bool) -> Call {
        let order: ClientOrder = ClientOrder(id: context.random.next() | 1, origin: context.id, action)
        let call: Call = Call(order, of: connection.id, at: context.now.instant, isReplicated: isReplicated)
        connection.requests.beginWait(for: .node)
        calls.append(call)
        noteWork()
        return call
    }

    /// Takes the reply of shard 0.
    private func take(_ outcome: ShardReply, of call: Call) {
        if call.committedAt != nil || !calls.contains(where: { $0 === call }) { return }
        noteWork()
        if case .reply(let reply) = outcome, reply[0] != UInt8(ascii: "-") {
            call.committedAt = context.now.instant
            return
        }
        calls.removeAll { $0 === call }
        guard case .reply(let error) = outcome else { return responder.giveUp(on: call.client) }
        responder.endShardWait(of: call.client) { $0.preformatted(error) }
    }

    /// Returns false if the frame is malformed.
    func receiveConfirmation(_ payload: ByteView, from node: NodeID) -> Bool {
        guard let confirmation = OrderConfirmation(payload) else { return false }
        take(confirmation, from: node)
        return true
    }

    private func take(_ confirmation: OrderConfirmation, from node: NodeID) {
        guard let call = call(withID: confirmation.id), call.confirmed.insert(node).inserted else { return }
        call.committedAt = call.committedAt ?? context.now.instant
        call.closedCount += Int(confirmation.closedCount)
    }

    private func call(withID id: UInt64) -> Call? { calls.first { $0.order.id == id } }

    // MARK: every node

    /// Call as soon as the state has new orders or another pause, before any login is confirmed by it.
    func followState() {
        for order in follower.takeNewOrders() {
            let closedCount: Int = execute(order, for: order.origin == context.id ? call(withID: order.id) : nil)
            if order.id == 0 { continue }
            if unsent.count == ClientOrders.unsentMax { unsent.removeFirst() }
            unsent.append(
                Unsent(
                    origin: order.origin,
                    confirmation: OrderConfirmation(id: order.id, closedCount: UInt32(clamping: closedCount)),
                    awaitsBarrier: order.action.isPause, deadline: context.now.instant + context.options.noLeaderGrace))
            noteWork()
        }
        follower.followPause()
    }

    /// Returns the number of connections that it closes.
    private func execute(_ order: ClientOrder, for call: Call?) -> Int {
        switch order.action {
        case .kill(let filter):
            if order.origin == context.id && order.id == 0 { return 0 }
            let caller: ClientConnection? = call.flatMap { clients[$0.client] }
            let victims: [ClientConnection] = follower.victims(of: filter, orderedAt: order.time, by: caller)
            for victim in victims {
                if victim === caller { call?.closesClient = true } else { clients.close(victim, .atOnce) }
            }
            return victims.count
        case .pause(let milliseconds, let holdsReads):
            // The client's own node keeps the time even if the cluster's clock jumps.
            if let call { pause.begin(until: call.startedAt + .milliseconds(UInt64(milliseconds)), holdsReads: holdsReads) }
            barrier = order.id == 0 ? barrier : PauseBarrier(clients, shards)
        case .unpause: pause.end()
        }
        return 0
    }

    // MARK: the end of a turn

    private func noteWork() {
        hasWork = true
        activeDeadline = context.now.instant
    }

    @inline(__always)
    func beforeProposing() {
        if hasWork { advance() }
    }

    @inline(never)
    private func advance() {
        activeDeadline = .never
        let isSettled: Bool = isBarrierPassed
        unsent = unsent.filter { !send($0, isSettled: isSettled) }
        for call in exchange(&calls, with: []) where clients[call.client] != nil && !answerIfDone(call) { calls.append(call) }
        hasWork = !calls.isEmpty || !unsent.isEmpty
        if !hasWork { barrier = nil }
        if hasWork && pause.isActive, let end = pause.endsAt { activeDeadline = min(activeDeadline, end) }
    }

    private var isBarrierPassed: Bool {
        if barrier?.isPassed(clients, shards) == true || !pause.isActive { barrier = nil }
        return barrier == nil
    }

    /// A node that refuses commands can't expect those in flight to finish.
    private var isOwnPauseSettled: Bool { isBarrierPassed || replica.isRefusingCommands }

    /// Whether the instant is still to come. The node then wakes up for it.
    private func waits(until instant: Instant) -> Bool {
        if instant <= context.now.instant { return false }
        activeDeadline = min(activeDeadline, instant)
        return true
    }

    /// Returns false while it must wait.
    private func send(_ one: Unsent, isSettled: Bool) -> Bool {
        if one.awaitsBarrier && !isSettled { return !waits(until: one.deadline) }
        if one.origin == context.id {
            take(one.confirmation, from: context.id)
        } else if let link = link(to: one.origin) {
            let carrier: PeerTransport = one.origin.shard == context.id.shard ? transport : links.transport
            carrier.send(.orderConfirmation, on: link) { one.confirmation.encode(into: $0) }
        } else {
            return !waits(until: one.deadline)
        }
        return true
    }

    private func link(to node: NodeID) -> PeerLink? { transport.openLink(to: node) ?? links[node]?.link }

    /// Returns false while the call must wait.
    private func answerIfDone(_ call: Call) -> Bool {
        if !call.isReplicated { return isOwnPauseSettled && answer(call) { $0.ok() } }
        guard let since = call.committedAt else { return false }
        let missing: [NodeID] = members.filter { !call.confirmed.contains($0) }
        let isOver: Bool = call.order.action.isPause && call.confirmed.contains(context.id) && !pause.isActive
        if missing.isEmpty || isOver { return answer(call, with: success(of: call)) }
        let others: [ShardID] = context.topology.isSharded ? links.slots.shards.filter { $0 != .first } : []
        let lacking: [ShardID] = others.filter { shard in !call.confirmed.contains { $0.shard == shard } }
        let reachable: [NodeID] = missing.filter { $0 == context.id || link(to: $0) != nil }
        // A node that refuses commands has waited long enough.
        let grace: Nanoseconds = replica.isRefusingCommands ? Nanoseconds(0) : context.options.noLeaderGrace
        if (!lacking.isEmpty || !reachable.isEmpty) && waits(until: since + grace) { return false }
        if call.order.action.isPause {
            // Such a node may still run, and its writes may still reach a log.
            if waits(until: since + min(grace, ClientOrders.unlinkedWait)) { return false }
            return answer(call) { $0.error(text: ErrorText.unconfirmedPause(by: missing)) }
        }
        // A node applies the order before it serves a later read of its own shard, but it can still forward one to another.
        let forwarding: [ShardID] = call.order.isKill && !others.isEmpty ? reachable.map(\.shard) : []
        let unconfirmed: [ShardID] = Set(lacking + forwarding).ordered()
        if unconfirmed.isEmpty { return answer(call, with: success(of: call)) }
        return answer(call) { $0.error(text: ErrorText.unconfirmedChange(by: unconfirmed)) }
    }

    /// The nodes of all shards.
    private var members: [NodeID] {
        let others: [NodeID] = context.topology.isSharded ? links.all.filter(links.isInCluster).map(\.id) : []
        return (Set(replica.raft.configuration.members).union([context.id]) + others).ordered()
    }

    private func success(of call: Call) -> (ReplyWriter) -> Void {
        { if call.order.isKill { $0.integer(call.closedCount) } else { $0.ok() } }
    }

    private func answer(_ call: Call, with reply: (ReplyWriter) -> Void) -> Bool {
        responder.endWait(of: call.client) { connection in
            reply(connection.writer)
            if call.closesClient { clients.close(connection, .afterOutput) }
        }
        return true
    }

    var leak: String? { calls.isEmpty ? nil : "replies to CLIENT PAUSE or CLIENT KILL" }
}

extension ClientOrder.Action {
    fileprivate var isPause: Bool { if case .pause = self { true } else { false } }
}
