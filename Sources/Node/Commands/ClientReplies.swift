import Base
import Database
import RESP

/// The replica's `ReplySink`: executes the commands of this node's clients with their connection's output as the reply buffer.
final class ClientReplies: ReplySink {
    /// A command whose script continues in a later turn. Until then, other output may be written to the connection.
    private struct SuspendedCommand {
        let connection: ClientConnection
        /// Its partial reply (the first replies of a transaction), and the output offset at which that reply began.
        let reply: [UInt8]
        let start: Int
        /// It has waited for a lock, and so is no longer in the proposal queue.
        let wasParked: Bool
    }

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let profiler: Profiler
    private let subscribers: Subscribers
    private let blocked: BlockedClients
    private let tracker: KeyTracker
    private let authenticator: Authenticator
    private let deliveries: DeliveryRouter
    private let reads: ReadServer
    private let transaction: RunningTransaction
    private let responder: Responder
    private let callbacks: CallbackWrites
    private let orders: ClientOrders
    private var suspended: SuspendedCommand?
    private let discardingWriter: ReplyWriter = ReplyWriter(ByteBuffer(capacity: 64), version: .two, discards: true)

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ reads: ReadServer,
        _ transaction: RunningTransaction
    ) {
        self.context = context
        replica = replication.replica
        proposer = replication.proposer
        self.clients = clients.table
        recorder = clients.recorder
        profiler = clients.profiler
        subscribers = clients.subscribers
        blocked = clients.blocked
        tracker = clients.tracker
        authenticator = clients.authenticator
        deliveries = clients.deliveries
        self.reads = reads
        self.transaction = transaction
        responder = clients.responder
        callbacks = clients.callbacks
        orders = clients.orders
    }

    // MARK: writes

    func executeOwn(_ item: StateMachine.Item, on machine: StateMachine) -> Bool {
        guard let connection = clients.unretained(item.connection) else {
            if item.kind == .internalCommand, !machine.isResumed, let taken = proposer.takenAt(item.number) {
                proposer.noteContact(taken)
            }
            // This is an internal command, a part of a command for several shards, or the client has disconnected. Execute it anyway.
            machine.execute(reply: callbacks.writer(for: item, on: machine) ?? discardingWriter)
            return false
        }
        connection._withUnsafeGuaranteedRef { execute(item, for: $0, machine) }
        return tracker.hasPendingReads
    }

    @inline(__always)
    private func execute(_ item: StateMachine.Item, for connection: ClientConnection, _ machine: StateMachine) {
        var writer: ReplyWriter = connection.writer
        if writer.discards, case .command(let command) = machine.resolution, connection.getsReply(to: command) {
            writer = ReplyWriter(connection.output, version: connection.version)
        }
        let start: Int = connection.output.count
        if connection.tracking != nil, case .command(let command) = machine.resolution {
            tracker.noteRead(command, machine.arguments, by: connection)
        }
        clients.limitReply(connection, wasExecuted: true)
        if case .transaction = item.kind {
            transaction.begin(connection, database: item.database, taken: takenAt(item, connection, machine))
            machine.execute(reply: writer, host: transaction)
        } else {
            machine.execute(reply: writer)
        }
        if machine.isSuspended {
            suspend(connection, from: start)
        } else {
            finish(item, connection, from: start, machine)
        }
    }

    /// Completes an executed item, whose reply begins at `start` in the output.
    @inline(__always)
    private func finish(
        _ item: StateMachine.Item, _ connection: ClientConnection, from start: Int, _ machine: StateMachine
    ) {
        clients.endReplyLimit(connection, from: start, wasExecuted: true)
        if case .transaction = item.kind {
            if machine.hasBouncedItem { transaction.abandon() } else { transaction.end() }
        } else if connection.tracking != nil, case .command(let command) = machine.resolution {
            tracker.noteFinished(command, by: connection)
        }
        let index: Int? = machine.commandIndex
        let taken: Instant? = index == nil ? nil : takenAt(item, connection, machine)
        if machine.hasBouncedItem { return }
        if machine.isWaiting { return blocked.block(connection, index, machine.arguments) }
        if let index, let taken {
            recorder.noteAnswered(
                index, machine.arguments, connection, taken: taken, replyBytes: connection.output.count &- start)
        }
        if machine.pendingDelivery != 0 || connection.requests.wait != nil,
            !blocked.mayDeliver(machine.pendingDelivery, connection, from: start, commandIndex: index)
        {
            return
        }
        responder.complete(.logged, of: connection, from: start, commandIndex: index)
    }

    /// When an item was dispatched, which also renews the delivery lease. The proposal queue has forgotten a parked item.
    @inline(__always)
    private func takenAt(_ item: StateMachine.Item, _ connection: ClientConnection, _ machine: StateMachine) -> Instant? {
        if machine.isSharded && machine.isResumed { return connection.activity.lastCommandAt }
        let taken: Instant? = proposer.takenAt(item.number)
        if let taken, case .command = item.kind { proposer.noteContact(taken) }
        return taken
    }

    func deliver(after item: StateMachine.Item?) { deliveries.deliver(after: item) }

    func willApplyEntries() {
        subscribers.willApplyEntries()
        profiler.willApplyEntries()
    }

    func didApplyEntries() {
        subscribers.didApplyEntries()
        tracker.broadcastChanges()
    }

    func proposalQueueShrank() {
        if proposer.hasRoomForWaitingClients { clients.capacityIsFree(isScarce: proposer.isQueueLimited) }
    }

    // MARK: suspended scripts

    var hasSuspendedItem: Bool { suspended != nil }

    private func suspend(_ connection: ClientConnection, from start: Int) {
        connection.output.suspendLimit()
        let reply: [UInt8] = connection.output.view.dropFirst(start).array
        connection.output.truncate(to: start)
        suspended = SuspendedCommand(
            connection: connection, reply: reply, start: start, wasParked: replica.machine.isResumed)
    }

    func resumeItem(payload: ByteView) {
        let machine: StateMachine = replica.machine
        let item: StateMachine.Item = machine.current
        if let own = suspended { resume(own, item, payload: payload, machine) } else { machine.resumeScript(payload: payload) }
        if !machine.deliveries.isEmpty || tracker.hasPendingReads { deliveries.deliver(after: item) }
    }

    private func resume(_ own: SuspendedCommand, _ item: StateMachine.Item, payload: ByteView, _ machine: StateMachine) {
        let isConnected: Bool = clients[own.connection.id] === own.connection
        if !isConnected && transaction.abandon() { machine.detachHost() }
        var start: Int?
        machine.resumeScript(payload: payload) {
            let place: Int = own.connection.output.count
            own.connection.output.append(own.reply)
            clients.limitReply(own.connection, wasExecuted: true)
            transaction.moveReply(by: place - own.start)
            start = place
        }
        // Nil while the script is still running.
        guard let start else { return }
        // Another script of the same transaction may be suspended now.
        if machine.isSuspended { return suspend(own.connection, from: start) }
        suspended = nil
        if isConnected { finish(item, own.connection, from: start, machine) }
        clients.dropReplyAfterGap(own.connection, from: start)
    }

    func resumeRead() -> Bool {
        reads.resumeScript()
        return reads.suspended != nil
    }

    func killRead() { reads.killScript() }

    func scriptWasDropped() {
        // Nothing else remembers that this client waits for a reply.
        if let own = suspended, own.wasParked, let connection = clients[own.connection.id] {
            clients.closeForUnknownOutcome(connection)
        }
        suspended = nil
        transaction.abandon()
        reads.restartScript()
    }

    // MARK: reads and local commands

    func serve(_ batch: ReadQueue.Batch) -> Bool {
        profiler.willServe(batch)
        reads.serve(batch)
        if batch.served < batch.reads.count { return false }
        if !batch.logins.isEmpty { authenticator.readIndexResolved(for: batch.logins, isConfirmed: true, by: batch.confirmation) }
        return true
    }

    func refuse(_ batch: ReadQueue.Batch, _ error: String) {
        authenticator.readIndexResolved(for: batch.logins, isConfirmed: false)
        reads.refuse(batch, error)
    }

    func endWait(of client: ConnectionID, error: String?) {
        responder.endWait(of: client) { if let error { clients.replyError($0, error) } else { $0.writer.ok() } }
    }

    func isConnected(_ client: ConnectionID) -> Bool { clients[client] != nil }
    var hasBlockedClients: Bool { clients.all.contains(where: \.isBlocked) }

    // MARK: a new state machine

    func stateMachineReplaced(_ old: StateMachine) {
        let machine: StateMachine = replica.machine
        // This comes first, because a RESP2 client would take an invalidation for a missing reply.
        closeClientsWithUnknownReplies(machine, parked: old.shard?.transactions.parkedClients ?? [])
        if machine.shard != nil { closeSubscribersOfMovedChannels(old, machine) }
        // This node does not know which keys differ between the old state and the new one.
        tracker.invalidateAll()
        authenticator.applyUserChanges()
        deliveries.sendMissedMessages(after: old.drainedSequence)
        orders.followState()
        // These don't get the skipped messages (`ClientTable.recipient`).
        for connection in clients.all where connection.isClosing && connection.maySubscribe {
            clients.closeForUnknownOutcome(connection)
        }
    }

    /// The state file has skipped the entry that would have told them.
    private func closeSubscribersOfMovedChannels(_ old: StateMachine, _ machine: StateMachine) {
        for connection in clients.ordered where connection.maySubscribe && !connection.isClosing {
            let client: ClientReference = context.reference(to: connection)
            if machine.shardChannels(of: client) != old.shardChannels(of: client) {
                context.log(
                    .warning, "closed subscriber \(connection.address): its shard channels changed while this node was lagging",
                    as: .laggingSubscriberClosed(address: connection.address))
                clients.close(connection, .afterOutput)
            }
        }
    }

    /// Closes the connections whose commands were executed before the installed state file was taken. The file does not contain
    /// their replies, so the outcome stays unknown to the client (docs/design.md, 4.5). Connections with only later commands are
    /// unaffected.
    private func closeClientsWithUnknownReplies(_ machine: StateMachine, parked: [ClientReference]) {
        guard let last = machine.lastApplied(of: context.id), last.incarnation == context.incarnation else { return }
        let served: [UInt64] = clients.all.filter { $0.waits(in: context.id.shard) && !blocked.isBlockedInState($0) }.map(
            \.id.rawValue)
        let waited: [UInt64] = parked.filter { $0.owner == context.id && $0.incarnation == context.incarnation }.map(\.connection)
        var closed: Int = 0
        for number in Set(proposer.queue.connections(through: last.number) + served + waited).ordered() {
            // A bounce may be among the replies.
            let client: ClientReference = ClientReference(owner: context.id, incarnation: context.incarnation, connection: number)
            if machine.shard != nil && number != 0 || machine.isBounced(client) { proposer.propose(.clientResumed, number) }
            guard let connection = clients[number] else { continue }
            if !connection.isClosing && blocked.isBlockedInState(connection) {
                if !connection.isBlocked { blocked.block(connection, nil, machine.arguments) }
                continue
            }
            if !connection.isClosing { closed += 1 }
            clients.closeForUnknownOutcome(connection)
            markCoverage("repliesUnknown")
        }
        if closed == 0 { return }
        context.log(
            .warning,
            "closed \(closed) clients: their commands were executed while this node was lagging, so it has no replies")
    }
}
