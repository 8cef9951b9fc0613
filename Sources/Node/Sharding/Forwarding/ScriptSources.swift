import Base
import Database
import RESP

/// The sources of the scripts that this node's clients have sent with EVAL. EVAL caches a script only in the shard that runs it, so
/// this node supplies the source before it sends EVALSHA to another shard.
final class ScriptSources {
    private final class Script {
        let source: [UInt8]
        /// The shards that have been sent the source.
        var shards: Set<ShardID> = []
        var lastUse: UInt64 = 0

        init(_ source: [UInt8]) { self.source = source }
    }

    /// As many as a shard caches.
    private static let countMax: Int = 500
    private static let bytesMax: Int = 16 << 20

    private let context: NodeContext
    private let replica: Replica
    private let own: OwnShard
    private var scripts: [[UInt8]: Script] = [:]
    private var byteCount: Int = 0
    private var uses: UInt64 = 0
    /// The state and its count of SCRIPT FLUSH when `scripts` was last emptied.
    private var flushes: (generation: UInt64, count: UInt64)?
    /// The last proposal with a source for this node's own shard.
    private var lastOwnProposal: UInt64 = 0

    init(_ context: NodeContext, _ replica: Replica, _ own: OwnShard) {
        self.context = context
        self.replica = replica
        self.own = own
    }

    /// Whether a source is on its way into this shard's log. Scripts must then follow it through the log.
    var isSupplyingOwnShard: Bool { own.appliedThrough < lastOwnProposal }

    /// Call with the source of each EVAL.
    func remember(_ source: ByteView?) {
        guard let source else { return }
        forgetIfFlushed()
        let hash: [UInt8] = SHA1.hash(source)
        use(scripts[hash] ?? add(hash, source))
    }

    /// The source of what a command runs, as far as this node knows it. `script` is the command's first argument.
    func source(for command: Command, _ script: ByteView) -> [UInt8]? {
        if command.kind == .functionCall { return replica.machine.scripts.source(ofFunction: script)?.array }
        guard command.kind == .evalSHA else { return script.array }
        return SHA1.hash(digits: script).flatMap { replica.machine.scripts.source($0)?.array ?? scripts[$0]?.source }
    }

    /// Makes sure that a shard has the scripts with these hashes in hexadecimal, as far as this node knows their sources.
    func supply(_ hashes: [[UInt8]], to shard: any ShardEndpoint) {
        for hash in hashes { hash.withView { supply($0, to: shard) } }
    }

    private func supply(_ digits: ByteView, to shard: any ShardEndpoint) {
        forgetIfFlushed()
        guard let hash = SHA1.hash(digits: digits), !replica.machine.scripts.isLoaded(hash) else { return }
        let cached: ByteView? = replica.machine.scripts.source(hash)
        if shard === own && cached != nil || shard.outage != nil { return }
        guard let script = scripts[hash] ?? cached.flatMap({ add(hash, $0) }) else { return }
        use(script)
        guard script.shards.insert(shard.shard).inserted else { return }
        shard.propose(words: [[InternalCommand.cacheScript.rawValue], script.source])
        if shard === own { lastOwnProposal = own.lastNumber }
    }

    private func use(_ script: Script?) {
        uses += 1
        script?.lastUse = uses
    }

    private func add(_ hash: [UInt8], _ source: ByteView) -> Script? {
        check(scripts[hash] == nil, "a source is counted once")
        if source.count > context.options.limits.unfragmentedBytesMax { return nil }
        while scripts.count >= ScriptSources.countMax || byteCount + source.count > ScriptSources.bytesMax,
            let oldest = scripts.min(by: { $0.value.lastUse < $1.value.lastUse })
        {
            byteCount -= oldest.value.source.count
            scripts[oldest.key] = nil
        }
        let script: Script = Script(source.array)
        scripts[hash] = script
        byteCount += source.count
        return script
    }

    private func forgetIfFlushed() {
        guard let state = replica.machine.shard else { return }
        if let flushes, flushes == (replica.generation, state.scriptFlushes) { return }
        flushes = (replica.generation, state.scriptFlushes)
        (scripts, byteCount) = ([:], 0)
    }
}
