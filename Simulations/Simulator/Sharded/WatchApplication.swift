import Base

/// Clients watch, change and read a few shared keys of all shards. EXEC must abort if a watched key has changed, and may abort
/// otherwise only for a reason that the manual names.
final class WatchApplication: Application {
    override class var name: String { "watches" }

    /// A command or transaction that may change keys. Its times are values of `clock`.
    private final class Write {
        enum Outcome {
            case unknown
            case refused
            case changed([String])
        }

        let targets: [String]
        /// The home of a command across shards may execute it, and then undo it.
        let isGathered: Bool
        /// The watches of an EXEC.
        let watches: [Watch]
        let sentAt: Int
        var answeredAt: Int = .max
        var outcome: Outcome = .unknown

        init(_ targets: [String], isGathered: Bool, watches: [Watch] = [], at time: Int) {
            self.targets = targets
            self.isGathered = isGathered
            self.watches = watches
            sentAt = time
        }

        func hasChanged(_ key: String) -> Bool { if case .changed(let keys) = outcome { keys.contains(key) } else { false } }

        /// Whether it has changed one of these keys after its watch had begun.
        func follows(_ watches: [Watch]) -> Bool { watches.contains { $0.answeredAt < sentAt && hasChanged($0.key) } }
    }

    private final class Watch {
        let key: String
        let layout: LayoutHistory.Watch
        let sentAt: Int
        var answeredAt: Int = .max
        /// What a read after WATCH has found.
        var value: Reply?

        init(_ key: String, _ layout: LayoutHistory.Watch, at time: Int) {
            self.key = key
            self.layout = layout
            sentAt = time
        }
    }

    private static let script: String = "redis.call('SET',KEYS[2],ARGV[1]) return redis.call('EXISTS',KEYS[1])"

    private var members: [Client] = []
    private var keys: [String] = []
    /// Counts the commands and replies, and so orders them.
    private var clock: Int = 0
    private var writes: [Write] = []
    /// The transactions that have returned nil. They are judged at the end, when the outcomes of the concurrent writes are known.
    private var aborted: [(exec: Write, excuse: Tolerance?, time: Instant)] = []
    /// By connection.
    private var watches: [Int: [Watch]] = [:]
    /// By client: its last write, and the key that it was woken for.
    private var lastWrites: [Int: Write] = [:]
    private var aimedKeys: [Int: String] = [:]

    /// A restored cluster may have these keys, and unfinished writes to them.
    override func addClients() {
        if world.startingPoint != nil { return }
        members = addClients(4)
        keys = (0..<5).map { _ in newKey(members[0]) }
    }

    override func pause(of client: Client) -> Nanoseconds {
        watches[client.connection] == nil ? options.thinkTime : Nanoseconds(options.thinkTime.rawValue / 3)
    }

    private func tick() -> Int {
        clock += 1
        return clock
    }

    /// Half of the keys meet the other applications' locks and moves.
    private func newKey(_ client: Client) -> String {
        "watched:\(client.nextToken())" + (client.random.chance(1, in: 2) ? client.random.choice(of: tags + otherTags) : "")
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        // A write without a reply may take effect at any later time, and so would excuse every nil.
        if let lost = lastWrites.removeValue(forKey: client.index), lost.answeredAt == .max {
            keys = keys.map { lost.targets.contains($0) ? newKey(client) : $0 }
        }
        var chosen: [String] = keys
        client.random.permute(&chosen)
        let aimed: String? = aimedKeys.removeValue(forKey: client.index)
        if let aimed { chosen = [aimed] + chosen.filter { $0 != aimed } }
        let isWatching: Bool = watches[client.connection] != nil
        switch aimed == nil ? client.random.index(below: 12) : isWatching ? 11 : 0 {
        case ..<(isWatching ? 1 : 4): write(chosen[0], chosen[1], from: client, to: buffer)
        case 1: unwatch(from: client, to: buffer)
        case 3... where isWatching: execute(writing: chosen[0], chosen[1], from: client, to: buffer)
        default: watch(Array(chosen.prefix(1 + client.random.index(below: isWatching ? 1 : 3))), link, from: client, to: buffer)
        }
    }

