import Base
import RESP

/// An internal command: a log item that a node proposes on its own, with no client waiting for it. Raw values are part of the log
/// format. The item's first argument is this byte; each case describes the other arguments.
package enum InternalCommand: UInt8, Sendable {
    /// A connection of the sender's current incarnation was closed or reset. Arguments: its id (UInt64) and, if it was closed,
    /// the sequence number up to which it has received all pub/sub messages.
    case clientDisconnected = 1
    /// Confirms pending deliveries whose replies were sent. Arguments: their ids (UInt64 each).
    case deliveriesConfirmed = 16
    /// Asks whether a pending delivery is still valid, when the sender can't be sure. Arguments: its id and the connection.
    case claimDelivery = 17
    /// A node is unreachable. Arguments: its id, its incarnation, its last applied item, and the last entry that it may have
    /// applied.
    case nodeAbsent = 18
    /// The sender is reachable again.
    case nodeReturned = 19
    /// The sender is shutting down, and all its connections are closed.
    case incarnationEnds = 20
    /// Stands between two pipelined blocking commands, and has the second bounced if the first has blocked. Argument: the
    /// connection's id (UInt64). Since version 7.
    case popFollows = 21
    /// A connection of the sender's current incarnation dropped its watches. Argument: its id (UInt64). In a shard, a second
    /// argument makes its next transaction abort instead.
    case unwatched = 32
    /// Lets its entry remove more expired keys. Argument: the number of steps (UInt64). Since version 7, like the next case.
    case expiryStep = 33
    /// The sender's reads use keys that are due, so the leader must not batch expiries for a while.
    case expiryObserved = 34
    /// Makes the watches that the sender has kept for a connection replicated (`WatchHandover`). Since version 7.
    case watchesHandedOver = 35
    /// Reads missed some keys (for `keymiss` events). Arguments: the database (one byte) and the keys.
    case keysMissed = 48
    /// Whether the sender has clients with client-side caching (1 or 0), and so must learn of every commit at once.
    case hasTrackingClients = 49
    /// Names a connection that is about to subscribe. Arguments: its id (UInt64) and the name.
    case subscriberNamed = 64
    /// The sender lost contact with a node. Arguments: the node's id, its incarnation, and the sequence number up to which its
    /// clients have received all pub/sub messages.
    case contactLost = 65
    /// The named clients of the sender's current incarnation have received all pub/sub messages up to this sequence number.
    case subscribersCaughtUp = 66
    /// Adds a script that the sender is about to run as a read to the script cache. Argument: its source. Since cluster version
    /// 3.
    case cacheScript = 79
    /// Extends a script's instruction quota (`ScriptQuota`). Arguments: its entry's index, its number within the entry, and the
    /// total number of quotas. Since cluster version 3, like the next case.
    case extendScriptQuota = 80
    /// Kills a script that has not written. Arguments: its entry's index and its number within the entry.
    case killScript = 81
    /// The sender is about to run a cached script as a read, which postpones its eviction. Argument: its hash in hexadecimal. Since
    /// cluster version 5.
    case scriptUsed = 82
    /// Seeds `math.random` for a connection's next script in this entry. Arguments: the connection's id and the seed (UInt64
    /// each). Since cluster version 8.
    case scriptSeed = 83
    /// Raises the cluster version, once all members support it. Since version 3, a second argument of 1 means that the cluster is
    /// new and starts in protected mode.
    case clusterVersion = 96
    /// A node was removed from the cluster long enough ago that its clients are certainly gone.
    case nodeRemoved = 97
    /// The users that the sender was started with (`Users.text`). Ignored if users were ever set. Since version 3, like the next
    /// case.
    case firstUsers = 112
    /// ACL LOAD: replaces all users. A client waits for its reply, as for `changeSetting`.
    case usersLoaded = 113
    /// The sender was started with `--reset-users`. Arguments: the voters' ids (UInt32 each) and its users. Without arguments, it
    /// was started without the option (`UserResetMark`). Since version 6. Since version 7, a third argument names the only user to
    /// reset (`--reset-user`).
    case resetUsers = 114
    /// A user has changed in the sender's ACL or password file. Arguments: a `UserChange`. Since version 9.
    case userChanged = 115
    /// CLIENT KILL, PAUSE or UNPAUSE for all nodes. Argument: a `ClientOrder`. A client may wait for its reply. Since version 9.
    case clientOrder = 117
    /// Sets the memory budget. Arguments: the leader's term, the `maxmemory` and policy that it saw, and a `MemoryBudget.grant`.
    /// Since version 4, like the next case.
    case memoryBudget = 128
    /// Evicts keys. Arguments: the leader's term (UInt64) and the keys (`EvictedKey` each).
    case evict = 129
    /// Limits the stored data that one entry may return to the sender's clients (`ReplyAllowances`). Argument: a number of bytes
    /// (UInt64), or 0 for no limit of its own. Since version 6.
    case replyAllowance = 150
    /// KV.SNAPSHOT REPORT or RETIRE (`BackupRecord.Report`). A client waits for its reply. Since version 6.
    case backupReport = 216
    /// Keeps TIME monotonic between reads and writes. Argument: a time (UInt64, microseconds) later than any that TIME has
    /// returned in the sender's reads. Since version 4.
    case readTime = 184
    /// Every replica computes the digest of its state after this entry. Arguments: the voters' ids. Since version 4, like the
    /// next case.
    case digestRequested = 168
    /// Reports the sender's digest. Arguments: the index of the entry that requested it, and the digest's high and low halves.
    case digestComputed = 169
    /// Makes a new cluster a shard, at cluster version 5. Arguments: the shard's number, the number of shards, its identity, and 1
    /// if it starts in protected mode. A candidate has 0 shards, and the hash seed in the last place. The following cases exist only in a shard.
    case shardCreated = 192
    /// Stores another shard's identity and members. Argument: its `ShardMembers`.
    case shardMembers = 193
    /// Another shard has applied this one's messages. Arguments: its number, and the number of the last message.
    case messagesAcknowledged = 194
    /// The sender is a guest, and has received its feed up to an entry. Argument: the entry's index.
    /// Since cluster version 7 it also confirms the `UnconfirmedReplies` of any node, unless it has a second argument.
    case feedReceived = 195
    /// Changes a setting of all shards. Arguments: those of the command, or of `firstUsers` or `usersLoaded`.
    case changeSetting = 196
    /// A message that was published in another shard. Arguments: 1 for a keyspace event (one byte), the channel and the message.
    case publishRelayed = 197
    /// Stores how many of the sender's clients subscribe to some channels and patterns. Arguments: a `SubscriberCount` each.
    /// Since cluster version 7, like the next case.
    case subscriberCounts = 224
    /// Asks shard 0 how many messages of a shard it has applied, and changes nothing. Argument: the shard's number.
    /// Without an argument, any shard takes it and doesn't answer.
    case relayQuery = 225
    /// Starts a client's command or transaction across shards (`TransactionRequest`).
    case transactionRequested = 198
    /// A step of such a transaction (`TransactionMessage`).
    case transactionMessage = 199
    /// The shard is low on disk space, and aborts the transactions that are sending it large values. Since cluster version 7.
    case transfersRefused = 240
    /// Whether the shard is low on disk space (1 or 0), and so refuses other shards' entries for change streams. Since cluster version 9.
    case diskLevel = 241
    /// Gives the shard a `HistoryID`, unless it has one. Arguments: the value and the parent. Since cluster version 9.
    case historyNamed = 242
    /// KV.SHARD (`ShardRequest`). A client waits for its reply.
    case shardRequest = 200
    /// A message about slots or shards (`ShardMessage`).
    case shardMessage = 201
    /// Continues a move. Arguments: its id, and the numbers of a `MoveBudget`. Its third exists since cluster version 6, and its
    /// fourth since version 7.
    case moveStep = 202
    /// The sender has all bounced commands of a connection back. Argument: its id.
    case clientResumed = 203
    /// Changes the subscriptions to shard channels of one of the sender's clients (`SubscriptionRequest`).
    case subscriptionRequest = 204
    /// Continues the check of a `RuleChange`. Arguments: its id, and the number of keys to look at. Since cluster version 6.
    case ruleStep = 205
    /// Another shard knows more of this one's past than the leader does. Arguments: a `ShardHistory`. Since cluster version 6.
    case historyReported = 210

    /// The name that operators see in a listing of the log. Scripts may match it, so it doesn't follow the case's name.
    var listedName: String {
        switch self {
        case .clientDisconnected: "clientGone"
        case .deliveriesConfirmed: "handedOver"
        case .claimDelivery: "claim"
        case .nodeReturned: "nodeBack"
        case .incarnationEnds: "runEnds"
        case .hasTrackingClients: "keepsCopies"
        case .subscriberNamed: "listenerNamed"
        case .contactLost: "nodeUnheard"
        case .subscribersCaughtUp: "listenersReached"
        case .cacheScript: "scriptOffered"
        case .extendScriptQuota: "scriptGoesOn"
        case .killScript: "scriptEnds"
        default: "\(self)"
        }
    }
}

