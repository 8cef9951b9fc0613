import Base
import Database
import RESP

/// A read or a MULTI block of reads, divided into reads of one shard each. It is reused, so that a request allocates nothing here.
final class SplitRead {
    /// One of the client's commands.
    private struct Step {
        /// Its reads in `run`.
        let reads: Range<Int>
        /// For MGET, its part of `keyReads`. The other divisible reads add their integers.
        let keys: Range<Int>?
    }

    /// A larger request's buffers are not kept.
    private static let reusableCountMax: Int = 64

    let run: CommandRun
    private(set) var command: Command
    private(set) var item: CommandBatch.Item
    /// How often it has waited in `LockedReads`.
    var lockWaits: Int = 0
    var precedence: WriteGroups.Precedence?
    private var watched: [ShardID] = []
    /// The request as `StoredArguments`.
    private let request: ByteBuffer = ByteBuffer(capacity: CommandRun.retainedBytes)
    private var steps: [Step] = []
    /// For each key of the divided commands, its read in `run`.
    private var keyReads: [Int] = []
    /// For each read in `run`, how much of its reply has been merged.
    private var offsets: [Int] = []

    init(_ request: Request, _ context: NodeContext) {
        command = request.command
        item = request.item
        run = CommandRun(request.item, context)
        self.request.charge(to: context.account)
    }

    var isBlock: Bool { if case .transaction = item.kind { true } else { false } }

    /// Call before the request's commands are added.
    func begin(_ new: Request) {
        command = new.command
        item = new.item
        lockWaits = 0
        precedence = nil
        watched = new.watched
        run.item = new.item
        run.item.kind = .command
        request.append(count: new.arguments.count)
        for index in 0..<new.arguments.count { request.append(word: new.arguments[index]) }
    }

    /// Empties it. Returns false if it is too large to be kept.
    func prepareForReuse() -> Bool {
        if run.count + keyReads.count > SplitRead.reusableCountMax { return false }
        run.removeAll()
        request.removeAll(keeping: CommandRun.retainedBytes)
        steps.removeAll(keepingCapacity: true)
        keyReads.removeAll(keepingCapacity: true)
        return true
    }

    func storedRequest(from shard: ShardID) -> StoredRequest {
        var reader: ByteReader = ByteReader(request.view)
        let arguments: Arguments = Arguments()
        let isWellFormed: Bool = StoredArguments.read(&reader, into: arguments)
        check(isWellFormed, "a request that this node encoded is well-formed")
        return StoredRequest(item, arguments.copies, watched: watched, from: shard)
    }

    // MARK: dividing

    func add(_ command: Command, _ arguments: Arguments, in shard: ShardID) {
        steps.append(Step(reads: run.count..<run.count + 1, keys: nil))
        run.append(command, arguments, in: shard, isRead: true)
    }

    /// Adds a divisible command, as one read for each shard of its keys.
    func add(divisible command: Command, _ arguments: Arguments, _ groups: KeysByShard) {
        let (firstRead, firstKey): (Int, Int) = (run.count, keyReads.count)
        let shared: Range<Int> = arguments.count - command.argumentsAfterKeys..<arguments.count
        keyReads.append(contentsOf: repeatElement(0, count: shared.lowerBound - 1))
        for group in groups.groups {
            let position: Int = run.count
            run.append(command, in: group.shard, isRead: true) { output in
                output.append(count: 1 + group.count + shared.count)
                output.append(word: arguments[0])
                var index: Int = group.first
                for _ in 0..<group.count {
                    output.append(word: arguments[index])
                    keyReads[firstKey + index - 1] = position
                    index = groups.next[index]
                }
                for index in shared { output.append(word: arguments[index]) }
            }
        }
        let hasValues: Bool = if case .splitValues = command.definition.sharding { true } else { false }
        steps.append(Step(reads: firstRead..<run.count, keys: hasValues ? firstKey..<keyReads.count : nil))
    }

    // MARK: merging

    /// Every read must have its reply, which is in the client's protocol.
    func writeReply(to writer: ReplyWriter) {
        if isBlock { writer.array(steps.count) }
        offsets.removeAll(keepingCapacity: true)
        offsets.append(contentsOf: repeatElement(0, count: run.count))
        for step in steps {
            let failed: Int? = step.reads.first { reply(at: $0)[0] == UInt8(ascii: "-") }
            if failed != nil || step.reads.count == 1 {
                writer.preformatted(reply(at: failed ?? step.reads.lowerBound))
            } else if let keys = step.keys {
                writeValues(of: keys, from: step.reads, to: writer)
            } else {
                writer.integer(step.reads.reduce(Int64(0)) { $0 &+ integer(in: reply(at: $1)) })
            }
        }
    }

    private func reply(at position: Int) -> ByteView {
        guard let reply = run.reply(at: position) else { unreachable("only complete replies are merged") }
        return reply
    }

    private func integer(in reply: ByteView) -> Int64 { parseInteger(reply.slice(1, max(0, reply.count - 3))) ?? 0 }

    private func writeValues(of keys: Range<Int>, from reads: Range<Int>, to writer: ReplyWriter) {
        for position in reads { offsets[position] = reply(at: position).firstIndex(of: 0x0A).map { $0 + 1 } ?? 0 }
        writer.array(keys.count)
        for key in keys {
            let position: Int = keyReads[key]
            let rest: ByteView = reply(at: position).dropFirst(offsets[position])
            var scanner: ReplyScanner = ReplyScanner()
            guard case .reply(let count, _) = scanner.next(in: rest) else {
                writer.null()
                continue
            }
            offsets[position] += count
            writer.preformatted(rest.slice(0, count))
        }
    }
}

/// Groups the keys of a command by their shards, in linear time and without allocating.
final class KeysByShard {
    struct Group {
        let shard: ShardID
        /// The index of its first key among the arguments.
        let first: Int
        fileprivate var last: Int
        fileprivate(set) var count: Int = 1
    }

    private(set) var groups: [Group] = []
    /// For the index of each key, that of the next one in its group.
    private(set) var next: [Int] = []
    /// By shard, its position in `groups`. It is valid only if that group has the shard.
    private var positions: [Int] = Array(repeating: 0, count: ShardID.countMax)

    /// The arguments between the command's name and `keysEnd` are keys.
    func group(_ arguments: Arguments, keysEnd: Int, _ topology: Topology) {
        let (slots, rules): (SlotMap, PlacementRules) = (topology.slots, topology.rules)
        groups.removeAll(keepingCapacity: true)
        next.removeAll(keepingCapacity: next.count <= 1024)
        next.append(contentsOf: repeatElement(0, count: arguments.count))
        for index in 1..<keysEnd {
            let shard: ShardID = slots.owner(of: arguments[index], rules)
            let position: Int = positions[shard.rawValue]
            if position < groups.count && groups[position].shard.rawValue == shard.rawValue {
                next[groups[position].last] = index
                groups[position].last = index
                groups[position].count += 1
            } else {
                positions[shard.rawValue] = groups.count
                groups.append(Group(shard: shard, first: index, last: index))
            }
        }
    }
}
