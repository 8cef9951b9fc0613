import Base
import Database
import RESP

/// KV.SHARD: moves slots, and adds and removes shards (docs/guides/scaling.md). It acts on this node's shard.
struct ReshardingCommands: LocalCommandFamily {
    let call: LocalCall
    let own: OwnShard

    /// The keys that one call of SIZES looks at, and the size from which it names a key.
    private static let measuredKeysMax: Int = 8192
    private static let largeKeyBytes: Int = 1 << 20

    func run(_ command: LocalCommand) {
        switch command {
        case .shardAbort: propose(.abort(id: 0, reason: "an operator sent KV.SHARD ABORT"))
        case .shardAdd: add()
        case .shardDescribe: describe()
        case .shardDrop: drop()
        case .shardReplace: replace()
        case .shardEnable: enable()
        case .shardMove: move()
        case .shardRemove: propose(.remove)
        case .shardSizes: sizes()
        case .shardStatus: status()
        case .shardHelp: CommandHelp.reply("KV.SHARD", Self.help, connection.writer)
        default: unreachable("a local command is routed to its own family")
        }
    }

    private func propose(_ request: ShardRequest) {
        if node.replica.isRefusingCommands { return replyError(node.replica.refusal) }
        own.write(.internalCommand, words: request.words, for: connection)
    }

    private func enable() {
        if machine.shard == nil, let stray = raft.configuration.members.first(where: { !SlotMap(shardCount: 1).admits($0) }) {
            return replyError("ERR the nodes of shard 0 must have the ids 1 to 9998, but the cluster has node \(stray)")
        }
        propose(.enable(identity: context.random.next() | 1))
    }

    private func add() {
        guard let state = machine.shard, let links = node.shardLinks else {
            return replyError("ERR the cluster is not sharded; KV.SHARD ENABLE comes first")
        }
        let count: Int = state.record.slots.shardCount
        guard let number = parseInteger(arguments[2]), (1..<Int64(ShardID.countMax)).contains(number), number <= count else {
            return replyError("ERR the next shard has the number \(count), and a cluster has at most \(ShardID.countMax) shards")
        }
        if number < count { return connection.writer.ok() }
        guard let status = links.shards[count].leader?.status, let members = status.members else {
            let reason: String =
                links.shards[count].problem
                ?? "start its nodes with --new-shard and with shard 0's nodes in --peers, as 'kvctl cluster add-shard' does locally"
            return replyError(ErrorText.newShardUnreachable(number: count, from: node.id, reason: reason))
        }
        guard status.role.status == .candidate, status.seed == machine.seed, members.shard.rawValue == count else {
            return replyError("ERR shard \(count) is not new: start its nodes with --new-shard and empty data directories")
        }
        if let held = node.upgrader.heldVersion, status.role.clusterVersion > held {
            return replyError(
                "ERR the cluster is held at version \(held), but shard \(count) has version \(status.role.clusterVersion): start its "
                    + "nodes with --hold-version \(held) and empty data directories")
        }
        propose(.add(members, version: min(status.role.clusterVersion, machine.clusterVersion)))
    }

    private func describe() {
        guard let lost = parseInteger(arguments[2]), (0..<Int64(ShardID.countMax)).contains(lost) else {
            return replyError("ERR the argument is the number of a shard")
        }
        propose(.describe(lost: ShardID(Int(lost))))
    }

    private func replace() {
        guard let order = ReplacementOrder(arguments[2]) else { return replyError("ERR use 'kvctl shard replace'") }
        let isRepeated: Bool = machine.shard?.members(of: order.members.shard)?.identity == order.members.identity
        if isRepeated { propose(.replace(order)) } else { propose(.replace(order), unlessRunning: order.members.shard) }
    }

    private func drop() {
        guard let slots = SlotMap(arguments[2]) else { return replyError("ERR use 'kvctl shard remove'") }
        propose(.drop(slots), unlessRunning: ShardID(slots.shardCount - 1))
    }

    private func propose(_ request: ShardRequest, unlessRunning lost: ShardID) {
        guard let shards = node.shardLinks?.shards, lost.rawValue < shards.count, let leader = shards[lost.rawValue].leader else {
            return propose(request)
        }
        replyError("ERR shard \(lost) is running: node \(leader.id) leads it")
    }

    private func move() {
        guard let slots = SlotSet(text: arguments[2].text), !slots.isEmpty else {
            return replyError("ERR slots are numbers from 0 to 16383, or ranges of them, such as 0-99,512")
        }
        guard let target = parseInteger(arguments[3]), (0..<Int64(ShardID.countMax)).contains(target) else {
            return replyError("ERR the target is the number of a shard")
        }
        var (rate, pauseLimit): (UInt64, UInt64) = (0, 1000)
        for index in stride(from: 4, to: arguments.count, by: 2) {
            guard index + 1 < arguments.count, let number = parseInteger(arguments[index + 1]), number >= 0 else {
                return replyError("ERR syntax error")
            }
            if arguments[index].equalsIgnoringCase("rate") {
                rate = min(UInt64(number), 1 << 40)
            } else if arguments[index].equalsIgnoringCase("maxpause") {
                pauseLimit = UInt64(number)
            } else {
                return replyError("ERR syntax error")
            }
        }
        if !SlotMove.pauseLimits.contains(pauseLimit) {
            return replyError("ERR MAXPAUSE is a number of milliseconds from 1 to \(SlotMove.pauseLimits.upperBound)")
        }
        let shard: ShardID = ShardID(Int(target))
        if let known = node.shardLinks?.shards.dropFirst(shard.rawValue).first?.leader?.status?.onceShard(shard),
            let reason = OnceLoad.refusal(ofMoving: slots, from: machine, to: known, at: context.now.wall)
        {
            return replyError("ERR \(reason)")
        }
        propose(.move(slots, to: shard, rate: rate, pauseLimit: pauseLimit))
    }

