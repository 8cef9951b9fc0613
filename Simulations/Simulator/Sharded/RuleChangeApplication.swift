import Base
import Database
import Node

/// An operator keeps changing the rule for a prefix, while other clients read, watch and block on its keys, and begin to write them
/// at a drawn phase of the change, or have written them before. The keys then move. A change may fail, but the lists must stay strictly serializable (`ListHistory`).
///
/// Most changes also give some keys of the other applications another shard, which their checks must not notice.
final class RuleChangeApplication: Application {
    override class var name: String { "ruleChanges" }

    /// No other client uses it.
    static let prefix: String = "race"

    /// Two lists and a counter with a common prefix.
    private struct Group {
        /// Writes wait until then, in order to meet a phase of a change.
        var writesBeginAt: Instant = .never
        /// The number of changes that have been sent for it.
        var changeCount: Int = 0
    }

    /// The operator's current attempt.
    private struct Attempt {
        let pattern: String
        /// Nil to remove the rule.
        let rule: PlacementRule?
        /// The rules for other applications' keys that are set in the same change.
        let others: [PlacementRule]
        /// Nil if this attempt starts no writes.
        let writesBeginIn: RuleChange.Phase?
        let dueAt: Instant
        /// Whether the operator aborts it if it lasts long enough.
        let isAborted: Bool
        var sentAt: Instant?
        var id: Int64?
    }

    private static let moments: [RuleChange.Phase?] = [
        .preparing, .checking, .checking, .checked, .checked, .draining, .draining, .sealed, .holding, .holding, .finished, nil,
    ]
    private static let script: String = "return {redis.call('RPUSH',KEYS[1],ARGV[1]),redis.call('RPUSH',KEYS[2],ARGV[2])}"

    private lazy var history: ListHistory = ListHistory { [unowned self] in time + world.skippedTime }
    /// One list for each shard, whose rule never changes, and then those of the groups.
    private lazy var lists: [String] = tags.map { "anchor" + $0 }
    private var groups: [Group] = []
    private var current: Int = 0
    /// The ids of the changes in which a shard had complete copies of some keys.
    private var movingChanges: Set<UInt64> = []
    private var attempt: Attempt?
    private var writers: [Client] = []
    private var watcher: Client?
    private var blocker: Client?
    /// The lists that have had an acknowledged append.
    private var written: Set<Int> = []
    private var watch: (connection: Int, list: Int, length: Int64)?
    /// The list of the last blocking command, if that is the last command.
    private var blockedOn: Int?
    /// What the blocking commands have returned.
    private var heads: [(list: Int, token: String)] = []

    /// A corrupted replica would also differ in the progress of its walk over the keys.
    override func addClients() {
        if world.rules.isEmpty || options.corruptsReplicas { return }
        addGroup()
        addClient(waitsForever: false).setsRules = true
        writers = addClients(3)
        watcher = addClient(waitsForever: false)
        blocker = addClient(waitsForever: true)
    }

    private func addGroup() {
        current = groups.count
        groups.append(Group())
        lists += ["\(Self.prefix)\(current):a", "b{\(Self.prefix)\(current):b}"]
    }

    private func drawList(of group: Int, _ client: Client) -> Int {
        tags.count + 2 * group + (client.random.chance(1, in: 4) ? 1 : 0)
    }

    private func isCurrent(_ list: Int) -> Bool { (list - tags.count) / 2 == current }

    override func pause(of client: Client) -> Nanoseconds {
        guard client.setsRules else { return options.thinkTime }
        return attempt == nil ? max(options.movePause, .milliseconds(100)) : .milliseconds(10)
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if client.setsRules { return operate(client, to: buffer) }
        if client === watcher { return sendWatch(from: client, to: buffer) }
        if client === blocker { return block(client, link, to: buffer) }
        for step in 0...client.random.index(below: 3) {
            let group: Int = step > 0 && client.random.chance(1, in: 2) ? client.random.index(below: groups.count) : current
            if time >= groups[group].writesBeginAt && (step == 0 || client.random.chance(1, in: 2)) {
                write(group, from: client, to: buffer)
            } else {
                read(drawList(of: group, client), from: client, to: buffer) { _ in }
            }
        }
    }

