import Base
import Database
import RESP

/// A command or a MULTI block on its way to the shards. Its arguments are valid only during one call of `Router.submit`.
struct Request {
    /// For a MULTI block, the command that ends it.
    let command: Command
    /// The arguments and the header of its log item.
    var arguments: Arguments
    var item: CommandBatch.Item
    /// Set if the client has just sent EXEC.
    var block: QueuedTransaction?
    /// Set if it takes the route again.
    var bounced: StoredRequest?
    /// It must not bypass the log even if it only reads.
    var needsLog: Bool = false
    /// See `ScriptSeeds`.
    var needsSeed: Bool = false
    /// `DeferredCommands` has taken its local commands out.
    var hasDeferredCommands: Bool = false

    /// Its stage in the connection's queue; nil if it is not there yet.
    var stage: RequestQueue.Stage? { isNew ? nil : .unrouted }
    var isNew: Bool { bounced == nil }
    var isBlock: Bool { if case .transaction = item.kind { true } else { false } }

    /// The arguments that MONITOR and the command log show.
    var clientArguments: Arguments { block?.execArguments ?? arguments }
    /// The shards in which a block watches keys.
    var watched: [ShardID] { block?.watched ?? bounced?.watched ?? [] }
    var byteCount: Int { block?.byteCount ?? arguments.byteCount }

    /// Nothing is known about a bounced block, so it counts as a write.
    var isWrite: Bool { block?.hasWrites ?? (isBlock || command.scope(of: arguments) == .write) }
    /// Whether it is a single command that can be served without the log. A script may turn out to write.
    var isPlainRead: Bool { !isBlock && !command.runsScript && command.scope(of: arguments) == .read }
    var repliesWithStoredData: Bool { block.map { $0.expectedBytes != nil } ?? command.repliesWithStoredData(arguments) }

    func mayGrow(_ space: DiskSpace) -> Bool { block?.mayGrow ?? space.mayGrow(command, arguments) }
}

/// A request that owns its arguments, so that it can be routed again.
final class StoredRequest {
    let item: CommandBatch.Item
    let words: [[UInt8]]
    var watched: [ShardID]
    /// The shard that has sent it back. A request that needs no particular shard returns there.
    let shard: ShardID
    /// If it is set, the shard has refused the request with this error, and only its place among the replies matters.
    let error: String?
    /// The slot that a script without declared keys has turned out to need.
    var slot: Int?
    /// It has come back because other replies have taken the memory for its own.
    var awaitsMemory: Bool = false
    var exceedsAllowance: Bool = false
    /// As in `TransactionOptions`.
    var copiesElements: Bool = false

    init(_ item: CommandBatch.Item, _ words: [[UInt8]], watched: [ShardID] = [], from shard: ShardID, error: String? = nil) {
        self.item = item
        self.words = words
        self.watched = watched
        self.shard = shard
        self.error = error
    }

    convenience init(_ request: Request, from shard: ShardID) {
        self.init(request.item, request.arguments.copies, watched: request.watched, from: shard)
    }
}

/// Why a request is not executed. Nothing has been sent for it.
struct Refusal: Error {
    let text: String
    /// The command itself is at fault, and not the state of a shard.
    let isRejection: Bool

    init(_ text: String, isRejection: Bool = false) {
        self.text = text
        self.isRejection = isRejection
    }
}

extension Command {
    /// - Parameter inBlocks: whether EXEC, scripts and KV.ONCE count, which lack the flag `write`.
    func mayRemoveWhatItReturns(inBlocks: Bool) -> Bool { flags.contains(.write) || inBlocks && !flags.contains(.readonly) }
}

extension CommandTable {
    /// The command inside a KV.ONCE; nil if it is malformed. `inner` gets its arguments.
    func wrappedCommand(_ arguments: Arguments, into inner: Arguments) -> Command? {
        inner.take(arguments.views, from: 2, count: arguments.count - 2)
        return command(for: inner.views)?.takeUnretainedValue()
    }
}
