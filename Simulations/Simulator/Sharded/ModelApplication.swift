import Base
import Database
import ReferenceModel

/// Compares commands across shards with the reference model, which knows nothing of shards.
///
/// The shards have no common log that would give the order of commands. So each connection uses keys of its own, and has its own
/// model. Some of these keys have the other applications' hash tags, and so meet their locks and moves.
final class ModelApplication: Application {
    override class var name: String { "model" }

    /// What has happened since a WATCH, besides the changes that the model knows.
    private final class Watch {
        let layout: LayoutHistory.Watch
        /// A script or XREADGROUP may have run on copies of keys from several shards.
        var followsCopy: Bool = false
        var followsRefusal: Bool = false

        init(_ layout: LayoutHistory.Watch) { self.layout = layout }
    }

    /// A little less than the ten minutes for which an id is kept at least.
    private static let onceMicroseconds: UInt64 = 570_000_000

    /// By client: the keys of its current connection.
    private var keySets: [Int: PrivateKeys] = [:]

    /// The model has no eviction.
    override func addClients() { if options.evictionPolicies.isEmpty { addClients(3) } }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        guard !link.pipes[0].isUnused, let keys = keySets[client.index] else {
            let keys: PrivateKeys = PrivateKeys(client, owner: link.number, tags: tags + otherTags)
            if options.dropsOnceReplies { _ = keys.execute(.command(["KV.SET-PARAMETER", "once-max-replies", "1"])) }
            keySets[client.index] = keys
            client.send("HELLO \(keys.usesRESP3 ? 3 : 2)", .setup, to: buffer)
            // A connection must read its own writes in every mode, and nothing else writes these keys.
            client.send("KV.CONSISTENCY " + keys.choice(["LINEARIZABLE", "LOCAL"]), .setup, to: buffer)
            return client.send("SELECT \(keys.database)", .setup, to: buffer)
        }
        for _ in 0..<keys.number(1...3) { sendStep(keys, to: buffer) }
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

    /// Watches the keys of a transaction and of another command, and may send that.
    private func sendWatch(before first: PrivateKeys.Command, _ keys: PrivateKeys, to buffer: ByteBuffer) -> Watch? {
        guard let origin = origin(of: keys.client) else { return nil }
        let change: PrivateKeys.Command = keys.drawCommandOrScript()
        let command: PrivateKeys.Command = keys.command(["WATCH"] + change.keys + first.keys)
        let watch: Watch = Watch(world.layouts.beginWatch(of: Array(command.sent.dropFirst()), at: origin))
        send(command, keys, to: buffer)
        if keys.oneIn(2) { return watch }
        let copies: Bool =
            change.sent[0] == "EVAL" || change.sent[0] == "XREADGROUP" && options.enables(rareBranch: "elementsCopied")
        watch.followsCopy = copies && Set(change.keys).count > 1
        send(change.sent, as: .command(change.modelled), under: watch, keys, to: buffer)
        return watch
    }

    private func sendTransaction(_ commands: [PrivateKeys.Command], _ keys: PrivateKeys, to buffer: ByteBuffer) {
        let watch: Watch? = keys.oneIn(3) ? sendWatch(before: commands[0], keys, to: buffer) : nil
        let id: String? = keys.oneIn(4) ? keys.client.nextToken() : nil
        // KV.ONCE can't repeat a local command.
        let locals: LocalCommandDraw? = id == nil && keys.oneIn(3) ? LocalCommandDraw(keys, among: commands.count) : nil
        let queued: [Words] = commands.map(\.sent)
        for words in [["MULTI"]] + (locals?.insert(into: queued) ?? queued) { keys.client.send(words, .queued, to: buffer) }
        let content: StoreOperation.Content = .transaction(commands.map(\.modelled), watches: watch != nil, onceID: id)
        send((id.map { ["KV.ONCE", $0] } ?? []) + ["EXEC"], as: content, with: locals, under: watch, keys, to: buffer)
        if let locals { send(["CLIENT", "GETNAME"], from: keys.client, to: buffer, locals.checkName) }
    }

    private func send(
        _ words: Words, as content: StoreOperation.Content, with locals: LocalCommandDraw? = nil, under watch: Watch? = nil,
        _ keys: PrivateKeys, to buffer: ByteBuffer
    ) {
        let skipped: UInt64 = skippedMicroseconds
        let check: Client.Expectation = .checked { [unowned self, unowned keys] reply throws(Violation) in
            note("client \(keys.client.index): \(content) → \(reply)")
            world.statistics.applicationReplies += 1
            // A refused WATCH may hold for some of its keys.
            if words[0] == "WATCH" && world.isRefusal(reply) { return connections.disconnect(keys.client) }
            // The model's clock stands still, so it keeps every id.
            if words[0] == "KV.ONCE",
                world.tolerates(.modelledIDExpired, if: skippedMicroseconds - skipped > Self.onceMicroseconds)
            {
                return connections.disconnect(keys.client)
            }
            if let watch, try takeAbort(reply, of: content, under: watch, keys) { return }
            try compare(reply, with: content, locals, keys)
        }
        keys.client.send(words, check, to: buffer)
    }

    private var skippedMicroseconds: UInt64 { world.skippedTime.rawValue / 1_000 + world.jumpedMicroseconds }

    /// Returns false unless the reply ends a watch without executing the transaction.
    private func takeAbort(_ reply: Reply, of content: StoreOperation.Content, under watch: Watch, _ keys: PrivateKeys)
        throws(Violation) -> Bool
    {
        guard case .transaction = content else {
            watch.followsRefusal = world.isRefusal(reply)
            return false
        }
        if reply != .null && !world.isRefusal(reply) { return false }
        let isIntact: Bool = keys.execute(.transaction([], watches: true, onceID: nil)) == .array([])
        if reply != .null || !isIntact || world.tolerates(.watchedWriteUndone, if: watch.followsRefusal) { return true }
        if world.tolerates(.watchBrokenByCopy, if: watch.followsCopy) { return true }
        if let excuse = world.layouts.excuse(for: watch.layout) { return world.tolerates(excuse) }
        throw Violation(.transaction, "client \(keys.client.index) gets nil for \(content), but no watched key has changed")
    }

    private func compare(_ reply: Reply, with content: StoreOperation.Content, _ locals: LocalCommandDraw?, _ keys: PrivateKeys)
        throws(Violation)
    {
        if world.isRefusal(reply) { return }
        var answer: Answer = keys.execute(content)
        if let locals, case .array(let answers) = answer { answer = .array(locals.commit(with: answers)) }
        let typed: TypedReply = TypedReply(reply: keys.modelled(reply), types: keys.client.reader.types.view.array)
        if typed.matches(answer, usesRESP3: keys.usesRESP3) { return }
        throw Violation(.reply, "client \(keys.client.index) gets \(typed) for \(content), but the model has \(answer)")
    }
}
