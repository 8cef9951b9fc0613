import Base
import RESP

/// What one shard does for a transaction.
///
///     client (20 bytes) | varint user | UInt8 1 if it watches keys here | varint count | the gathered keys | the commands
///
/// Each command is its database (UInt8), 1 if it is a part of a `CommandSplit` (UInt8), and its `StoredArguments`.
struct Share {
    struct Call {
        let database: Int
        /// Its reply is merged with others, and so is written in RESP2.
        let isPart: Bool
        let words: [[UInt8]]
    }

    let client: ClientReference
    let user: UInt64
    var watches: Bool = false
    /// The keys that the home's commands use. The shard sends their values with its vote.
    var gatheredKeys: [[UInt8]] = []
    var calls: [Call] = []

    var encoded: [UInt8] {
        ByteBuffer.bytes { buffer in
            client.append(to: buffer)
            buffer.append(variable: user)
            buffer.append(byte: watches ? 1 : 0)
            buffer.append(variable: UInt64(gatheredKeys.count))
            for key in gatheredKeys { key.withView { StoredArguments.append($0, to: buffer) } }
            for call in calls {
                buffer.append([UInt8(call.database), call.isPart ? 1 : 0])
                StoredArguments.append(count: call.words.count, to: buffer)
                for word in call.words { word.withView { StoredArguments.append($0, to: buffer) } }
            }
        }
    }

    /// Calls `body` for each command that this release knows.
    func forEachCommand(_ table: CommandTable, _ body: (Command, Arguments) -> Void) {
        let arguments: Arguments = Arguments()
        for call in calls {
            arguments.replace(with: call.words)
            if let command = table.command(for: arguments.views) { body(command.takeUnretainedValue(), arguments) }
        }
    }

    func locks(_ execution: Execution) -> LockSet {
        var locks: LockSet = LockSet(tags: gatheredKeys.map { $0.withView { LockSet.tag(of: $0, seed: execution.seed) } })
        forEachCommand(execution.table) { locks.add($0, $1, execution) }
        if watches { locks.add(watchesOf: client, execution) }
        locks.normalize()
        return locks
    }

    /// The error if the memory budget does not admit the commands.
    func memoryRefusal(_ execution: Execution) -> String? {
        var (total, error): (Int, String?) = (0, nil)
        forEachCommand(execution.table) { error = error ?? execution.memoryRefusal(of: $0, $1.views, addingTo: &total) }
        return error
    }
}

extension Share {
    init?(_ bytes: ByteView) {
        var reader: ByteReader = ByteReader(bytes)
        guard let client = ClientReference(&reader), let user = reader.variable(), let watches = reader.integer(UInt8.self),
            let keyCount = reader.variable()
        else { return nil }
        self.init(client: client, user: user, watches: watches == 1)
        for _ in 0..<keyCount {
            guard let key = reader.word() else { return nil }
            gatheredKeys.append(key.array)
        }
        let arguments: Arguments = Arguments()
        while reader.remaining > 0 {
            guard let head = reader.bytes(2), head[0] < Execution.databases, StoredArguments.read(&reader, into: arguments) else {
                return nil
            }
            calls.append(
                Call(database: Int(head[0]), isPart: head[1] == 1, words: (0..<arguments.count).map { arguments[$0].array }))
        }
    }
}

/// Executes the commands of a share and collects their replies. A script may suspend it.
final class ShareRun {
    private unowned let execution: Execution
    private let share: Share
    private let bytesMax: Int
    /// Each reply after its length (varint); nil once they have exceeded their limit.
    private var replies: ByteBuffer? = ByteBuffer(capacity: 64)
    private let reply: ByteBuffer = ByteBuffer(capacity: 64)
    private let arguments: Arguments = Arguments()

    init(_ share: Share, replyBytesMax: Int, _ execution: Execution) {
        (self.execution, self.share, bytesMax) = (execution, share, replyBytesMax)
    }

    /// - Parameters:
    ///   - time: when the keys were locked. They don't expire in between, or a command could miss a key whose watch has held.
    ///   - completion: gets the replies, or nil if they are too large.
    func start(at time: WallTime, _ completion: @escaping ([UInt8]?) -> Void) {
        let (outer, now): (StateMachine.Item, WallTime) = (execution.item, execution.now)
        execution.origin.setItem(
            StateMachine.Item(
                kind: .transaction, owner: share.client.owner, incarnation: share.client.incarnation,
                connection: share.client.connection, user: share.user))
        execution.origin.setTime(time)
        execution.shard?.isRunningShare = true
        run(from: 0) { [self] in
            execution.shard?.isRunningShare = false
            execution.origin.setTime(now)
            execution.origin.setItem(outer)
            completion(replies.map { buffer in withExtendedLifetime(buffer) { buffer.view.array } })
        }
    }

    private func run(from first: Int, _ completion: @escaping () -> Void) {
        for position in first..<share.calls.count {
            execute(share.calls[position])
            if execution.isSuspended {
                return execution.afterScriptEnds { [self] in
                    collectReply()
                    run(from: position + 1, completion)
                }
            }
            collectReply()
        }
        completion()
    }

    private func execute(_ call: Share.Call) {
        arguments.replace(with: call.words)
        reply.limitGrowth(to: bytesMax)
        let writer: ReplyWriter = call.isPart ? ReplyWriter(reply) : ReplyWriter(versionNeutralIn: reply)
        guard let command = execution.table.command(for: arguments.views)?.takeUnretainedValue() else {
            execution.table.replyError(execution.table.resolve(arguments), arguments, writer)
            return
        }
        execution.select(call.database)
        if command.isNodeSpecific {
            writer.error(Execution.nodeSpecificError)
        } else if command.body != nil {
            execution.call(command, arguments.views, reply: writer)
        } else if command.kind == .select {
            _ = StateMachine.database(selectedBy: arguments[1], writer)
        } else {
            _ = GuestTransactionHost().answer(command, arguments, writer)
        }
    }

    private func collectReply() {
        if reply.endLimit() || (replies?.count ?? 0) + reply.count > bytesMax { replies = nil }
        if let replies { StoredArguments.append(reply.view, to: replies) }
        reply.removeAll()
    }

    /// Splits what a run has collected. Nil unless each is one complete reply.
    static func replies(in bytes: ByteView) -> [[UInt8]]? {
        var (reader, replies): (ByteReader, [[UInt8]]) = (ByteReader(bytes), [])
        while reader.remaining > 0 {
            var scanner: ReplyScanner = ReplyScanner()
            guard let reply = reader.word(), case .reply(reply.count, _) = scanner.next(in: reply) else { return nil }
            replies.append(reply.array)
        }
        return replies
    }
}
