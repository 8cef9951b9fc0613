import Base
import RESP

/// What a node tells the state machine by itself, as an item of the log that no client waits for. Raw values are part of the format of log
/// entries; the item's first argument is this byte, the others depend on it.
package enum Notice: UInt8, Sendable {
    /// A connection of the sender's present run is closed, or wants to be forgotten: its number (UInt64). Of one that is closed also the number of
    /// `changes` up to which it has certainly been given all messages.
    case clientGone = 1
    /// Replies have left that handed something over: their numbers (UInt64 each).
    case handedOver = 16
    /// The sender can't be sure that what was handed to a client is still the client's, and asks: its number, the connection.
    case claim = 17
    /// There is no link with a node: its number, its run, its last item that was applied, and the entry up to which it may have applied the log.
    case nodeAbsent = 18
    /// The sender is there again.
    case nodeBack = 19
    /// The sender's run ends: all its connections are closed.
    case runEnds = 20
    /// A connection of the sender's present run watches nothing any more: its number (UInt64).
    case unwatched = 32
    /// Keys that were read and are not there: the database (one byte), and the keys.
    case keysMissed = 48
    /// Whether clients of the sender keep copies of what they read (1 or 0): it wants to hear of every entry at once.
    case keepsCopies = 49
    /// The name of a connection that is about to listen: its number (UInt64), and the name.
    case listenerNamed = 64
    /// The sender has lost sight of a node: its number, its run, and the number of `changes` up to which its clients have certainly been given all
    /// messages.
    case nodeUnheard = 65
    /// The named clients of the sender's present run have certainly been given all messages up to this number of `changes`.
    case listenersReached = 66
    /// The source of a script that the sender is about to run as a read, to be kept for EVALSHA. From version 3 of the cluster on.
    case scriptOffered = 79
    /// A script may take so many stretches of instructions (`ScriptOrders`): the index of its entry, its number there, the stretches. From version 3 of the
    /// cluster on, as the next one.
    case scriptGoesOn = 80
    /// A script that has written nothing ends where it stands: the index of its entry, its number there.
    case scriptEnds = 81
    /// All members run releases that know this version of the cluster: it counts from here on. From version 3 on a second number, 1, says
    /// that the cluster is new and begins in protected mode.
    case clusterVersion = 96
    /// A node was removed from the cluster long enough ago: none of its clients is there any more.
    case nodeRemoved = 97
    /// The users that the sender was started with (`Users.text`). They count where none was ever set. From version 3 on, as the next one.
    case firstUsers = 112
    /// ACL LOAD: these users take the place of all. The one notice that a client waits for.
    case usersLoaded = 113
    /// The leader's term, the `maxmemory` and policy that it saw, and a `MemoryBudget.grant`. From version 4 on, as the next one.
    case memoryBudget = 128
    /// The leader's term (UInt64), and the keys to evict (`EvictedKey` each).
    case evict = 129
    /// TIME has answered reads on the sender with times before this one (UInt64, microseconds). From version 4 on.
    case readTime = 184
    /// Every replica computes the digest of its state after this entry: the ids of the voters. From version 4 on, as the next one.
    case digestRequested = 168
    /// The sender's digest: the index of the entry that requested it, the high half, the low half.
    case digestComputed = 169
}

