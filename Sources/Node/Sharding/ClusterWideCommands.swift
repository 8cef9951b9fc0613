import Base
import Database
import RESP

/// Commands that involve all shards: those that every shard executes (`ReplyMerge`), and changes of settings, which shard 0 passes on.
/// The connection is idle when one begins, and its later commands wait for the reply.
final class ClusterWideCommands: NodeComponent {
    /// A write in this node's own shard. Its item names a connection that does not exist, so that the reply comes here.
    private struct OwnWrite {
        let number: UInt64
        let reply: ByteBuffer = ByteBuffer()
        /// `Replica.generation` and the entry when its execution began.
        var executed: (generation: UInt64, entry: LogIndex)?
        let completion: (ByteView?) -> Void
    }

    /// A change that shard 0 has committed, and whose reply waits for the other shards.
    private struct Change {
        let connection: ConnectionID
        let version: UInt64
        let reply: [UInt8]
        let deadline: Instant
        /// The code of a library that a Cluster client has tried to load, and whose name was taken.
        var existingLibrary: [UInt8]?
    }

    private static let ownWriteMark: UInt64 = 1 << 62
    /// A setting is one item, and is not sent in fragments.
    private static let settingBytesMax: Int = 64 << 20

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let space: DiskSpace
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let links: ShardLinks
    private let forwarder: Forwarder
    private let reads: GuestReads
    private var ownWrites: [OwnWrite] = []
    private var changes: [Change] = []
    private let scratch: Arguments = Arguments()

    init(
        _ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ space: DiskSpace, _ clients: ClientTable,
        _ recorder: CommandRecorder, _ links: ShardLinks, _ forwarder: Forwarder, _ reads: GuestReads
    ) {
        (self.context, self.replica, self.proposer, self.space, self.clients) = (context, replica, proposer, space, clients)
        (self.recorder, self.links, self.forwarder, self.reads) = (recorder, links, forwarder, reads)
    }

    /// Takes a command whose placement is `allShards` or `setting`.
    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch {
        if !connection.isIdle { return .mustWait }
        let isSetting: Bool = command.placement == .setting
        if let error = refusal(of: command, arguments, in: isSetting ? [.first] : links.slots.shards) {
            return clients.refuseInOrder(connection, error)
        }
        // A shard that is missing would execute the write whenever it returns, long after the others.
        if !isSetting && command.scope == .write && forwarder.sessions.contains(where: { $0.unavailableSince != nil }) {
            return .noCapacity
        }
        connection.beginReply()
        recorder.noteDispatched(command, arguments, from: connection)
        recorder.deferReply(command.index, arguments, connection)
        if isSetting { change(command, arguments.copies, for: connection) } else { askAll(command, arguments, for: connection) }
        return .taken
    }

    /// Changes a setting on behalf of a local command.
    ///
    /// - Parameter words: a command, or an internal command that replaces the users.
    func changeSetting(_ words: [[UInt8]], for connection: ClientConnection) {
        guard let command = replica.table.find(ByteView("kv.set-parameter")) else { unreachable("every version has parameters") }
        scratch.replace(with: words)
        if let error = refusal(of: command, scratch, in: [.first]) { return clients.replyError(connection, error) }
        change(command, words, for: connection)
    }

    private func refusal(of command: Command, _ arguments: Arguments, in shards: [ShardID]) -> String? {
        if arguments.byteCount > ClusterWideCommands.settingBytesMax {
            return "ERR a command for all shards has at most \(ClusterWideCommands.settingBytesMax) bytes; it was not executed"
        }
        // `change` adds one argument.
        if arguments.count >= CommandBatch.argumentsMax {
            return "ERR a command for all shards has at most \(CommandBatch.argumentsMax - 1) arguments; it was not executed"
        }
        return shards.lazy.compactMap { [self] shard in
            guard let session = forwarder[shard] else {
                return replica.isRefusingCommands ? replica.refusal : space.refusal(of: command, arguments)
            }
            return forwarder.refusal(
                by: session, bytes: arguments.byteCount, isWrite: command.scope == .write,
                mayGrow: space.mayGrow(command, arguments))
        }.first
    }

    // MARK: commands for all shards

