import Base
import RESP

// How a node sees its state machine. Replicated state changes only by applying entries, so these views change none.
extension StateMachine {
    /// The whole context of commands, for the simulator and the tests. A lint keeps the product from using it.
    package var internals: Execution { execution }

    @inlinable package var local: UnreplicatedState {
        @inline(__always) _read { yield execution.local }
        @inline(__always) _modify { yield &execution.local }
    }

    /// It also remembers the times that this node's reads have returned.
    @inlinable package var clock: CommandClock {
        @inline(__always) _read { yield execution.origin.clock }
        @inline(__always) _modify { yield &execution.origin.clock }
    }

    /// The selected database of the running or the last command, and whether that runs outside the log.
    package var running: (database: Int, isRead: Bool) { (execution.database, execution.isRead) }
    @inline(__always) package var isSharded: Bool { execution.isSharded }
    package var importState: ImportState { execution.importState }
    package var isImporting: Bool { execution.isImporting }

    /// Tells the `Workload` about a client's command that may have several keys, or without `command` about its MULTI block.
    package func noteKeys(of command: Command?, _ arguments: Arguments, at time: WallTime) {
        let execution: Execution = execution
        guard let command else { return execution.local.workload.note(transaction: arguments, at: time, execution) }
        execution.local.workload.note(command, arguments, at: time, execution)
    }

    package var memory: MemoryView { MemoryView(execution: execution) }
    package var sharding: ShardingView { ShardingView(execution: execution) }
    package var clients: ClientsView { ClientsView(execution: execution) }
    package var scripts: ScriptsView { ScriptsView(execution: execution) }
    package var search: SearchView { SearchView(execution: execution) }
    package var changeStreams: ChangeStreamsView { ChangeStreamsView(execution: execution) }
}

package struct MemoryView {
    fileprivate let execution: Execution

    package var budget: MemoryBudget { execution.budget }
    package var parameters: MemoryParameters { execution.memory }
    /// An importing cluster loses only the keys that its source evicts, and a paused one loses none.
    package var evicts: Bool { execution.memory.evicts && !execution.isImporting && !execution.configuration.isPaused }
    /// The accesses that this node has seen. They guide its choice of keys to evict.
    package var usage: KeyUsage { execution.usage }
    package var scriptBytes: Int { execution.scripting.runner?.bytesUsed ?? 0 }

    package var evictableCount: Int { EvictionPool.evictableCount(in: execution) }
    package var evictableBytes: Int? { EvictionPool.evictableBytes(in: execution) }

    package func storedBytes(of use: SystemUse) -> Int { execution.storedBytes(of: use) }
    package func mergeUsage(_ report: ByteView, at time: WallTime) -> Bool { usage.merge(report, into: execution, at: time) }

    package func chooseKeys(
        from pool: inout EvictionPool, bytes: Int, countMax: Int, at time: WallTime, random: inout RandomGenerator,
        into output: ByteBuffer
    ) {
        pool.choose(bytes: bytes, countMax: countMax, from: execution, at: time, random: &random, into: output)
    }

    /// Why a client's command would be refused now, whatever its size; nil if it would not.
    package func refusal(of command: Command) -> String? {
        command.growthFactor != 0 && budget.isExhausted ? execution.refusal(of: command, cost: 0) : nil
    }
}

package struct ShardingView {
    fileprivate let execution: Execution

    package var parameters: CrossShardParameters { execution.crossShard }
    package var rules: PlacementRules { execution.rules }
    package var rulesGeneration: UInt64 { execution.rulesGeneration }
    package var ruleChange: (state: RuleChange, cursor: UInt64) { (execution.ruleChange, execution.ruleChangeProgress) }
    package var hasAllKeys: Bool { execution.hasAllKeys }

    /// The number of keys of database 0 in each slot, including expired ones that are not yet removed.
    package func keyCountsBySlot() -> [UInt32] { execution.slotCounts(of: execution.keyspaces[0]).counts }
    package func message(_ number: UInt64, to target: ShardID) -> ByteView { execution.message(number, to: target) }

    package func appendMessage(_ number: UInt64, to target: ShardID, of version: ClusterVersion, into items: ByteBuffer) {
        ShardMessage.append(item: execution.message(number, to: target), for: version, to: items)
    }
    package func suggestedRule(at time: WallTime) -> String? { execution.local.workload.suggestedRule(at: time, execution) }

    /// Combines the replies of all shards to one command.
    package func merge(_ replies: [[UInt8]], to command: Command, random: UInt64, into writer: ReplyWriter) {
        ReplyMerge(command).write(replies, execution, random: random, to: writer)
    }
}

/// What the cluster stores about connections and their nodes.
package struct ClientsView {
    fileprivate let execution: Execution

    package func topics(_ kind: TopicKind) -> SubscriptionIndex { execution.topics(kind) }
    package var subscriptions: SubscriptionIndex { execution.subscriptions }
    package func watchedKeys(of client: ClientReference) -> Int? { execution.watchedKeys(of: client) }
    package func userResetMark(of node: NodeID) -> UserResetMark? { execution.userResetMark(of: node) }
}

package struct ScriptsView {
    fileprivate let execution: Execution

    package func source(_ hash: [UInt8]) -> ByteView? { execution.script(hash) }
    package func stored(_ key: ByteView) -> ByteView? { execution.systemValue(.script, key) }
    package func isLoaded(_ hash: [UInt8]) -> Bool { execution.isScriptLoaded(hash) }
    package func source(ofFunction name: ByteView) -> ByteView? { execution.preparedRunner().source(ofFunction: name, execution) }
}

/// `SearchEngine` describes these methods.
package struct SearchView {
    fileprivate let execution: Execution

    package var catalog: SearchCatalog { SearchCatalog(execution) }

    package func keepUp() { execution.searchEngine.keepUp(execution) }
    package func work(bytes: Int) { execution.searchEngine.work(bytes: bytes, execution) }
    package func merge(_ parts: [[UInt8]], asked: [UInt8]) -> SearchMerge { execution.searchEngine.merge(parts, asked: asked) }

    package func index(named name: [UInt8], thatGave part: [UInt8]) -> [UInt8]? {
        execution.searchEngine.index(named: name, thatGave: part, execution)
    }

    package func denial(of words: [[UInt8]], user: UInt64) -> String? {
        execution.searchEngine.denial(of: words, user: user, execution)
    }
}

package struct ChangeStreamsView {
    fileprivate let execution: Execution

    package var ruleCount: Int { execution.changeRules.count }
    package var oldestQueuedTime: Int64? { execution.oldestQueuedChangeTime }
    package var unreadCount: Int { execution.unreadChangeCount }
}