extension StateMachine {
    /// Carries out the notice that `nextItem` found. One that is malformed, or that this release does not know, does nothing on any node.
    func takeNotice(_ reply: ReplyWriter) {
        let item = execution.item
        guard arguments[0].count == 1, let notice = Notice(rawValue: arguments[0][0]) else { return }
        if notice == .scriptOffered { return takeOfferedScript() }
        if notice == .evict { return takeEvictions() }
        if notice == .keysMissed { return takeMissedKeys() }
        if notice == .listenerNamed { return takeListenerName() }
        if notice == .firstUsers || notice == .usersLoaded { return takeUsers(areFirst: notice == .firstUsers, reply) }
        var numbers: [UInt64] = []
        for index in 1..<arguments.count {
            if arguments[index].count != 8 { return }
            numbers.append(arguments[index].integer(at: 0, as: UInt64.self))
        }
        let client: (UInt64) -> ClientReference = {
            ClientReference(owner: item.owner, incarnation: item.incarnation, connection: $0)
        }
        switch notice {
        case .clientGone where numbers.count == 1: clientGone(client(numbers[0]), after: nil)
        case .clientGone where numbers.count == 2: clientGone(client(numbers[0]), after: min(numbers[1], execution.changes))
        case .nodeUnheard where numbers.count == 3:
            nodeUnheard(NodeID(UInt32(truncatingIfNeeded: numbers[0])), Incarnation(numbers[1]), after: numbers[2])
        case .listenersReached where numbers.count == 1:
            execution.namedSubscribers.nodeDelivered(item.owner, item.incarnation, numbers[0], execution)
        case .handedOver: for number in numbers { execution.confirmHandover(number, by: item.owner, item.incarnation) }
        case .unwatched where numbers.count == 1: execution.stopWatching(client(numbers[0]))
        case .claim where numbers.count == 2:
            execution.deliveries.claimed(by: client(numbers[1]), execution.isHandover(numbers[0], to: client(numbers[1])))
        case .nodeAbsent where numbers.count == 4:
            nodeAbsent(
                NodeID(UInt32(truncatingIfNeeded: numbers[0])), Incarnation(numbers[1]), lastItem: numbers[2],
                through: LogIndex(numbers[3]))
        case .keepsCopies where numbers.count == 1: execution.deliveries.note(item.owner, keepsCopies: numbers[0] != 0)
        case .nodeBack:
            execution.setAbsent(item.owner, false)
            execution.namedSubscribers.nodeReachable(item.owner, execution)
        case .nodeRemoved where numbers.count == 1 && execution.clusterVersion >= .second:
            runsOver(of: NodeID(UInt32(truncatingIfNeeded: numbers[0])), before: Incarnation(.max))
        case .clusterVersion where numbers.count == 1: raiseVersion(to: numbers[0])
        case .clusterVersion where numbers.count == 2 && clusterVersion < .third:
            raiseVersion(to: numbers[0])
            execution.access.parameters.isProtected = clusterVersion >= .third && numbers[1] == 1
        case .memoryBudget: takeMemoryBudget(numbers)
        case .runEnds: runsOver(of: item.owner, before: Incarnation(item.incarnation.rawValue + 1))
        case .readTime: if numbers.count == 1 && clusterVersion >= .fourth { execution.clock.raise(to: numbers[0]) }
        // Orders were looked for before this entry's turn came.
        case .scriptGoesOn, .scriptEnds: return
        // The node compares digests, outside of the state that they describe.
        case .digestRequested, .digestComputed: return
        case .clientGone, .unwatched, .claim, .nodeAbsent, .keysMissed, .keepsCopies, .listenerNamed, .nodeUnheard,
            .listenersReached, .nodeRemoved, .clusterVersion, .firstUsers, .usersLoaded, .scriptOffered, .evict:
            return
        }
    }

    private func takeMissedKeys() {
        guard arguments.count > 2, arguments[1].count == 1, arguments[1][0] < UInt8(Execution.databases) else { return }
        execution.select(Int(arguments[1][0]))
        for index in 2..<arguments.count { execution.notify(.missed, "keymiss", arguments[index]) }
        execution.endCommand()
    }

    private func takeListenerName() {
        guard arguments.count == 3, arguments[1].count == 8 else { return }
        let connection = arguments[1].integer(at: 0, as: UInt64.self)
        let (owner, incarnation) = (execution.item.owner, execution.item.incarnation)
        execution.namedSubscribers.setName(
            arguments[2], of: ClientReference(owner: owner, incarnation: incarnation, connection: connection), execution)
    }

    private func nodeUnheard(_ node: NodeID, _ incarnation: Incarnation, after sequence: UInt64) {
        if sessions[node]?.incarnation == incarnation {
            execution.namedSubscribers.nodeUnreachable(node, incarnation, after: sequence, execution)
        }
    }
}