    // MARK: writes

    private func write(_ key: String, _ other: String, from client: Client, to buffer: ByteBuffer) {
        let value: String = client.nextToken()
        // Without the reply that the last field names, the command has changed nothing.
        let forms: [(words: [String], targets: [String], isGathered: Bool, success: Reply?)] = [
            (["SET", key, value], [key], false, .ok), (["SET", key, value, "NX"], [key], false, .ok),
            (["APPEND", key, value], [key], false, nil), (["DEL", key], [key], false, .integer(1)),
            (["MSET", key, value, other, value], [key, other], false, .ok), (["RENAME", other, key], [key, other], true, .ok),
            (["RENAME", key, other], [key, other], true, .ok), (["COPY", other, key, "REPLACE"], [key], true, .integer(1)),
            (["EVAL", Self.script, "2", other, key, value], [key], true, nil), (["EXEC"], [key], false, nil),
        ]
        var form: (words: [String], targets: [String], isGathered: Bool, success: Reply?) = client.random.choice(of: forms)
        // EXEC would end the connection's own watches.
        if form.words == ["EXEC"] && watches[client.connection] != nil { form = forms[0] }
        let write: Write = add(Write(form.targets, isGathered: form.isGathered, at: tick()), of: client)
        let check: (Reply?) throws(Violation) -> Void = { [unowned self, form] reply throws(Violation) in
            write.answeredAt = tick()
            write.outcome = reply.map { .changed($0 == form.success ?? $0 ? form.targets : []) } ?? .refused
            if let reply, reply.isError && !reply.isError("ERR no such key") || reply == .null && form.success == nil {
                throw unexpected(reply, to: form.words[0])
            }
        }
        if form.words != ["EXEC"] { return send(form.words, from: client, to: buffer, check) }
        // If the key was missing, no value shows this change.
        sendTransaction([["SET", key, value], ["EXISTS", other], ["DEL", key]], from: client, to: buffer, check)
    }

    private func add(_ write: Write, of client: Client) -> Write {
        writes.append(write)
        lastWrites[client.index] = write
        return write
    }

    // MARK: watches

    private func watch(_ keys: [String], _ link: Link, from client: Client, to buffer: ByteBuffer) {
        let origin: Machine = machines[link.machines[1] ?? 0]
        let added: [Watch] = keys.map { Watch($0, world.layouts.beginWatch(of: [$0], at: origin), at: tick()) }
        watches[client.connection, default: []] += added
        send(["WATCH"] + keys, from: client, to: buffer) { [unowned self, unowned client] reply throws(Violation) in
            // A refused WATCH may hold for some of its keys.
            guard let reply else { return connections.disconnect(client) }
            if reply != .ok { throw unexpected(reply, to: "WATCH") }
            for watch in added { watch.answeredAt = tick() }
        }
        if client.random.chance(1, in: 3) { return }
        send(["MGET"] + keys, from: client, to: buffer) { reply in
            for (watch, value) in zip(added, reply?.elements ?? []) { watch.value = value }
        }
    }

    /// The connection's next transaction must not depend on these watches.
    private func unwatch(from client: Client, to buffer: ByteBuffer) {
        watches[client.connection] = nil
        let discards: Bool = client.random.chance(1, in: 2)
        if discards { client.send("MULTI", .queued, to: buffer) }
        send([discards ? "DISCARD" : "UNWATCH"], from: client, to: buffer) { [unowned self, unowned client] reply in
            if reply != .ok { connections.disconnect(client) }
        }
    }

