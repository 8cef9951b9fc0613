import Base
import Database
import RESP

/// Runs the blocking commands whose keys are in several shards (docs/internals/cross-shard-waits.md).
///
/// A wait *probes* its keys with reads. If one has data, it makes an *attempt*: the command for that key alone, with a timeout of 1 ms.
/// The attempt is an ordinary command of the connection, and its reply goes to the client unless it is empty. If no key has data, the
/// wait sleeps until one changes. No shard stores anything for it.
final class CrossShardWaits: NodeComponent {
    /// Wake-ups may be lost, so the first wait of each line also probes this often.
    private static let retryInterval: Nanoseconds = .milliseconds(1_000)
    /// The timers of all waits are checked together, at most this often.
    private static let timerResolution: Nanoseconds = .milliseconds(10)
    /// The most waits that one probe wakes when it finds several elements.
    private static let burstMax: Int = 16
    /// After this many empty attempts in a row, a wait pauses before it probes again.
    private static let missesMax: Int = 3
    private static let emptyReplies: [[UInt8]] = ["*-1\r\n", "$-1\r\n", "_\r\n"].map { Array($0.utf8) }

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let bounced: BouncedCommands
    private let interests: RemoteInterests
    private let responder: Responder
    private let pause: ClientPause
    private let shards: ShardEndpoints
    /// By connection.
    private var waits: NumberMap<CrossShardWait> = NumberMap()
    private var byteCount: Int = 0
    private var lines: WaitLines = WaitLines()
    private var woken: [CrossShardWait] = []
    private var attempting: [CrossShardWait] = []
    private var timersDue: Instant = .never
    /// The waits whose CLIENT UNBLOCK waits for the outcome of an attempt.
    private var unblocked: [CrossShardWait] = []

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ interests: RemoteInterests) {
        self.context = context
        replica = replication.replica
        self.clients = clients.table
        recorder = clients.recorder
        bounced = clients.bounced
        self.interests = interests
        responder = clients.responder
        pause = clients.pause
        shards = clients.endpoints
    }

    // MARK: beginning and ending

    /// Takes a request that waits for several shards. Returns false if it must run as a transaction: it never
    /// blocks, or it is an attempt.
    func begin(_ command: Command, _ request: StoredRequest, for connection: ClientConnection) -> Bool {
        guard command.flags.contains(.blocking), attempt(of: connection) == nil,
            let parsed = BlockingCommand(command, request.words)
        else { return false }
        // The transaction replies that the timeout is out of range.
        if parsed.milliseconds > Int64.max - context.now.wall.milliseconds { return false }
        if let earlier = waits[connection.id.rawValue] { end(earlier) }
        let wait: CrossShardWait = CrossShardWait(parsed, item: request.item, of: connection, now: context.now.instant)
        if let error = limitError(for: wait) {
            responder.endShardWait(of: connection.id) { $0.error(text: error) }
            return true
        }
        waits[connection.id.rawValue] = wait
        byteCount += wait.byteCount
        lines.add(wait)
        probe(wait, connection)
        return true
    }

    private func limitError(for wait: CrossShardWait) -> String? {
        if wait.command.keys.count > Execution.keysPerWaiterMax {
            return "ERR a command may wait for \(Execution.keysPerWaiterMax) keys at most, not for \(wait.command.keys.count)"
        }
        if byteCount + wait.byteCount <= Execution.waiterBytesMax { return nil }
        return "ERR the commands that wait for data would have more than \(Execution.waiterBytesMax) bytes, which is the limit"
    }

    private func finish(_ wait: CrossShardWait, _ reply: (ReplyWriter) -> Void) {
        end(wait)
        responder.endShardWait(of: wait.connection, reply)
    }

    private func end(_ wait: CrossShardWait) {
        if exchange(&wait.phase, with: .ended) == .ended { return }
        let removed: CrossShardWait? = waits.removeValue(forKey: wait.connection.rawValue)
        check(removed === wait && byteCount >= wait.byteCount, "a wait is listed and counted until it ends")
        byteCount -= wait.byteCount
        lines.remove(wait).forEach(wake)
    }

    /// Ends the wait if its connection has closed.
    private func connection(of wait: CrossShardWait) -> ClientConnection? {
        if let connection = clients.open(wait.connection.rawValue) { return connection }
        end(wait)
        return nil
    }

    /// Nil unless the command is a valid CLIENT UNBLOCK for one of the waits.
    func unblock(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch? {
        let isError: Bool = arguments.count == 4 && arguments[3].equalsIgnoringCase("error")
        guard isError || arguments.count == 3 || arguments.count == 4 && arguments[3].equalsIgnoringCase("timeout"),
            let number = parseInteger(arguments[2]), let wait = waits[UInt64(bitPattern: number)],
            self.connection(of: wait)?.requests.answeredCount == wait.position
        else { return nil }
        if !connection.isIdle { return .mustWait }
        if wait.phase == .attempting {
            if !unblocked.contains(where: { $0 === wait }) { unblocked.append(wait) }
            return .noCapacity
        }
        finish(wait) { if isError { $0.error("UNBLOCKED client unblocked via CLIENT UNBLOCK") } else { $0.nullArray() } }
        recorder.noteDispatched(command, arguments, from: connection)
        return responder.reply(to: connection) { $0.integer(1) }
    }

    // MARK: probing

    /// Unlike a round of `ShardRounds`, the first key with data does not wait for the probes of later keys.
    private func probe(_ wait: CrossShardWait, _ connection: ClientConnection) {
        check(wait.phase == .woken || wait.round == 0, "only a new or woken wait probes")
        let keys: [[UInt8]] = Array(wait.command.keys)
        let owners: [ShardID] = keys.map { $0.withView { context.topology.owner(of: $0) } }
        (wait.phase, wait.isOutdated, wait.round) = (.probing, false, wait.round + 1)
        if wait.isBlocked && context.lifecycle.isStopping { return sleep(wait, connection) }
        if let error = shards.refusal(by: Set(owners).ordered(), isWrite: false) {
            return wait.isBlocked && ErrorCode(ofText: error) == .busy
                ? sleep(wait, connection) : finish(wait) { $0.error(text: error) }
        }
        guard let command = replica.table.find(ByteView("type")) else { unreachable("every command table has TYPE") }
        wait.findings = Array(repeating: .unanswered, count: keys.count)
        wait.claimAt = .never
        var request: Request = Request(command: command, arguments: Arguments(), item: wait.item)
        request.item.version = .two
        let round: Int = wait.round
        for (position, key) in keys.enumerated() {
            key.withView(interests.awaitChange)
            request.arguments.replace(with: KeyProbe.words(key: key, group: wait.command.group))
            shards[owners[position]].read(request, of: connection, options: .probe) { [unowned self] reply in
                if wait.round == round && wait.phase == .probing { take(reply, at: position, of: wait) }
            }
        }
    }

    private func take(_ reply: ShardReply, at position: Int, of wait: CrossShardWait) {
        guard let connection = connection(of: wait) else { return }
        if case .reply(let error) = reply, ErrorCode(ofReply: error) == .clusterDown {
            return finish(wait) { $0.preformatted(error) }
        }
        if case .reply(let bytes) = reply, let probe = KeyProbe(bytes) {
            let count: Int = wait.command.take(probe, at: position, isBlocked: wait.isBlocked)
            wait.findings[position] = count > 0 ? .data(clients: count) : .nothing
            if let delay = probe.claimDelay {
                wait.claimAt = min(wait.claimAt, context.now.instant + .milliseconds(min(delay, 1 << 40)))
            }
        } else {
            let isSkipped: Bool = wait.attempted.contains(position) || wait.command.isUnresolved(position)
            wait.findings[position] = isSkipped ? .nothing : .unknown
        }
        guard let first = wait.findings.firstIndex(where: { $0 != .nothing }) else {
            wait.misses = 0
            return sleep(wait, connection)
        }
        if wait.findings[first] == .unanswered { return }
        if !wait.command.readsAllKeys { return attempt([first], of: wait, connection) }
        if wait.findings.contains(.unanswered) { return }
        attempt(wait.findings.indices.filter { wait.findings[$0] != .nothing }, of: wait, connection)
    }

    // MARK: attempts

    /// `Resender` routes the attempt, and follows a move of its slot.
    private func attempt(_ positions: [Int], of wait: CrossShardWait, _ connection: ClientConnection) {
        check(wait.phase == .probing && !positions.isEmpty, "an attempt follows a probe, and has a key")
        // Its user has been deleted.
        if connection.login.isRevoked { return close(wait, connection) }
        // This node may have confirmed the pause already.
        if pause.isActive && wait.isBlocked && wait.command.consumes { return sleep(wait, connection) }
        wait.phase = .attempting
        wait.attempted.formUnion(positions.filter { wait.findings[$0] == .unknown })
        attempting.append(wait)
        bounced.submitAttempt(
            StoredRequest(wait.item, wait.command.attempt(at: positions), from: shards.own.shard), of: connection)
        guard case .data(let count) = wait.findings[positions[0]], count > 1 else { return }
        let key: [UInt8] = wait.command.keys[wait.command.keys.startIndex + positions[0]]
        for other in lines.first(min(count, CrossShardWaits.burstMax), for: key, like: wait) where other.phase == .sleeping {
            wake(other)
        }
    }

    private func attempt(of connection: ClientConnection) -> CrossShardWait? {
        waits[connection.id.rawValue].flatMap {
            $0.phase == .attempting && $0.position == connection.requests.answeredCount ? $0 : nil
        }
    }

    /// Returns true if the reply is the empty one of an attempt, and must not be sent.
    func takesReply(_ reply: ByteView, for connection: ClientConnection) -> Bool {
        guard reply.count <= 5, let wait = attempt(of: connection), CrossShardWaits.emptyReplies.contains(reply.array) else {
            return false
        }
        connection.requests.beginWait(for: wait.isBlocked ? .dataInShards : .shards)
        attempting.removeAll { $0 === wait }
        (wait.phase, wait.misses) = (.sleeping, wait.misses + 1)
        if wait.isBlocked { timersDue = min(timersDue, wait.deadline) }
        if wait.misses < CrossShardWaits.missesMax && !takesRareBranch("waitPausesAfterMiss") {
            wake(wait)
        } else {
            sleep(wait, connection)
        }
        return true
    }

    /// Ends the waits whose attempts have been answered.
    private func followAttempts() {
        for wait in exchange(&attempting, with: []) where wait.phase == .attempting {
            if connection(of: wait)?.requests.answeredCount == wait.position { attempting.append(wait) } else { end(wait) }
        }
    }

    private func releaseUnblocks() {
        if unblocked.allSatisfy({ $0.phase == .attempting }) { return }
        unblocked.removeAll()
        clients.capacityIsFree()
        context.isTurnWanted = true
    }

    // MARK: sleeping

    private func sleep(_ wait: CrossShardWait, _ connection: ClientConnection) {
        check(wait.phase != .ended && wait.phase != .attempting, "a wait sleeps only between its attempts")
        let now: Instant = context.now.instant
        if wait.deadline <= now { return finish(wait) { $0.nullArray() } }
        if connection.flow.hasInputEnded || connection.login.isRevoked { return close(wait, connection) }
        wait.phase = .sleeping
        wait.isBlocked = true
        wait.attempted = []
        connection.requests.beginWait(for: .dataInShards)
        clients.regulateReading(connection)
        // Entries that are added before `$` is resolved are never read.
        let isUnresolved: Bool = (0..<wait.command.keys.count).contains(where: wait.command.isUnresolved)
        if isUnresolved || wait.misses > 0 {
            wait.retryAt = now + .milliseconds(1 << min(max(wait.misses, CrossShardWaits.missesMax), 10))
        } else {
            wait.retryAt = lines.isFirst(wait) ? min(now + CrossShardWaits.retryInterval, wait.claimAt) : .never
        }
        timersDue = min(timersDue, wait.retryAt, wait.deadline)
        if wait.isOutdated { wake(wait) }
    }

    private func close(_ wait: CrossShardWait, _ connection: ClientConnection) {
        clients.close(connection, .afterOutput)
        end(wait)
    }

    /// Call when a key has changed in any shard; nil if any key may have changed.
    func noteChange(of key: ByteView?) {
        if lines.isEmpty { return }
        (key.map { lines.followers(of: $0.array) } ?? waits.values.filter(lines.isFirst)).forEach(wake)
    }

    /// It may run while an entry is applied, so the probes wait for the next turn.
    private func wake(_ wait: CrossShardWait) {
        wait.isOutdated = true
        if wait.phase != .sleeping { return }
        wait.phase = .woken
        woken.append(wait)
    }

    // MARK: the end of a turn

    /// Runs before `Resender` sends the attempts.
    func beforeProposing() {
        if !attempting.isEmpty { followAttempts() }
        if timersDue <= context.now.instant { runTimers() }
        if woken.isEmpty { return }
        for wait in exchange(&woken, with: []) where wait.phase == .woken {
            if let connection = connection(of: wait) { probe(wait, connection) }
        }
    }

    func afterProposing() {
        if !attempting.isEmpty { followAttempts() }
        if !unblocked.isEmpty { releaseUnblocks() }
    }

    var activeDeadline: Instant { woken.isEmpty ? timersDue : context.now.instant }

    private func runTimers() {
        let now: Instant = context.now.instant
        var next: Instant = .never
        for wait in waits.values where wait.phase != .ended && connection(of: wait) != nil {
            // The first round of probes, and an attempt, end regardless of the timeout.
            if !wait.isBlocked || wait.phase == .attempting { continue }
            if wait.deadline <= now {
                finish(wait) { $0.nullArray() }
                continue
            }
            if wait.phase == .sleeping && wait.retryAt <= now { wake(wait) }
            next = min(next, wait.deadline, wait.phase == .sleeping ? wait.retryAt : .never)
        }
        timersDue = max(next, now + CrossShardWaits.timerResolution)
    }

    var leak: String? {
        waits.values.contains { clients.open($0.connection.rawValue) != nil } ? "a wait for several shards" : nil
    }
}
