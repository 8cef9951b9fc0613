import Base
import RESP

// A live import into several shards (docs/internals/live-import.md#several-shards). Each shard has an `ImportState` of its own.
extension Execution {
    /// Nil in an unsharded cluster.
    package var ownShardRecord: ShardRecord? { shard?.record }

    /// Whether keys may be on their way to another shard, so that no import can begin.
    package var isLayoutChanging: Bool { clusterVersion >= .shardedImport && shard?.isChanging == true }

    /// The reason why slots, shards and placement rules can't change now. The importer has divided its stream by them.
    var importObstacle: String? {
        guard isSharded, isImporting, clusterVersion >= .shardedImport else { return nil }
        return "a live import is running; cut over or cancel it first"
    }

    /// Call before a command of a batch executes. It passes a change of the functions or indexes on to the other shards.
    ///
    /// - Returns: false if the command belongs to another shard.
    package func admitsImported(_ command: Command, _ arguments: Arguments) -> Bool {
        guard let shard, clusterVersion >= .shardedImport else { return true }
        if command.placement != .setting { return command.routingKeys(in: arguments).allSatisfy { owns(arguments[$0]) } }
        if shard.record.shard != .first { return false }
        if command.kind == .searchDefinition {
            // The last argument stands for the number of checked shards. The importer has asked all of them for their indexes,
            // which an older one refuses, and none can be added during an import.
            let checked: Arguments = Arguments()
            checked.replace(with: (0..<arguments.count).map { arguments[$0].array } + [[]])
            relaySetting(command: checked)
        } else {
            relaySetting(command: arguments)
        }
        return true
    }

    /// Ends the import. Shard 0 ends it in the other shards too, so it can't stay open in some of them.
    ///
    /// - Parameter isCancelled: whether the operator ends whichever import there is.
    package func endImport(_ state: ImportState, isCancelled: Bool) {
        var state: ImportState = state
        if state.phase == .failed { state.note = [] }
        state.phase = .inactive
        setImportState(state)
        guard let record = shard?.record, record.shard == .first, clusterVersion >= .shardedImport else { return }
        let message: ShardMessage = ShardMessage(
            kind: .importEnded, number: UInt64(bitPattern: state.generation), payload: isCancelled ? [1] : [])
        for other in record.slots.shards.dropFirst() { send(message, to: other) }
    }

    func receiveEndOfImport(_ message: ShardMessage, from sender: ShardID) {
        var state: ImportState = importState
        let generation: Int64 = Int64(bitPattern: message.number)
        // A later import may have begun here before the message arrives.
        guard sender == .first, clusterVersion >= .shardedImport, generation >= state.generation || message.payload == [1] else {
            return
        }
        // This locks out a BEGIN that is still on its way.
        state.generation = max(state.generation, generation)
        endImport(state, isCancelled: false)
    }
}
