import Base
import Database
import RESP

/// How clients' requests enter a session. `ForwardedReplies` completes them.
extension ShardSession: ShardEndpoint {
    var lastNumber: UInt64 { queue.nextNumber - 1 }
    var appliedThrough: UInt64 { queue.appliedThrough }
    var outage: String? { isRefusingCommands ? noLeaderError : nil }

    func noteState(of connection: ClientConnection) { connection.shardRouting.noteState(in: self) }

    func noteSubscriber(_ connection: ClientConnection) {
        let routing: ConnectionRouting = connection.shardRouting
        let rules: [UInt8] = replica.users[id: connection.login.user]?.line ?? []
        routing.subscriberRules = connection.maySubscribeInOtherShards && routing.subscriberRules != rules ? [] : rules
        routing.subscribesThrough = connection.requests.nextPosition + 1
        connection.maySubscribe = true
        routing.noteState(in: self)
        registerName(of: connection)
    }

    // MARK: admission

    var isFull: Bool { bytes > context.options.limits.proposalBytesMax }
    var isHalfFull: Bool { bytes > context.options.limits.proposalBytesMax / 2 }

    func isCongested(forBytes bytes: Int) -> Bool { unavailableSince != nil || isFull }

    func refusal(bytes commandBytes: Int, isWrite: Bool, mayGrow: @autoclosure () -> Bool) -> String? {
        let limits: NodeLimits = context.options.limits
        if unavailableSince != nil {
            if let outage { return outage }
            if isFull { return ErrorText.forwardingQueueFull(for: shard, bytes: bytes, limit: limits.proposalBytesMax) }
        }
        if isBusy { return ErrorText.busy(in: shard) }
        if !isWrite && commandBytes <= limits.unfragmentedBytesMax { return nil }
        guard let status = leaderStatus else { return nil }
        if isWrite, status.role.refusedWrites == .all || status.role.refusedWrites == .growing && mayGrow() {
            return status.diskError
        }
        let spare: Int = min(WorkLimits(workBytes: status.workBytes).commandBytes, context.account.shareBytes)
        if commandBytes <= max(limits.unfragmentedBytesMax, spare) { return nil }
        return ErrorText.commandTooLarge(bytes: commandBytes, limit: spare, forwardedTo: shard)
    }

    func admit(_ request: Request, of connection: ClientConnection) throws(Refusal) -> Admission {
        // As in this node's shard, a read follows its connection's writes through the log, and PUBSUB follows everyone's.
        let isRead: Bool =
            mayBypassLog(request, of: connection) && connection.requests.hasOnly(.forwardedRead)
            && !(request.command.flags.contains(.pubsub) && !queue.isEmpty)
        if !isRead && !connection.requests.hasOnly(.logged) {
            polls.noteWriteWaits(on: connection)
            return .wait(.mustWait)
        }
        if let wait = backpressure(on: connection, mayReplyLarge: request.repliesWithStoredData) { return .wait(wait) }
        let size: Int = request.block?.byteCount ?? request.arguments.byteCountBound
        if let error = refusal(bytes: size, isWrite: request.isWrite, mayGrow: request.mayGrow(space)) { throw Refusal(error) }
        if isRead { return .read }
        return pollKey(of: request, connection).map(polls.expectsNoChange) == true ? .poll : .write
    }

    var polls: Polls { Polls(context: context, replica: replica) }

    @inline(__always)
    private func pollKey(of request: Request, _ connection: ClientConnection) -> PollPredictor.Key? {
        if !request.hasPollForm && !request.command.runsScript { return nil }
        return polls.key(ofForwarded: request, of: connection)
    }

    private func mayBypassLog(_ request: Request, of connection: ClientConnection) -> Bool {
        request.isPlainRead || request.block?.isRead == true && connection.tracking == nil
    }

    /// Nil if the connection's next command may go to the shard now. It is queued while the shard has no leader.
    func backpressure(on connection: ClientConnection, mayReplyLarge: Bool) -> Dispatch? {
        let (ahead, routing): (Int, ConnectionRouting) = (connection.requests.count, connection.shardRouting)
        if ahead == 0 { routing.window.beginRound(sizeMin: context.options.limits.forwardingWindowMin) }
        if ahead >= context.options.limits.clientProposalsMax { return .mustWait }
        if ahead > 0 && mayReplyLarge {
            if ahead * connection.recentReply.bytes > context.aheadBytesMax || !routing.window.admits(ahead) { return .mustWait }
        }
        if unavailableSince != nil { return nil }
        if mayReplyLarge && expectsTooMuch {
            holdsCommands = true
            return .noCapacity
        }
        return isFull ? .noCapacity : nil
    }

    // MARK: sending

    @discardableResult func write(_ request: Request, of connection: ClientConnection, then completion: Completion?) -> Dispatch {
        var pending: Pending = Pending(request.command, of: connection.id, context.now.instant, completion)
        if completion == nil {
            pending.pollKey = pollKey(of: request, connection)
            connection.requests.advance(from: request.stage, to: .logged, in: shard)
        }
        connection.shardRouting.noteWrite(in: self)
        addWrite(request.item, request.arguments, pending)
        return .taken
    }

    /// The leader answers a poll that misses as it does a read that meets a lock, so `ForwardedReplies` sends it through the log.
    func poll(_ request: Request, of connection: ClientConnection) {
        var pending: Pending = Pending(request.command, of: connection.id, context.now.instant, nil)
        pending.pollKey = pollKey(of: request, connection)
        connection.requests.append(.forwardedRead, in: shard)
        let command: Command? = request.isBlock ? nil : request.command
        polls.noteSent(command, request.arguments, of: connection)
        if command?.mayWait(request.arguments) == true { noteState(of: connection) }
        connection.shardRouting.noteWrite(in: self)
        addRead(request, options: .poll, pending)
    }

    func read(_ request: Request, of connection: ClientConnection, options: GuestReadOptions, then completion: Completion?) {
        if completion == nil { connection.requests.append(.forwardedRead, in: shard) }
        let options: GuestReadOptions = options.union(leaseOf: connection, replica)
        addRead(request, options: options, Pending(request.command, of: connection.id, context.now.instant, completion))
    }
}