extension StateMachine {
    /// Executes the internal command that `nextItem` found. Every node ignores one that is malformed or unknown to this release.
    func executeInternalCommand(_ reply: ReplyWriter) {
        if isResumed && answerWithoutExecuting(reply) { return }
        let item = execution.item
        guard arguments[0].count == 1, let internalCommand = InternalCommand(rawValue: arguments[0][0]) else { return }
        if internalCommand == .cacheScript { return applyCacheScript() }
        if internalCommand == .scriptUsed { return takeScriptUse() }
        if internalCommand == .evict { return applyEvictions() }
        if internalCommand == .keysMissed { return applyMissedKeys() }
        if internalCommand == .watchesHandedOver { return applyWatchHandover() }
        if internalCommand == .subscriberNamed { return applySubscriberName() }
        if internalCommand == .firstUsers || internalCommand == .usersLoaded {
            return applyUsers(arguments, areInitial: internalCommand == .firstUsers, reply)
        }
        if internalCommand == .resetUsers || internalCommand == .userChanged {
            return internalCommand == .resetUsers ? applyUserReset() : applyUserChange()
        }
        if internalCommand == .changeSetting { return changeSetting(reply) }
        if internalCommand == .clientOrder { return applyClientOrder(reply) }
        if internalCommand == .backupReport { return applyBackupReport(reply) }
        if internalCommand == .publishRelayed { return publishRelayed() }
        if internalCommand == .subscriberCounts { return execution.storeSubscriberCounts(arguments) }
        if internalCommand == .transactionRequested {
            return shard?.transactions.coordinator.begin(arguments, execution)?.write(to: reply) ?? ()
        }
        if internalCommand == .transactionMessage {
            return shard?.transactions.receive(arguments, from: item.owner, execution) ?? ()
        }
        if internalCommand == .shardRequest { return executeShardRequest(reply) }
        if internalCommand == .shardMessage { return receiveShardMessage() }
        if internalCommand == .subscriptionRequest {
            return ShardChannelHost(execution: execution).execute(arguments, users: users)
        }
        if internalCommand == .shardMembers && arguments.count == 2 { return execution.storeShardMembers(arguments[1]) }
        var numbers: [UInt64] = []
        for index in 1..<arguments.count {
            if arguments[index].count != 8 { return }
            numbers.append(arguments[index].integer(at: 0, as: UInt64.self))
        }
        let client: (UInt64) -> ClientReference = {
            ClientReference(owner: item.owner, incarnation: item.incarnation, connection: $0)
        }
        switch internalCommand {
        case .clientDisconnected where numbers.count == 1: clientDisconnected(client(numbers[0]), after: nil)
        case .clientDisconnected where numbers.count == 2:
            clientDisconnected(client(numbers[0]), after: min(numbers[1], execution.changes))
        case .contactLost where numbers.count == 3:
            contactLost(NodeID(UInt32(truncatingIfNeeded: numbers[0])), Incarnation(numbers[1]), after: numbers[2])
        case .subscribersCaughtUp where numbers.count == 1:
            execution.indexes.namedSubscribers.nodeDelivered(item.owner, item.incarnation, numbers[0], execution)
        case .deliveriesConfirmed: for number in numbers { execution.confirmDelivery(number, by: item.owner, item.incarnation) }
        // It has passed the connection's bounced commands, of which a transaction may rely on the watches.
        case .unwatched
        where !numbers.isEmpty && (shard != nil || clusterVersion >= .wholeReplies)
            && (numbers.count == 2 || isBounced(client(numbers[0]))):
            execution.breakWatch(of: client(numbers[0]))
        case .unwatched where numbers.count == 1: execution.stopWatching(client(numbers[0]))
        case .clientResumed where numbers.count == 1: execution.indexes.bounces.resume(client(numbers[0]), execution)
        case .moveStep
        where numbers.count == 3 || numbers.count == 4 && clusterVersion >= .largeKeyMoves
            || numbers.count == 5 && clusterVersion >= .verifiedLargeKeyMoves:
            var budget: MoveBudget = MoveBudget()
            (budget.visits, budget.bytes) = (Int(min(max(numbers[1], 1), 1 << 20)), Int(min(numbers[2], 16 << 20)))
            budget.wholeBytesMax = numbers.count >= 4 ? Int(min(numbers[3], 16 << 20)) : nil
            budget.checkBytes = numbers.count == 5 ? Int(min(numbers[4], 16 << 20)) : nil
            shard?.moves.step(of: numbers[0], budget, execution)
        case .popFollows:
            // In a shard, the first may be waiting for a lock, and block later.
            if numbers.count == 1 && clusterVersion >= .pipelinedPops && (shard != nil || isWaiting(client(numbers[0]))) {
                execution.indexes.bounces.add(client(numbers[0]), execution)
            }
        case .scriptSeed:
            if numbers.count == 2 && clusterVersion >= .scriptSeeds {
                execution.scripting.nextSeed = (execution.origin.entryIndex, client(numbers[0]), numbers[1])
            }
        case .relayQuery: answerRelayQuery(numbers)
        case .ruleStep where numbers.count == 2:
            RuleChanger(execution).step(of: numbers[0], visits: Int(min(numbers[1], 1 << 20)))
        case .claimDelivery where numbers.count == 2:
            execution.deliveries.claimed(by: client(numbers[1]), execution.isPendingDelivery(numbers[0], to: client(numbers[1])))
        case .nodeAbsent where numbers.count == 4:
            nodeAbsent(
                NodeID(UInt32(truncatingIfNeeded: numbers[0])), Incarnation(numbers[1]), lastItem: numbers[2],
                through: LogIndex(numbers[3]))
        case .hasTrackingClients where numbers.count == 1:
            execution.deliveries.note(item.owner, hasTrackingClients: numbers[0] != 0)
        case .nodeReturned:
            execution.setAbsent(item.owner, false)
            execution.indexes.namedSubscribers.nodeReachable(item.owner, execution)
        case .nodeRemoved where numbers.count == 1 && execution.clusterVersion >= .removedNodeCleanup:
            incarnationsEnded(of: NodeID(UInt32(truncatingIfNeeded: numbers[0])), before: Incarnation(.max))
            feeds?.remove(NodeID(UInt32(truncatingIfNeeded: numbers[0])))
            if clusterVersion >= .largeCommandLimits { fragments.drop(NodeID(UInt32(truncatingIfNeeded: numbers[0]))) }
        case .shardCreated: createShard(numbers)
        case .historyReported: checkHistory(numbers)
        case .historyNamed: nameHistory(numbers)
        case .transfersRefused: shard?.transactions.refuseTransfers(execution)
        case .diskLevel: if numbers.count == 1 { execution.setLowOnDisk(numbers[0] == 1) }
        // The identity keeps an acknowledgement of a replaced shard from removing the messages for its successor.
        case .messagesAcknowledged where numbers.count == 3 && clusterVersion >= .shardReplacement:
            let target: ShardID = ShardID(Int(clamping: numbers[0]))
            if shard?.members(of: target)?.identity == numbers[2] {
                execution.acknowledgeMessages(to: target, through: numbers[1])
            }
        case .messagesAcknowledged where numbers.count == 2:
            execution.acknowledgeMessages(to: ShardID(Int(clamping: numbers[0])), through: numbers[1])
        case .feedReceived where numbers.count == 1 || numbers.count == 2 && clusterVersion >= .wholeReplies:
            feeds?.trim(item.owner, through: LogIndex(numbers[0]))
            if numbers.count == 1 {
                execution.indexes.unconfirmedReplies.confirm(through: LogIndex(numbers[0]), by: item.owner, execution)
            }
        case .clusterVersion where numbers.count == 1: raiseVersion(to: numbers[0])
        case .clusterVersion where numbers.count == 2 && clusterVersion < .accessControl:
            raiseVersion(to: numbers[0])
            execution.access.parameters.isProtected = clusterVersion >= .accessControl && numbers[1] == 1
        case .expiryStep:
            guard numbers.count == 1 else { return }
            expiryQuota.requestedSteps = max(
                expiryQuota.requestedSteps, min(Int(clamping: numbers[0]), StateMachine.expiryStepsMax))
        case .expiryObserved: expiryObservedUntil.microseconds = time.microseconds &+ StateMachine.expiryObservedMicroseconds
        case .memoryBudget: applyMemoryBudget(numbers)
        case .replyAllowance: if numbers.count == 1 { execution.setReplyAllowance(numbers[0]) }
        case .incarnationEnds: clientsClosing(of: item.owner, before: Incarnation(item.incarnation.rawValue + 1))
        case .readTime:
            if numbers.count == 1 && clusterVersion >= .distinctCommandTimes { execution.origin.clock.raise(to: numbers[0]) }
        // These were already handled by looking ahead in the log (`scanForScriptDecisions`).
        case .extendScriptQuota, .killScript: return
        case .userChanged, .clientOrder, .resetUsers, .subscriberCounts, .watchesHandedOver: return
        // The node handles these itself: digests are not part of the replicated state.
        case .digestRequested, .digestComputed: return
        case .clientDisconnected, .unwatched, .claimDelivery, .nodeAbsent, .keysMissed, .hasTrackingClients, .subscriberNamed,
            .contactLost,
            .backupReport,
            .subscribersCaughtUp, .nodeRemoved, .clusterVersion, .firstUsers, .usersLoaded, .cacheScript, .scriptUsed, .evict,
            .shardMembers, .messagesAcknowledged, .feedReceived, .changeSetting, .publishRelayed, .transactionRequested,
            .transactionMessage, .shardRequest, .shardMessage, .moveStep, .clientResumed, .subscriptionRequest, .ruleStep:
            return
        }
    }

    private func applyMissedKeys() {
        guard arguments.count > 2, arguments[1].count == 1, arguments[1][0] < UInt8(Execution.databases) else { return }
        execution.select(Int(arguments[1][0]))
        for index in 2..<arguments.count { execution.notify(.missed, "keymiss", arguments[index]) }
        execution.endCommand()
    }

    private func applySubscriberName() {
        guard arguments.count == 3, arguments[1].count == 8 else { return }
        let connection = arguments[1].integer(at: 0, as: UInt64.self)
        let (owner, incarnation) = (execution.item.owner, execution.item.incarnation)
        execution.indexes.namedSubscribers.setName(
            arguments[2], of: ClientReference(owner: owner, incarnation: incarnation, connection: connection), execution)
    }

    private func contactLost(_ node: NodeID, _ incarnation: Incarnation, after sequence: UInt64) {
        if sessions[node]?.incarnation == incarnation {
            execution.indexes.namedSubscribers.nodeUnreachable(node, incarnation, after: sequence, execution)
        }
    }
}
