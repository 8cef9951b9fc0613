import Base
import Database
import RESP

/// Searches in all shards (docs/internals/search.md), and deletes the documents of FT.DROPINDEX DD.
final class SearchRounds {
    private enum Outcome {
        case reply((ReplyWriter) -> Void)
        /// The answers don't cover each slot exactly once, by the same rules and definitions.
        case mixed
    }

    /// FT.DROPINDEX DD.
    private struct Deletion {
        let index: [UInt8]
        let item: CommandBatch.Item
        /// It fails if no batch has been deleted by then.
        var deadline: Instant
        let finish: (ClientConnection) -> Void
    }

    private static let deletedPerRound: Int = 5000

    private let context: NodeContext
    private let replica: Replica
    private let links: ShardLinks
    private let bounced: BouncedCommands
    private let responder: Responder
    private let shards: ShardEndpoints
    private let rounds: ShardRounds

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ rounds: ShardRounds) {
        self.context = context
        replica = replication.replica
        links = replication.shardLinks
        bounced = clients.bounced
        responder = clients.responder
        shards = clients.endpoints
        self.rounds = rounds
    }

    /// Answers the connection's waiting request.
    func search(_ request: Request, for connection: ClientConnection) {
        let stored: StoredRequest = StoredRequest(request, from: shards.own.shard)
        ask(request.command, stored.words, item: stored.item, for: connection) { [unowned self] outcome, connection in
            guard case .reply(let write) = outcome else { return bounced.retry(stored, of: connection.id) }
            responder.endShardWait(of: connection.id, isRead: true) { write($0) }
        }
    }

    private func ask(
        _ command: Command, _ words: [[UInt8]], adding added: [UInt8] = [], item: CommandBatch.Item,
        for connection: ClientConnection, then finish: @escaping (Outcome, ClientConnection) -> Void
    ) {
        // Only FT.SEARCH takes more arguments.
        let sent: [[UInt8]] = command.arity < 0 ? words + [added] : words
        let parts: [ShardRounds.Part] = links.slots.owners.map { ShardRounds.Part(shard: $0, words: sent) }
        rounds.ask(parts, .read(.covered), of: command, item: item, for: connection) { [unowned self] answers, connection in
            if ShardRounds.mustRepeat(parts, answers, owners: links.slots.owners) { return finish(.mixed, connection) }
            if let error = answers.first(where: \.isError)?.reply {
                return finish(.reply { writer in error.withView { writer.preformatted($0) } }, connection)
            }
            // A shard that has not answered has lost its slots, but the others may have answered before they got them.
            if answers.contains(where: { $0.stamp == nil }) { return finish(.mixed, connection) }
            switch replica.machine.execution.searchEngine.merge(answers.map(\.reply)) {
            case .reply(let write): finish(.reply(write), connection)
            case .askAgain(let next) where added.isEmpty:
                ask(command, words, adding: next, item: item, for: connection, then: finish)
            case .askAgain, .mixed: finish(.mixed, connection)
            }
        }
    }

    // MARK: deleting

    /// Deletes an index's documents with ordinary commands of the client, so that its permissions, locks and moves apply. Calls
    /// `finish` afterwards, or ends the connection's wait with an error.
    func deleteDocuments(
        of index: [UInt8], item: CommandBatch.Item, for connection: ClientConnection,
        then finish: @escaping (ClientConnection) -> Void
    ) {
        find(Deletion(index: index, item: item, deadline: nextDeadline, finish: finish), for: connection)
    }

    private var nextDeadline: Instant { context.now.instant + context.options.noLeaderGrace }

    private func command(_ name: StaticString) -> Command {
        guard let command = replica.table.find(ByteView(name)) else { unreachable("a version with indexes has this command") }
        return command
    }

    private func find(_ deletion: Deletion, for connection: ClientConnection) {
        if context.now.instant > deletion.deadline {
            return fail(encodedError("ERR slots are moving; the index and some of its documents remain"), connection)
        }
        if let error = shards.refusal(by: links.slots.owners, bytes: 0, isWrite: true, mayGrow: false) {
            return fail(encodedError("ERR the index and some of its documents remain: \(error)"), connection)
        }
        let options: [String] = ["*", "nocontent", "limit", "0", "\(SearchRounds.deletedPerRound)"]
        let words: [[UInt8]] = [Array("ft.search".utf8), deletion.index] + options.map { Array($0.utf8) }
        ask(command("ft.search"), words, item: deletion.item, for: connection) { [unowned self] outcome, connection in
            guard case .reply(let write) = outcome else { return find(deletion, for: connection) }
            let buffer: ByteBuffer = ByteBuffer()
            write(ReplyWriter(buffer))
            var parser: ReplyParser = ReplyParser()
            let encoded: [UInt8] = withExtendedLifetime(buffer) { buffer.view.array }
            guard case .reply(.array(let found), _) = encoded.withView({ parser.next(in: $0) }) else {
                return fail(encoded, connection)
            }
            delete(found.compactMap { if case .bulk(let key) = $0 { key } else { nil } }, deletion, for: connection)
        }
    }

    private func delete(_ keys: [[UInt8]], _ deletion: Deletion, for connection: ClientConnection) {
        if keys.isEmpty { return deletion.finish(connection) }
        // A part is not sent in fragments, so long keys take more rounds.
        var room: Int = 512 << 10
        var batch: [[UInt8]] = []
        for key in keys where room > 0 {
            batch.append(key)
            room -= key.count
        }
        let owners: [ShardID] = batch.map { $0.withView(context.topology.owner(of:)) }
        let parts: [ShardRounds.Part] = links.slots.shards.filter(owners.contains).map { shard in
            ShardRounds.Part(shard: shard, words: [Array("unlink".utf8)] + zip(batch, owners).filter { $1 == shard }.map(\.0))
        }
        connection.shardRouting.repeatsBouncedParts = true
        rounds.ask(parts, .write, of: command("unlink"), item: deletion.item, for: connection) {
            [unowned self] answers, connection in
            connection.shardRouting.repeatsBouncedParts = false
            if let error = answers.first(where: \.isError) { return fail(error.reply, connection) }
            if answers.contains(where: \.isLocked) { return find(deletion, for: connection) }
            if batch.count == keys.count && keys.count < SearchRounds.deletedPerRound { return deletion.finish(connection) }
            var rest: Deletion = deletion
            rest.deadline = nextDeadline
            find(rest, for: connection)
        }
    }

    private func fail(_ error: [UInt8], _ connection: ClientConnection) {
        responder.endShardWait(of: connection.id) { writer in error.withView { writer.preformatted($0) } }
    }
}