    // MARK: the operator

    private func operate(_ client: Client, to buffer: ByteBuffer) {
        if phase != .safety || world.holdsClients { return client.send("PING", .any, to: buffer) }
        guard let attempt else {
            plan(&client.random)
            return client.send("PING", .any, to: buffer)
        }
        if let sentAt = attempt.sentAt {
            if let id = attempt.id, time - sentAt < .milliseconds(2_000) { return poll(id, attempt, from: client, to: buffer) }
            // The reply was lost, or this node may be cut off.
            endAttempt()
            return send(["PING"], from: client, to: buffer) { [unowned self, unowned client] _ in connections.disconnect(client) }
        }
        let isMoving: Bool = machines.contains { $0.node?.machine.shard?.moves.move.phase ?? .finished != .finished }
        if time < attempt.dueAt || isMoving && time < world.movesWaitUntil { return client.send("PING", .any, to: buffer) }
        self.attempt?.sentAt = time
        groups[current].changeCount += 1
        world.changedPatterns.formUnion(attempt.others.map(\.pattern))
        let words: [String] = (attempt.rule?.words ?? ["REMOVE", attempt.pattern]) + attempt.others.flatMap(\.words)
        send(["KV.SHARD", "PLACE"] + words, from: client, to: buffer) {
            [unowned self] reply in
            // An error may have many causes, such as a move or another change.
            if let id = reply?.wholeNumber { self.attempt?.id = id } else { endAttempt() }
        }
    }

    /// Takes an earlier prefix, whose keys must then move, or one without keys.
    private func plan(_ random: inout RandomGenerator) {
        if random.chance(1, in: 3) {
            current = random.index(below: groups.count)
        } else if groups[current].writesBeginAt != .never && random.chance(1, in: 2) {
            addGroup()
        }
        let stem: String = "\(Self.prefix)\(current):"
        let pattern: String = stem + random.choice(of: ["*", "*", "*", "*", "a", "b*"])
        let exists: Bool =
            world.leader()?.node?.machine.internals.rules.all.contains { $0.pattern == Array(pattern.utf8) } == true
        let removes: Bool = random.chance(exists ? 8 : 1, in: 16)
        let rule: PlacementRule = PlacementRule(pattern, tag: random.chance(1, in: 6) ? nil : random.choice(of: options.pinTags))
        let moment: RuleChange.Phase? = random.choice(of: Self.moments)
        // The delay lets the other clients turn to the group.
        attempt = Attempt(
            pattern: pattern, rule: removes ? nil : rule, others: drawOthers(&random), writesBeginIn: moment,
            dueAt: time + min(options.thinkTime, .milliseconds(50)), isAborted: random.chance(1, in: 8))
        if random.chance(1, in: 4) { groups[current].writesBeginAt = min(groups[current].writesBeginAt, time) }
        if random.chance(7, in: 8) { world.movesWaitUntil = time + .milliseconds(1_000) }
        if blockedOn.map(isCurrent) == false { releaseBlockedClients() }
    }

    private func drawOthers(_ random: inout RandomGenerator) -> [PlacementRule] {
        // Without moves, the other checks expect each key in its first shard.
        guard options.movesSlots, !world.awaitsRules else { return [] }
        var rules: [PlacementRule] = []
        for _ in 0..<random.choice(of: [0, 1, 2, 2, 3, 4]) {
            let pattern: String = random.choice(of: options.changingPatterns)
            // The scripts of the job queue need their prefix pinned.
            let isSpread: Bool = !pattern.hasPrefix(JobApplication.prefix) && random.chance(1, in: 4)
            let rule: PlacementRule = PlacementRule(pattern, tag: isSpread ? nil : random.choice(of: options.pinTags))
            if !rules.contains(where: { $0.pattern == rule.pattern }) { rules.append(rule) }
        }
        return rules
    }