    private func execute(writing key: String, _ other: String, from client: Client, to buffer: ByteBuffer) {
        let watched: [Watch] = watches.removeValue(forKey: client.connection) ?? []
        let value: String = client.nextToken()
        let forms: [(words: [String], targets: [String])] = [
            (["SET", key, value], [key]), (["SET", watched[0].key, value], [watched[0].key]), (["EXISTS", key], []),
            (["MSET", key, value, other, value], [key, other]), (["EVAL", Self.script, "2", other, key, value], [key]),
        ]
        let (words, targets): ([String], [String]) = client.random.choice(of: forms)
        // Without the read, only its watch makes the transaction lock a key.
        let reads: [[String]] = client.random.chance(1, in: 2) ? [["MGET"] + watched.map(\.key)] : []
        let exec: Write = add(Write(targets, isGathered: words[0] == "EVAL", watches: watched, at: tick()), of: client)
        sendTransaction(reads + [words], from: client, to: buffer) { [unowned self] reply throws(Violation) in
            exec.answeredAt = tick()
            exec.outcome = reply.map { .changed($0 == .null ? [] : targets) } ?? .refused
            guard let reply else { return }
            world.statistics.transactions += 1
            if reply == .null {
                world.statistics.lostWatches += 1
                return aborted.append((exec, watched.lazy.compactMap { self.world.layouts.excuse(for: $0.layout) }.first, time))
            }
            guard let replies = reply.elements, replies.count == reads.count + 1 else { throw unexpected(reply, to: "EXEC") }
            // As in Redis, a memory limit can refuse a script's first write after the transaction has begun.
            if words[0] == "EVAL" && replies[reads.count].isError("OOM ") && world.isRefusal(replies[reads.count]) {
                exec.outcome = .refused
            } else if replies.contains(where: \.isError) {
                throw unexpected(reply, to: "EXEC")
            }
            try checkCommit(exec, reading: reads.isEmpty ? [] : replies[0].items)
        }
        // Another client changes a watched key at about the same time, perhaps with a watch on what this one writes.
        if client.random.chance(1, in: 3), let rival = wake(oneOf: members.filter { $0 !== client }, within: commits(4)) {
            aimedKeys[rival.index] = client.random.choice(of: watched).key
        }
    }

    // MARK: checks

    private func checkCommit(_ exec: Write, reading values: [Reply]) throws(Violation) {
        let names: [String] = exec.watches.map(\.key)
        for (watch, value) in zip(exec.watches, values) where watch.value ?? value != value {
            throw Violation(.transaction, "the watch on \(watch.key) has held, but its value has become \(value)")
        }
        for other in writes where other !== exec && other.follows(exec.watches) {
            if other.answeredAt < exec.sentAt {
                throw Violation(.transaction, "the watches on \(names) have held, although \(other.targets) changed before EXEC")
            }
            if exec.follows(other.watches) {
                throw Violation(.transaction, "two transactions have each changed a key that the other one watches, of \(names)")
            }
        }
    }

    override func checkFinalState() throws(Violation) {
        let undoes: Bool = ["gatheredCommandsUndone", "transferAborted"].contains(where: options.enables(rareBranch:))
        for (exec, excuse, time) in aborted {
            var (hasChanged, wasUndone): (Bool, Bool) = (false, false)
            for watch in exec.watches {
                for other in writes
                where other !== exec && other.sentAt < exec.answeredAt && other.answeredAt > watch.sentAt
                    && other.targets.contains(watch.key)
                {
                    switch other.outcome {
                    case .unknown: hasChanged = true
                    case .refused: wasUndone = wasUndone || other.isGathered
                    case .changed(let keys) where keys.isEmpty: wasUndone = wasUndone || other.isGathered && undoes
                    case .changed: hasChanged = true
                    }
                }
            }
            if hasChanged || world.tolerates(.watchedWriteUndone, if: wasUndone) { continue }
            if let excuse, world.tolerates(excuse) { continue }
            throw Violation(
                .transaction, "EXEC has returned nil at \(seconds(time)), but none of \(exec.watches.map(\.key)) has changed")
        }
    }
}
