import Base
import Database
import RESP

/// Searches in all shards (docs/internals/search.md), and deletes the documents of FT.DROPINDEX DD.
final class SearchRounds {
    /// Gets the name of the index.
    typealias Finish = ([UInt8], ClientConnection) -> Void

    private enum Outcome {
        /// With one shard's part of it, unless it is an error.
        case reply((ReplyWriter) -> Void, part: [UInt8]? = nil)
        /// The answers don't cover each slot exactly once, by the same rules and definitions.
        case mixed
    }

    /// FT.DROPINDEX DD.
    private struct Deletion {
        var index: [UInt8]
        /// Set by the first search. `index` is then no alias.
        var definition: [UInt8]?
        let item: CommandBatch.Item
        /// It fails if no batch has been deleted by then.
        var deadline: Instant
        let finish: Finish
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

    /// Answers the connection's waiting request. A shard executes all searches of a MULTI block at one moment.
    func search(_ request: Request, for connection: ClientConnection) {
        let stored: StoredRequest = StoredRequest(request, from: shards.own.shard)
        let ranges: [Range<Int>]? = request.isBlock ? TransactionItem.Reader(request.arguments)?.ranges : nil
        let searches: [[[UInt8]]] = ranges?.map { Array(stored.words[$0]) } ?? [stored.words]
        ask(request.command, searches, item: stored.item, for: connection) { [unowned self] outcome, connection in
            guard case .reply(let write, _) = outcome else { return bounced.retry(stored, of: connection.id) }
            responder.endShardWait(of: connection.id, isRead: true) { write($0) }
        }
    }

    /// - Parameter added: for each search, what the earlier rounds have found; nil in the first one.
    private func ask(
        _ command: Command, _ searches: [[[UInt8]]], adding added: [[UInt8]]? = nil, item: CommandBatch.Item,
        for connection: ClientConnection, then finish: @escaping (Outcome, ClientConnection) -> Void
    ) {
        let isBlock: Bool = item.kind == .transaction
        let sent: [[[UInt8]]] = searches.enumerated().map { position, words in
            words[0].withView { $0.equalsIgnoringCase("ft.search") } ? words + [added?[position] ?? []] : words
        }
        let words: [[UInt8]] =
            isBlock ? sent.flatMap { $0 } + [TransactionItem.table(argumentCounts: sent.map(\.count))] : sent[0]
        let parts: [ShardRounds.Part] = links.slots.owners.map { ShardRounds.Part(shard: $0, words: words) }
        rounds.ask(parts, .read(.covered), of: command, item: item, for: connection) { [unowned self] answers, connection in
            if ShardRounds.mustRepeat(parts, answers, owners: links.slots.owners) { return finish(.mixed, connection) }
            if let error = answers.first(where: \.isError)?.reply {
                let text: String = String(decoding: error.dropFirst().dropLast(2), as: UTF8.self)
                let reply: [UInt8] = isBlock ? encodedError(TransactionNeeds.abortError(text)) : error
                return finish(.reply({ writer in reply.withView { writer.preformatted($0) } }), connection)
            }
            // A shard that has not answered has lost its slots, but the others may have answered before they got them.
            if answers.contains(where: { $0.stamp == nil }) { return finish(.mixed, connection) }
            let replies: [[[UInt8]]] = answers.map { isBlock ? SearchRounds.elements(of: $0.reply) : [$0.reply] }
            if replies.contains(where: { $0.count != searches.count }) { return finish(.mixed, connection) }
            var (writes, next): ([(ReplyWriter) -> Void], [[UInt8]]) = ([], [])
            for position in searches.indices {
                switch merge(replies.map { $0[position] }, asked: added?[position] ?? []) {
                case .reply(let write):
                    writes.append(write)
                    next.append(added?[position] ?? [])
                case .askAgain(let argument): next.append(argument)
                case .mixed: return finish(.mixed, connection)
                }
            }
            if writes.count < searches.count {
                return ask(command, searches, adding: next, item: item, for: connection, then: finish)
            }
            let writeAll: (ReplyWriter) -> Void = { [writes] writer in
                if isBlock { writer.array(writes.count) }
                for write in writes { write(writer) }
            }
            finish(.reply(writeAll, part: replies.first?.first), connection)
        }
    }