    private func askAll(_ command: Command, _ arguments: Arguments, for connection: ClientConnection) {
        connection.waiting = .shards
        let id: ConnectionID = connection.id
        var replies: [[UInt8]] = Array(repeating: [], count: links.slots.shardCount)
        var (missing, bytes): (Int, Int) = (replies.count, 0)
        for shard in links.slots.shards {
            let completion: (ByteView?) -> Void = { [unowned self] reply in
                guard let reply else { return giveUp(on: id) }
                bytes += reply.count
                replies[shard.rawValue] = bytes <= clients.memoryLimit ? reply.array : tooLargeError
                missing -= 1
                if missing > 0 { return }
                let (merge, isExecuted): (ReplyMerge, Bool) = (
                    ReplyMerge(command), replies.contains { $0.first == UInt8(ascii: "+") }
                )
                // An error would say that nothing was executed.
                if isExecuted && replies.contains(where: { $0.first == UInt8(ascii: "-") }) { return giveUp(on: id) }
                finish(id) { merge.write(replies, replica.machine, random: context.random.next(), to: $0) }
            }
            if command.scope == .write {
                write(.command, command, arguments, in: shard, for: connection, completion)
            } else {
                read(command, arguments, in: shard, for: connection, completion)
            }
        }
    }

    /// Only a read's replies can be that large.
    private var tooLargeError: [UInt8] {
        Array("-\(Execution.replyTooLarge(limit: clients.memoryLimit, wasExecuted: false))\r\n".utf8)
    }

    private func read(
        _ command: Command, _ arguments: Arguments, in shard: ShardID, for connection: ClientConnection,
        _ completion: @escaping (ByteView?) -> Void
    ) {
        if let session = forwarder[shard] {
            return session.addRead(
                arguments, request(command, connection, completion), of: connection, version: .two, options: [])
        }
        let item: ByteBuffer = ByteBuffer()
        GuestReads.appendItem(arguments, of: connection, version: .two, options: [], to: item)
        let request: GuestReads.Request = GuestReads.Request(
            items: withExtendedLifetime(item) { item.view.array }, replyBytesMax: clients.memoryLimit, unsentBytes: { 0 },
            answer: { reply, _ in completion(reply.dropFirst(4)) })
        reads.submit(request, of: context.id)
    }

    private func write(
        _ kind: CommandBatch.ItemKind, _ command: Command, _ arguments: Arguments, in shard: ShardID,
        for connection: ClientConnection,
        _ completion: @escaping (ByteView?) -> Void
    ) {
        if let session = forwarder[shard] {
            return session.addWrite(kind, arguments, request(command, connection, completion), of: connection)
        }
        CommandBatch.appendItem(
            kind, database: connection.database, connection: connection.id.rawValue | ClusterWideCommands.ownWriteMark,
            version: connection.version, user: connection.login.user, arguments: arguments, to: proposer.queue.openBuffer)
        proposer.itemAdded()
        ownWrites.append(OwnWrite(number: proposer.lastNumber, completion: completion))
    }

    private func request(_ command: Command, _ connection: ClientConnection, _ completion: @escaping (ByteView?) -> Void)
        -> ShardSession.Request
    {
        var request: ShardSession.Request = ShardSession.Request(
            connection: connection.id, command: command, taken: context.now.instant)
        request.completion = completion
        return request
    }

    /// The writer for an item of this node, if it is one of `ownWrites`.
    func writer(for item: StateMachine.Item, on machine: StateMachine) -> ReplyWriter? {
        guard let position = ownWrites.firstIndex(where: { $0.number == item.number }) else { return nil }
        ownWrites[position].executed = (replica.generation, machine.appliedIndex.next)
        return ReplyWriter(ownWrites[position].reply, version: item.version)
    }

    // MARK: settings

