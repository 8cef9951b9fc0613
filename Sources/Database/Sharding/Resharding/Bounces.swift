import Base
import RESP

/// Sends commands back to their node if their slots have moved or are frozen, or if their replies must wait for memory. It also
/// returns those that follow a blocked command or an undecided `WatchHandover`.
///
/// The connection's later commands must not pass them, so they are bounced too, until the node proposes
/// `InternalCommand.clientResumed`. Meanwhile the connection has a system key of kind `bouncedClient`.
final class Bounces {
    private(set) var clients: Set<ClientReference> = []

    /// Bounces the item if it must not be executed here.
    ///
    /// - Parameters:
    ///   - command: nil unless the item is a known command.
    ///   - error: set if the item has been refused already, and only its place among the replies matters.
    func bounce(_ item: StateMachine.Item, _ command: Command?, _ arguments: Arguments, error: String?, _ execution: Execution)
        -> Bool
    {
        if item.connection == 0 { return false }
        if clients.isEmpty || !clients.contains(item.client) {
            if error != nil || !isMisrouted(item.kind, command, arguments, execution) { return false }
            add(item.client, execution)
        }
        send(item, arguments, reason: .misrouted, error: error ?? "", execution)
        return true
    }

    /// Bounces an item that has turned out to need another shard, or a key or memory that it must wait for.
    func bounceExecuting(_ item: StateMachine.Item, _ arguments: Arguments, reason: Bounce.Reason, _ execution: Execution) {
        execution.blocking.isBounced = true
        add(item.client, execution)
        send(item, arguments, reason: reason, error: "", execution)
    }

    /// Bounces the client's next commands.
    func add(_ client: ClientReference, _ execution: Execution) {
        clients.insert(client)
        execution.hasBouncedClients = true
        execution.setSystemKey(.bouncedClient, execution.systemKeys.client(client), .empty)
    }

    private func isMisrouted(_ kind: CommandBatch.ItemKind, _ command: Command?, _ arguments: Arguments, _ execution: Execution)
        -> Bool
    {
        guard let shard = execution.shard else { return false }
        if let command, command.placement == .firstKey { return !execution.serves(arguments[1]) }
        // A node that doesn't know yet that the cluster is sharded would change a setting in this shard alone.
        let hasOthers: Bool = shard.record.slots.shardCount > 1
        if kind == .internalCommand { return hasOthers && arguments[0].array == [InternalCommand.usersLoaded.rawValue] }
        let needs: ItemSlots = ItemSlots(arguments, isMulti: kind == .transaction, execution)
        let isRelayed: Bool = kind == .transaction && execution.relaysSettingsOfTransactions && !needs.wrapsSetting
        return !needs.slots.allSatisfy(shard.serves) || needs.isHeld(in: shard) || needs.changesSetting && hasOthers && !isRelayed
            || needs.changesAllKeys && shard.moves.transfer.isPromised
    }

    private func send(
        _ item: StateMachine.Item, _ arguments: Arguments, reason: Bounce.Reason, error: String,
        _ execution: Execution
    ) {
        execution.local.statistics.commandsBounced += 1
        execution.deliveries.bounce(item) {
            Bounce.append(item, arguments, reason: reason, error: error, to: $0)
        }
    }

    func resume(_ client: ClientReference, _ execution: Execution) {
        if clients.remove(client) != nil { execution.removeSystemKey(.bouncedClient, execution.systemKeys.client(client)) }
        execution.hasBouncedClients = !clients.isEmpty
    }

    // MARK: clients that wait

    /// Bounces the blocked commands whose keys are about to leave.
    func bounceWaiters(_ execution: Execution, where isLeaving: (ItemSlots) -> Bool) {
        for waiter in execution.waiters.inOrder {
            bounce(waiter, execution) { isLeaving(ItemSlots($0, isMulti: false, execution)) }
        }
        execution.observersChanged()
    }

    /// Bounces a blocked command, with the rest of its timeout.
    func bounce(_ waiter: Waiter, _ execution: Execution, if isAffected: (Arguments) -> Bool) {
        let arguments: Arguments = Arguments()
        var reader: ByteReader = ByteReader(execution.systemValue(.waiter, execution.sequenceKey(waiter.sequence)) ?? .empty)
        guard let head = WaiterHeader(&reader), StoredArguments.read(&reader, into: arguments) else {
            unreachable("a blocked command's system key can be decoded")
        }
        if !isAffected(arguments) { return }
        var words: [[UInt8]] = (0..<arguments.count).map { arguments[$0].array }
        if let once = waiter.once {
            // Other arguments would make it another command.
            words = [Array("kv.once".utf8), once.id] + words
        } else if let expiryTime = waiter.expiryTime, let form = execution.table.find(arguments[0])?.definition.blocking {
            form.setTimeout(in: &words, milliseconds: max(1, expiryTime - execution.nowMilliseconds))
        }
        arguments.replace(with: words)
        execution.removeWaiter(waiter)
        let item: StateMachine.Item = StateMachine.Item(
            owner: head.client.owner, incarnation: head.client.incarnation, number: head.item,
            connection: head.client.connection, database: head.database, version: head.version, user: head.user)
        send(item, arguments, reason: .wasBlocked, error: "", execution)
    }

    func load(_ execution: Execution) {
        execution.forEachSystemKey(.bouncedClient) { key, _, _ in
            var reader: ByteReader = ByteReader(key)
            if let client = ClientReference(&reader) { clients.insert(client) }
        }
        execution.hasBouncedClients = !clients.isEmpty
    }

    func checkInvariants(_ execution: Execution) {
        check(execution.hasBouncedClients == !clients.isEmpty, "items are looked at while a client is bounced")
        var stored: Int = 0
        execution.forEachSystemKey(.bouncedClient) { key, _, _ in
            var reader: ByteReader = ByteReader(key)
            check(ClientReference(&reader).map(clients.contains) == true, "a stored bounced client is indexed")
            stored += 1
        }
        check(stored == clients.count, "a bounced client is stored")
    }
}

struct BouncedClientSystemTable: SystemTable {
    static let kind: SystemKeyKind = .bouncedClient

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.count == ClientReference.byteCount && value.isEmpty
    }

    static func index(_ execution: Execution) { execution.indexes.bounces.load(execution) }

    static func clientDisconnected(_ client: ClientReference, after sequence: UInt64?, _ execution: Execution) {
        execution.indexes.bounces.resume(client, execution)
    }

    static func hasClients(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) -> Bool {
        !clients(of: owner, before: incarnation, execution).isEmpty
    }

    static func clients(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) -> [ClientReference] {
        execution.indexes.bounces.clients.filter { $0.owner == owner && $0.incarnation < incarnation }.ordered()
    }
}
