import Base
import ReferenceModel

/// Compares commands across shards with the reference model, which knows nothing of shards.
///
/// The shards have no common log that would give the order of commands. So each connection uses keys of its own, and has its own
/// model. Some of these keys have the other applications' hash tags, and so meet their locks and moves.
final class ModelApplication: Application {
    override class var name: String { "model" }

    /// By client: the keys of its current connection.
    private var keySets: [Int: PrivateKeys] = [:]

    /// The model has no eviction.
    override func addClients() { if options.evictionPolicies.isEmpty { addClients(3) } }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        guard !link.pipes[0].isUnused, let keys = keySets[client.index] else {
            let keys: PrivateKeys = PrivateKeys(client, owner: link.number, tags: tags + otherTags, hasJSON: hasJSON(link))
            if options.dropsOnceReplies { _ = keys.execute(.command(["KV.SET-PARAMETER", "once-max-replies", "1"])) }
            keySets[client.index] = keys
            client.send("HELLO \(keys.usesRESP3 ? 3 : 2)", .setup, to: buffer)
            // A connection must read its own writes in every mode, and nothing else writes these keys.
            client.send("KV.CONSISTENCY " + keys.choice(["LINEARIZABLE", "LOCAL"]), .setup, to: buffer)
            return client.send("SELECT \(keys.database)", .setup, to: buffer)
        }
        for _ in 0..<keys.number(1...3) { sendStep(keys, to: buffer) }
    }

    /// Whether all shards have the JSON commands.
    private func hasJSON(_ link: Link) -> Bool {
        guard let node = link.machines[1].flatMap({ machines[$0].node }), node.machine.clusterVersion >= .json else {
            return false
        }
        return options.shards.allSatisfy { shard in
            world.group(shard).contains { $0.node?.machine.clusterVersion ?? .first >= .json }
        }
    }

    private func sendStep(_ keys: PrivateKeys, to buffer: ByteBuffer) {
        if keys.oneIn(6) { return sendElementStep(keys, to: buffer) }
        var commands: [PrivateKeys.Command] = [keys.drawCommandOrScript()]
        switch keys.number(0...7) {
        case 0...2:
            commands += (0..<keys.number(0...3)).map { _ in keys.drawCommandOrScript() }
            sendTransaction(commands, keys, to: buffer)
        case 3:
            let once: Words = ["KV.ONCE", keys.client.nextToken()]
            for _ in 0..<keys.number(1...2) {
                send(PrivateKeys.Command(modelled: once + commands[0].modelled, sent: once + commands[0].sent), keys, to: buffer)
            }
        default: send(commands[0], keys, to: buffer)
        }
        if let key = commands.flatMap(\.keys).last, keys.oneIn(2) { send(keys.readBack(key), keys, to: buffer) }
    }

    private func sendElementStep(_ keys: PrivateKeys, to buffer: ByteBuffer) {
        let draw: ElementDraw = ElementDraw(keys)
        for words in draw.filling() { send(keys.command(words), keys, to: buffer) }
        let command: PrivateKeys.Command = keys.command(draw.command())
        // Outside of a transaction, a blocking command could wait for good.
        if Wait(command.modelled) != nil || keys.oneIn(4) {
            sendTransaction([command] + (keys.oneIn(2) ? [keys.drawCommandOrScript()] : []), keys, to: buffer)
        } else {
            send(command, keys, to: buffer)
        }
        send(keys.readBack(keys.choice(command.keys)), keys, to: buffer)
    }

    private func send(_ command: PrivateKeys.Command, _ keys: PrivateKeys, to buffer: ByteBuffer) {
        send(command.sent, as: .command(command.modelled), keys, to: buffer)
    }

    private func sendTransaction(_ commands: [PrivateKeys.Command], _ keys: PrivateKeys, to buffer: ByteBuffer) {
        let watches: Bool = keys.oneIn(3)
        if watches {
            let change: PrivateKeys.Command = keys.drawCommandOrScript()
            send(keys.command(["WATCH"] + change.keys + commands[0].keys), keys, to: buffer)
            if keys.oneIn(2) { send(change, keys, to: buffer) }
        }
        let id: String? = keys.oneIn(4) ? keys.client.nextToken() : nil
        // KV.ONCE can't repeat a local command.
        let locals: LocalCommandDraw? = id == nil && keys.oneIn(3) ? LocalCommandDraw(keys, among: commands.count) : nil
        let queued: [Words] = commands.map(\.sent)
        for words in [["MULTI"]] + (locals?.insert(into: queued) ?? queued) { keys.client.send(words, .queued, to: buffer) }
        let content: StoreOperation.Content = .transaction(commands.map(\.modelled), watches: watches, onceID: id)
        send((id.map { ["KV.ONCE", $0] } ?? []) + ["EXEC"], as: content, with: locals, keys, to: buffer)
        if let locals { send(["CLIENT", "GETNAME"], from: keys.client, to: buffer, locals.checkName) }
    }

    private func send(
        _ words: Words, as content: StoreOperation.Content, with locals: LocalCommandDraw? = nil, _ keys: PrivateKeys,
        to buffer: ByteBuffer
    ) {
        let skipped: UInt64 = world.skippedTime.rawValue + world.jumpedMicroseconds
        let check: Client.Expectation = .checked { [unowned self, unowned keys] reply throws(Violation) in
            note("client \(keys.client.index): \(content) → \(reply)")
            world.statistics.applicationReplies += 1
            // A refused WATCH may hold for some of its keys, and a KV.ONCE id may expire when time jumps.
            if words[0] == "WATCH" && world.isRefusal(reply)
                || words[0] == "KV.ONCE" && world.skippedTime.rawValue + world.jumpedMicroseconds > skipped
            {
                return connections.disconnect(keys.client)
            }
            try compare(reply, with: content, locals, keys)
        }
        keys.client.send(words, check, to: buffer)
    }

    private func compare(_ reply: Reply, with content: StoreOperation.Content, _ locals: LocalCommandDraw?, _ keys: PrivateKeys)
        throws(Violation)
    {
        if case .transaction(_, true, _) = content, world.isRefusal(reply) || reply == .null && mayLoseWatches {
            _ = keys.execute(.command(["UNWATCH"]))
            return
        }
        if world.isRefusal(reply) { return }
        var answer: Answer = keys.execute(content)
        if let locals, case .array(let answers) = answer { answer = .array(locals.commit(with: answers)) }
        let typed: TypedReply = TypedReply(reply: keys.modelled(reply), types: keys.client.reader.types.view.array)
        if typed.matches(answer, usesRESP3: keys.usesRESP3) { return }
        // `LimitsApplication` lowers the limit in these runs.
        if options.availabilityCheck == nil, reply.isError("OOM the replies of a command across shards") { return }
        throw Violation(.reply, "client \(keys.client.index) gets \(typed) for \(content), but the model has \(answer)")
    }

    /// Whether EXEC may return nil although no watched key has changed: after a move, a long absence of its node, or a
    /// command that was refused at a limit.
    private var mayLoseWatches: Bool { options.movesSlots || options.availabilityCheck == nil || options.cutsLeaderLink }
}