    private func change(_ command: Command, _ words: [[UInt8]], for connection: ClientConnection) {
        connection.waiting = .shards
        let id: ConnectionID = connection.id
        // A Cluster client sends FUNCTION LOAD and DELETE to every master, but the first one has changed all shards.
        let mayBeRepeated: Bool = connection.listener == .cluster
        let library: [UInt8]? = mayBeRepeated && command.fullName == "function|load" ? words.last : nil
        scratch.replace(with: [[InternalCommand.changeSetting.rawValue]] + words)
        write(.internalCommand, command, scratch, in: .first, for: connection) { [unowned self] reply in
            guard let reply, let end = reply.firstIndex(of: 0x0A), end > 2, let version = parseInteger(reply.slice(1, end - 2))
            else { return giveUp(on: id) }
            var result: [UInt8] = reply.dropFirst(end + 1).array
            if mayBeRepeated && command.fullName == "function|delete" && result.starts(with: "-ERR Library not found".utf8) {
                result = Array("+OK\r\n".utf8)
            }
            let existing: [UInt8]? = result.starts(with: "-ERR Library '".utf8) ? library : nil
            // A command that fails changes nothing, so it need not wait.
            let awaited: UInt64 = result.first == UInt8(ascii: "-") && existing == nil ? 0 : UInt64(clamping: version)
            changes.append(
                Change(
                    connection: id, version: awaited, reply: result,
                    deadline: context.now.instant + context.options.noLeaderGrace, existingLibrary: existing
                ))
        }
    }

    private func shards(lacking version: UInt64) -> [ShardID] {
        links.slots.shards.filter { shard in
            if shard == context.id.shard { return replica.machine.shard?.record.settingsVersion ?? 0 < version }
            return shard != .first && links[shard].settingsVersion < version
        }
    }

    /// Returns false while the change must wait.
    private func answerIfDone(_ change: Change) -> Bool {
        let lacking: [ShardID] = shards(lacking: change.version)
        if !lacking.isEmpty && context.now.instant < change.deadline { return false }
        finish(change.connection) { writer in
            let name: [UInt8]? = change.existingLibrary?.withView(nameOfLoadedLibrary)
            if lacking.isEmpty, let name { return name.withView { writer.bulk($0) } }
            if lacking.isEmpty || change.existingLibrary != nil && name == nil {
                return change.reply.withView { writer.preformatted($0) }
            }
            writer.error(
                text: "ERR the change is committed, but these shards have not confirmed it: "
                    + "\(lacking.map(\.description).joined(separator: ", ")); each applies it as soon as it is available")
        }
        return true
    }

    /// Nil unless this node has a library with exactly this code.
    private func nameOfLoadedLibrary(_ source: ByteView) -> [UInt8]? {
        var header: ScriptHeader = ScriptHeader()
        guard ScriptHeader.readLibrary(source, into: &header) == nil else { return nil }
        let key: [UInt8] = [UInt8(ascii: "f")] + header.name
        return key.withView { replica.machine.execution.systemValue(.script, $0) }?.equals(source) == true ? header.name : nil
    }

    // MARK: finishing

    func beforeProposing() {
        if !ownWrites.isEmpty { completeOwnWrites() }
        if !changes.isEmpty { changes.removeAll(where: answerIfDone) }
    }

    func afterProposing() {
        // The reply of a write that is given up may still be written, so its buffer stays.
        if !ownWrites.isEmpty && replica.isRefusingCommands { for write in ownWrites { write.completion(nil) } }
        if clients.hasResumable && !clients.isDispatchSuspended { context.isTurnWanted = true }
    }

    var activeDeadline: Instant { changes.first?.deadline ?? .never }

    private func completeOwnWrites() {
        let machine: StateMachine = replica.machine
        while let write = ownWrites.first, write.number <= proposer.queue.appliedThrough {
            // Otherwise a state file has replaced the execution.
            let isExecuted: Bool = write.executed?.generation == replica.generation
            if isExecuted, let entry = write.executed?.entry, machine.appliedIndex < entry { return }
            ownWrites.removeFirst()
            withExtendedLifetime(write) { write.completion(isExecuted ? write.reply.view : nil) }
        }
    }

    func finish(_ id: ConnectionID, _ reply: (ReplyWriter) -> Void) {
        guard let connection = clients.open(id.rawValue) else { return }
        let start: Int = connection.output.count
        reply(connection.writer)
        clients.countIfError(connection, from: start)
        recorder.noteDeferredReply(connection, from: start)
        if connection.routing?.closesAfterReply == true { clients.closeAfterReply(connection) }
        clients.endWait(connection)
    }

    func giveUp(on id: ConnectionID) {
        guard let connection = clients.open(id.rawValue) else { return }
        context.log(.warning, "closed client \(connection.address): it is unknown whether all shards have executed its command")
        clients.closeForUnknownOutcome(connection)
    }

    var isIdle: Bool { ownWrites.isEmpty && changes.isEmpty }
    var leak: String? { isIdle ? nil : "commands for all shards" }
}
