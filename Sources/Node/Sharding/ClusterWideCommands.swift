import Base
import Database
import RESP

/// Commands that involve all shards and need no locks: reads of the whole keyspace (`ReplyMerge`), and changes of settings, which
/// shard 0 passes on.
final class ClusterWideCommands: NodeComponent {
    /// A change that shard 0 has committed, and whose reply waits for the other shards.
    private struct Change {
        let connection: ConnectionID
        let version: UInt64
        let reply: [UInt8]
        let deadline: Instant
        /// The code of a library that a Cluster client has tried to load, and whose name was taken.
        var existingLibrary: [UInt8]?
    }

    /// A setting is one item, and is not sent in fragments.
    private static let settingBytesMax: Int = 64 << 20

    private let context: NodeContext
    private let replica: Replica
    private let space: DiskSpace
    private let clients: ClientTable
    private let links: ShardLinks
    private let requests: ShardRequests
    private let bounced: BouncedCommands
    private var changes: [Change] = []
    private let scratch: Arguments = Arguments()

    init(
        _ context: NodeContext, _ replica: Replica, _ space: DiskSpace, _ clients: ClientTable, _ links: ShardLinks,
        _ requests: ShardRequests, _ bounced: BouncedCommands
    ) {
        (self.context, self.replica, self.space, self.clients) = (context, replica, space, clients)
        (self.links, self.requests, self.bounced) = (links, requests, bounced)
    }

    /// Takes a setting, or a read whose placement is `allShards`.
    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch {
        if !connection.isIdle { return .mustWait }
        let isSetting: Bool = command.placement == .setting
        if let error = refusal(of: command, arguments, in: isSetting ? [.first] : links.slots.owners) {
            return clients.refuseInOrder(connection, error)
        }
        requests.begin(command, arguments, from: connection)
        if isSetting { change(command, arguments.copies, for: connection) } else { askAll(command, arguments, for: connection) }
        return .taken
    }

    /// Changes a setting on behalf of a local command.
    ///
    /// - Parameters:
    ///   - words: a command, or in a sharded cluster an internal command that replaces the users.
    ///   - accepted: called before the reply, unless the change is refused. It is also called if the outcome is unknown, because
    ///     the change is then still on its way.
    func changeSetting(_ words: [[UInt8]], for connection: ClientConnection, accepted: @escaping () -> Void = {}) {
        guard let command = replica.table.find(ByteView("kv.set-parameter")) else { unreachable("every version has parameters") }
        scratch.replace(with: words)
        if context.topology.isSharded {
            if let error = refusal(of: command, scratch, in: [.first]) { return clients.replyError(connection, error) }
            return change(command, words, for: connection, accepted: accepted)
        }
        connection.waiting = .shards
        requests.write(.command, command, scratch, in: .first, for: connection) { [unowned self, id = connection.id] reply in
            if reply?[0] != UInt8(ascii: "-") { accepted() }
            guard let reply else { return requests.giveUp(on: id) }
            requests.finish(id) { $0.preformatted(reply) }
        }
    }

    private func refusal(of command: Command, _ arguments: Arguments, in shards: [ShardID]) -> String? {
        if arguments.byteCount > ClusterWideCommands.settingBytesMax {
            return "ERR a command for all shards has at most \(ClusterWideCommands.settingBytesMax) bytes; it was not executed"
        }
        // `change` adds one argument.
        if arguments.count >= CommandBatch.argumentsMax {
            return "ERR a command for all shards has at most \(CommandBatch.argumentsMax - 1) arguments; it was not executed"
        }
        return requests.refusal(
            by: shards, bytes: arguments.byteCount, isWrite: command.scope == .write, mayGrow: space.mayGrow(command, arguments))
    }

    // MARK: reads

    func refusal(ofRead command: Command, _ arguments: Arguments) -> String? {
        refusal(of: command, arguments, in: links.slots.owners)
    }

    /// Asks the shards that have slots, and asks again unless their answers cover each slot exactly once.
    func askAll(_ command: Command, _ arguments: Arguments, for connection: ClientConnection) {
        let (id, database, words, owners): (ConnectionID, Int, [[UInt8]], [ShardID]) = (
            connection.id, connection.database, arguments.copies, links.slots.owners
        )
        let partial: PartialReplies = PartialReplies(count: owners.count, context.account)
        var (missing, coverage, hasFailed): (Int, UInt64, Bool) = (owners.count, 0, false)
        for (position, shard) in owners.enumerated() {
            requests.read(command, arguments, in: shard, for: connection, options: .covered) { [unowned self] stamped in
                guard var reply = stamped else { return requests.giveUp(on: id) }
                if reply.count >= GuestReads.stampBytes && reply[0] == GuestReads.stampMark {
                    coverage &+= reply.integer(at: 1, as: UInt64.self)
                    reply = reply.dropFirst(GuestReads.stampBytes)
                } else if links.slots.owners.contains(shard) {
                    hasFailed = true
                }
                partial.set(reply, at: position)
                missing -= 1
                if missing > 0 { return }
                if !hasFailed && coverage != SlotSet.all.coverage {
                    return bounced.retry(.command, words, database: database, watched: [], of: id)
                }
                let replies: [[UInt8]] = partial.take()
                requests.finish(id, isRead: true) {
                    ReplyMerge(command).write(replies, replica.machine.execution, random: context.random.next(), to: $0)
                }
            }
        }
    }

    // MARK: settings

    private func change(
        _ command: Command, _ words: [[UInt8]], for connection: ClientConnection, accepted: @escaping () -> Void = {}
    ) {
        connection.waiting = .shards
        let id: ConnectionID = connection.id
        // A Cluster client sends FUNCTION LOAD and DELETE to every master, but the first one has changed all shards.
        let mayBeRepeated: Bool = connection.listener == .cluster
        let library: [UInt8]? = mayBeRepeated && command.fullName == "function|load" ? words.last : nil
        scratch.replace(with: [[InternalCommand.changeSetting.rawValue]] + words)
        requests.write(.internalCommand, command, scratch, in: .first, for: connection) { [unowned self] reply in
            if reply == nil { accepted() }
            guard let reply, let end = reply.firstIndex(of: 0x0A), end > 2, let version = parseInteger(reply.slice(1, end - 2))
            else { return requests.giveUp(on: id) }
            var result: [UInt8] = reply.dropFirst(end + 1).array
            if result.first != UInt8(ascii: "-") { accepted() }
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
        requests.finish(change.connection) { writer in
            let name: [UInt8]? = change.existingLibrary?.withView(nameOfLoadedLibrary)
            if lacking.isEmpty, let name { return name.withView { writer.bulk($0) } }
            if lacking.isEmpty || change.existingLibrary != nil && name == nil {
                return change.reply.withView { writer.preformatted($0) }
            }
            writer.error(text: ErrorText.unconfirmedChange(by: lacking))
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

    func beforeProposing() { if !changes.isEmpty { changes.removeAll(where: answerIfDone) } }

    var activeDeadline: Instant { changes.first?.deadline ?? .never }

    var leak: String? { changes.isEmpty ? nil : "changes of settings" }
}