    private func poll(_ id: Int64, _ attempt: Attempt, from client: Client, to buffer: ByteBuffer) {
        if attempt.isAborted && client.random.chance(1, in: 4) { send(["KV.SHARD", "ABORT"], from: client, to: buffer) { _ in } }
        askForRules(from: client, to: buffer) { [unowned self] status throws(Violation) in
            if status.changeID < id || status.changeID == id && !status.isFinished { return }
            endAttempt()
            // An earlier request without a reply has been executed since.
            if status.changeID > id { return }
            let stored: PlacementRule? = status.rules.first { $0.pattern == Array(attempt.pattern.utf8) }
            let hasSucceeded: Bool = status.failure.isEmpty
            if hasSucceeded { world.statistics.ruleChanges += 1 } else { world.statistics.failedRuleChanges += 1 }
            let isInForce: Bool = stored == attempt.rule && attempt.others.allSatisfy(status.rules.contains)
            if hasSucceeded ? isInForce : stored == nil || groups[current].changeCount > 1 { return }
            throw Violation(
                .placement,
                "change \(id) of \(attempt.pattern) has \(hasSucceeded ? "succeeded" : "failed"), but its rule is \(stored?.words ?? [])"
            )
        }
    }

    private func endAttempt() {
        if attempt?.writesBeginIn != nil { groups[current].writesBeginAt = min(groups[current].writesBeginAt, time) }
        attempt = nil
        world.movesWaitUntil = time
    }

    /// Call after a node's turn. The first write follows within a few commits of the drawn phase, in any shard.
    func observe(_ machine: Machine) {
        if let state = machine.node?.machine, state.internals.ruleChange.phase == .holding, !state.isSuspended,
            state.hiddenKeyCount > 0
        {
            movingChanges.insert(state.internals.ruleChange.id)
            world.statistics.movingRuleChanges = movingChanges.count
        }
        guard attempt?.sentAt != nil, let moment = attempt?.writesBeginIn, moment != .finished,
            groups[current].writesBeginAt == .never, machine.node?.machine.internals.ruleChange.phase == moment,
            let writer = writers.first(where: { $0.link != nil && $0.waiting.isEmpty })
        else { return }
        let wait: Nanoseconds = writer.random.duration(in: Nanoseconds(0)...commits(writer.random.choice(of: [0, 1, 4])))
        groups[current].writesBeginAt = time + wait
        connections.schedule(writer, after: wait)
        // The shard of the first list stays in its phase for longer, and a transaction keeps its lock there.
        if writer.random.chance(1, in: 2) {
            delay(from: world.leader(), to: leader(ofKey: lists[tags.count + 2 * current]), by: commits(6))
        }
    }

    // MARK: the other clients

    /// A plain append, a KV.ONCE, or a transaction or script that also appends to the list of some shard.
    private func write(_ group: Int, from client: Client, to buffer: ByteBuffer) {
        let kind: Int = client.random.index(below: 8)
        if kind == 0 { return incrementOnce("\(Self.prefix)\(group):once", from: client, to: buffer) }
        var targets: [Int] = [drawList(of: group, client)] + (kind < 4 ? [] : [client.random.index(below: tags.count)])
        client.random.permute(&targets)
        let (keys, tokens): ([String], [String]) = (targets.map { lists[$0] }, targets.map { _ in client.nextToken() })
        let number: Int = history.invoke(
            zip(targets, tokens).map { .append(list: $0, token: $1) }, connection: client.connection)
        let check: (Reply?) throws(Violation) -> Void = { [unowned self, targets] reply throws(Violation) in
            guard let reply else { return history.refuse(number) }
            let lengths: [Int64] = (reply.elements ?? [reply]).compactMap(\.wholeNumber)
            if lengths.count != targets.count { throw unexpected(reply, to: "an append to \(keys)") }
            history.complete(
                number, targets.indices.map { .append(list: targets[$0], token: tokens[$0], length: Int(lengths[$0])) })
            written.formUnion(targets)
        }
        let commands: [[String]] = zip(keys, tokens).map { ["RPUSH", $0, $1] }
        switch kind {
        case 1...3: send(commands[0], from: client, to: buffer, check)
        case 4...6: sendTransaction(commands, from: client, to: buffer, check)
        default: send(["EVAL", Self.script, "2"] + keys + tokens, from: client, to: buffer, check)
        }
    }