    /// The state that this node has applied, which may lag.
    private func status() {
        let (state, writer): (ShardState?, ReplyWriter) = (machine.shard, connection.writer)
        let move: SlotMove = state?.moves.move ?? SlotMove.none
        let texts: [(String, String)] = [
            ("status", state.map { "\($0.record.status)" } ?? "unsharded"),
            ("slots", "\(state.map { $0.record.slots.slots(of: $0.record.shard) } ?? .all)"),
            ("move-phase", move.id == 0 ? "none" : move.phase.name), ("move-slots", "\(move.slots)"),
            ("move-failure", move.failure),
        ]
        let numbers: [(String, Int)] = [
            ("shard", node.ownShard.rawValue), ("shards", state?.record.slots.shardCount ?? 1),
            ("accepts-slots", state?.record.acceptsSlots == true ? 1 : 0), ("epoch", Int(state?.record.slots.epoch ?? 0)),
            ("keys", (0..<Execution.databases).reduce(0) { $0 + machine.keyCount($1) }), ("bytes", machine.keyBytes),
            ("move-id", Int(move.id)), ("move-source", move.id == 0 ? -1 : (move.isSource ? node.ownShard : move.peer).rawValue),
            ("move-target", move.id == 0 ? -1 : (move.isSource ? move.peer : node.ownShard).rawValue),
            ("move-permille", machine.moveProgress), ("move-keys", Int(move.keyCount)),
            ("move-bytes", Int(move.byteCount)),
            ("move-changed-keys", state?.moves.changedKeyCount ?? 0),
        ]
        writer.map(texts.count + numbers.count)
        for (name, text) in texts {
            writer.bulk(text: name)
            writer.bulk(text: text)
        }
        for (name, number) in numbers {
            writer.bulk(text: name)
            writer.integer(number)
        }
    }

    /// The reply is the next cursor, a flat array of slot, keys and bytes, and a flat array of database, key and bytes.
    private func sizes() {
        guard let number = parseInteger(arguments[2]), var cursor = KeyCursor(number: UInt64(bitPattern: number)) else {
            return replyError("ERR invalid cursor")
        }
        var slots: [Int: (keys: Int, bytes: Int)] = [:]
        var large: [(database: Int, key: [UInt8], bytes: Int)] = []
        machine.measureKeys(from: &cursor, count: ReshardingCommands.measuredKeysMax) { key, database, bytes in
            let slot: Int = machine.sharding.rules.slot(of: key)
            slots[slot] = ((slots[slot]?.keys ?? 0) + 1, (slots[slot]?.bytes ?? 0) + bytes)
            if bytes >= ReshardingCommands.largeKeyBytes {
                large.append((database, key.slice(0, min(key.count, 1024)).array, bytes))
            }
        }
        let writer: ReplyWriter = connection.writer
        writer.array(3)
        writer.integer(Int64(cursor.number))
        writer.array(3 * slots.count)
        for (slot, size) in slots.ordered(by: { $0.key < $1.key }) {
            for value in [slot, size.keys, size.bytes] { writer.integer(value) }
        }
        writer.array(3 * large.count)
        for (database, key, bytes) in large {
            writer.integer(database)
            key.withView { writer.bulk($0) }
            writer.integer(bytes)
        }
    }

    private static let help: [String] = [
        "ABORT", "    Abort the move that this shard is in, or on a node of shard 0, a change of the placement rules.",
        "ADD <shard>", "    On a node of shard 0: add a shard whose nodes were started with --new-shard.",
        "DESCRIBE <shard>", "    For kvctl: return what this shard knows about a lost one.",
        "DROP <slot-map>", "    For kvctl, on a node of shard 0: remove the last shard, which is lost and owns no slots.",
        "ENABLE", "    Make an unsharded cluster shard 0 of one, permanently.",
        "LINKS <shard>", "    Return which nodes of another shard reach this node, and why others don't.",
        "MOVE <slots> <target> [RATE <bytes-per-second>] [MAXPAUSE <milliseconds>]",
        "    Start moving slots of this shard, such as 0-99,512, and return the move's ID.",
        "PLACE (PIN <pattern> <tag> | SPREAD <pattern> | REMOVE <pattern>) ...",
        "    On a node of shard 0: start changing the placement rules, and return the change's ID.",
        "PREFIXES <cursor>", "    Return the number and size of the next keys by prefix.",
        "REMOVE", "    Remove this shard, which must be the last one and own no slots.",
        "REPLACE <order>", "    For kvctl: cut a lost shard off, and accept its replacement.",
        "RULES", "    Return the placement rules, and their current or last change.",
        "SIZES <cursor>", "    Return the number and size of the next keys by slot, and the large keys among them.",
        "STATUS", "    Return this shard's slots, and its current or last move.",
        "WORKLOAD [RESET]", "    Return which keys this node has seen used together, or forget that.",
    ]
}