    private func merge(_ parts: [[UInt8]], asked: [UInt8]) -> SearchMerge {
        guard let error = parts.first(where: { $0.first == UInt8(ascii: "-") }) else {
            return replica.machine.search.merge(parts, asked: asked)
        }
        return .reply { writer in error.withView { writer.preformatted($0) } }
    }

    /// The encoded elements of an array.
    private static func elements(of reply: [UInt8]) -> [[UInt8]] {
        reply.withView { bytes in
            var (rest, elements): (ByteView, [[UInt8]]) = (
                bytes.dropFirst(bytes.firstIndex(of: 0x0A).map { $0 + 1 } ?? bytes.count), []
            )
            var parser: ReplyParser = ReplyParser()
            while !rest.isEmpty, case .reply(_, let length) = parser.next(in: rest) {
                elements.append(rest.slice(0, length).array)
                rest = rest.dropFirst(length)
            }
            return elements
        }
    }

    // MARK: deleting

    /// Deletes an index's documents with ordinary commands of the client, so that its permissions, locks and moves apply. Calls
    /// `finish` afterwards, or ends the connection's wait with an error.
    func deleteDocuments(
        of index: [UInt8], item: CommandBatch.Item, for connection: ClientConnection,
        then finish: @escaping Finish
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
        ask(command("ft.search"), [words], item: deletion.item, for: connection) { [unowned self] outcome, connection in
            guard case .reply(let write, let part) = outcome else { return find(deletion, for: connection) }
            let buffer: ByteBuffer = ByteBuffer()
            write(ReplyWriter(buffer))
            var parser: ReplyParser = ReplyParser()
            let encoded: [UInt8] = withExtendedLifetime(buffer) { buffer.view.array }
            guard case .reply(.array(let found), _) = encoded.withView({ parser.next(in: $0) }) else {
                return fail(encoded, connection)
            }
            guard let checked = check(deletion, foundBy: part ?? [], for: connection) else { return }
            delete(found.compactMap { if case .bulk(let key) = $0 { key } else { nil } }, checked, for: connection)
        }
    }

    /// Nil if the keys must not be deleted: another client may have moved the alias or replaced the index.
    private func check(_ deletion: Deletion, foundBy part: [UInt8], for connection: ClientConnection) -> Deletion? {
        let search: SearchView = replica.machine.search
        guard let index = search.index(named: deletion.index, thatGave: part) else {
            // This node has yet to apply the definition, or the shards have.
            find(deletion, for: connection)
            return nil
        }
        var checked: Deletion = deletion
        (checked.index, checked.definition) = (index, search.catalog.value(.index, index))
        let isReplaced: Bool =
            deletion.definition != nil && (deletion.definition != checked.definition || deletion.index != index)
        let error: String? =
            isReplaced
            ? "ERR the index was changed meanwhile; it and some of its documents remain"
            : search.denial(of: [Array("ft.dropindex".utf8), index], user: deletion.item.user)
        guard let error else { return checked }
        fail(encodedError(error), connection)
        return nil
    }

    private func delete(_ keys: [[UInt8]], _ deletion: Deletion, for connection: ClientConnection) {
        if keys.isEmpty { return deletion.finish(deletion.index, connection) }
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
            if batch.count == keys.count && keys.count < SearchRounds.deletedPerRound {
                return deletion.finish(deletion.index, connection)
            }
            var rest: Deletion = deletion
            rest.deadline = nextDeadline
            find(rest, for: connection)
        }
    }

    private func fail(_ error: [UInt8], _ connection: ClientConnection) {
        responder.endShardWait(of: connection.id) { writer in error.withView { writer.preformatted($0) } }
    }
}