    /// `then` gets the list's length, or nil if the read was refused.
    private func read(_ list: Int, from client: Client, to buffer: ByteBuffer, then: @escaping (Int64?) -> Void) {
        let number: Int = history.invoke([], connection: client.connection)
        send(["LLEN", lists[list]], from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply else { return then(nil) }
            guard case .integer(let length) = reply else { throw unexpected(reply, to: "LLEN") }
            history.complete(number, [.length(list: list, Int(length))])
            then(length)
        }
    }

    /// Keeps a watch until its list has been written, which may be in another shard by then. If it holds, the list is unchanged.
    private func sendWatch(from client: Client, to buffer: ByteBuffer) {
        guard let (connection, list, length) = watch, connection == client.connection else {
            let list: Int = drawList(of: current, client)
            // A refusal doesn't tell whether the node counts the connection as watching now.
            send(["WATCH", lists[list]], from: client, to: buffer) { [unowned self, unowned client] reply throws(Violation) in
                guard let reply else { return connections.disconnect(client) }
                if reply != .ok { throw unexpected(reply, to: "WATCH") }
            }
            return read(list, from: client, to: buffer) { [unowned self, unowned client] length in
                guard let length else { return connections.disconnect(client) }
                watch = (client.connection, list, length)
            }
        }
        if isCurrent(list) && !written.contains(list) { return client.send("PING", .any, to: buffer) }
        watch = nil
        let keys: [String] =
            [lists[list]] + (client.random.chance(1, in: 2) ? [] : [lists[client.random.index(below: tags.count)]])
        sendTransaction(keys.map { ["LLEN", $0] }, from: client, to: buffer) {
            [unowned self, unowned client] reply throws(Violation) in
            guard let reply else { return connections.disconnect(client) }
            if reply == .null || reply.elements?.first == .integer(length) { return }
            throw Violation(
                .transaction, "the watch on \(keys[0]) has held, but its length was \(length), and EXEC reads \(reply)")
        }
    }

    /// This BLMOVE waits for an element and leaves it in place. If it waits in the wrong shard, the run never ends.
    private func block(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        blockedOn = phase == .safety ? drawList(of: current, client) : nil
        guard let list = blockedOn else { return client.send("PING", .any, to: buffer) }
        link.awaitsPushes = true
        send(["BLMOVE", lists[list], lists[list], "LEFT", "LEFT", "0"], from: client, to: buffer) {
            [unowned self] reply throws(Violation) in
            guard let reply else { return }
            guard let token = reply.text else { throw unexpected(reply, to: "BLMOVE") }
            heads.append((list, token))
        }
    }

    override func releaseBlockedClients() {
        guard let blocker, let blockedOn, !blocker.waiting.isEmpty, !written.contains(blockedOn) else { return }
        connections.disconnect(blocker)
    }

    override func checkFinalState() throws(Violation) {
        let final: [[String]] = lists.map(world.finalList)
        try history.check(final: final, slack: Nanoseconds(0))
        if let (list, token) = heads.first(where: { final[$0.list].first != $0.token }) {
            throw Violation(.serializability, "BLMOVE has returned \(token), which is not the first element of \(lists[list])")
        }
    }
}
