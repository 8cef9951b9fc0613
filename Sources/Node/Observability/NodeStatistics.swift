import Base
import Database

/// Counters of one incarnation, for INFO and KV.STATUS. CONFIG RESETSTAT resets those that Redis resets.
struct NodeStatistics {
    var turns: UInt64 = 0
    var connectionsReceived: UInt64 = 0
    var connectionsRejected: UInt64 = 0
    /// Access denials, indexed by `Denial.Reason`.
    var denials: [UInt64] = [0, 0, 0, 0]
    var clientsClosedForOutputLimit: UInt64 = 0
    /// Clients that sent HTTP.
    var httpRequestsOnClientPort: UInt64 = 0
    /// Clients that were closed because this node can't answer their commands: no leader is known, or an installed state file
    /// already included the commands.
    var clientsClosedForUnknownOutcome: UInt64 = 0
    /// State files from other nodes that replaced this node's state.
    var stateFilesInstalled: UInt64 = 0
    var memoryPurges: UInt64 = 0
    /// Files that were read back exactly as written but can't be loaded. Each one is a bug.
    var invalidFilesWritten: UInt64 = 0
    var bytesIn: UInt64 = 0
    /// The driver's socket counters at the last CONFIG RESETSTAT. Only the driver writes the counters themselves.
    var socketsAtReset: (bytesWritten: UInt64, reads: UInt64, writes: UInt64, refusedClients: UInt64) = (0, 0, 0, 0)
    /// Commands dispatched for this node's clients.
    var commandsDispatched: UInt64 = 0
    /// Commands that this node's state machine executed, for the clients of any node.
    var commandsApplied: UInt64 = 0
    /// Those of them that nodes proposed on their own. The steps of a transaction across shards are work for a client.
    var housekeepingApplied: UInt64 = 0
    var clientCommandsApplied: UInt64 { commandsApplied - min(commandsApplied, housekeepingApplied) }
    var reads: UInt64 = 0
    var readRequests: UInt64 = 0
    /// Batches of local reads that were served from this node's state, and those that needed a read index.
    var localReadBatches: UInt64 = 0
    var localReadFallbacks: UInt64 = 0
    /// Writes that were tried on the read path, and those of them that then needed the log.
    var polls: UInt64 = 0
    var pollMisses: UInt64 = 0
    var entriesProposed: UInt64 = 0
    var entryBytesProposed: UInt64 = 0
    var entriesApplied: UInt64 = 0
    /// Commands of this node's clients that were sent to another shard.
    var commandsForwardedToShards: UInt64 = 0
    /// Commands of this node's clients across shards: transactions, reads without locks, and reads that then needed locks.
    var crossShardTransactions: UInt64 = 0
    var crossShardReads: UInt64 = 0
    var crossShardReadFallbacks: UInt64 = 0
    /// Transactions with the writes of several clients, and those that were refused (`WriteGroups`).
    package var writeGroups: UInt64 = 0
    package var writeGroupFallbacks: UInt64 = 0
    /// Runs of pipelined commands, and those that ended early (`PipelineRuns`).
    package var pipelineRuns: UInt64 = 0
    package var pipelineRunFallbacks: UInt64 = 0
    /// Commands that a shard had bounced, and that this node has sent again.
    package var commandsResent: UInt64 = 0
    var proposalsForwarded: UInt64 = 0
    var peerFramesIn: UInt64 = 0
    var peerFramesOut: UInt64 = 0
    // A node sees the time only once per turn, so these durations run from turn to turn. The driver measures the time spent
    // within a turn (parsing, applying, writing).
    /// On the leader: the time from when an entry's first command is ready until the entry is proposed.
    var queueTime = DurationHistogram()
    /// From the proposal of an entry to its commit, on the leader.
    var replicationTime = DurationHistogram()
    /// The length of each period in which a strict snapshot held back replies.
    var holdTime = DurationHistogram()
    var leaderships: UInt64 = 0
    /// Error replies by code ("ERR", "WRONGTYPE"), in order of first appearance. At most `errorCodesMax` kinds.
    var errors: [(code: String, count: UInt64)] = []
    var errorReplies: UInt64 = 0
    /// Requests and connections that were refused because of the cluster's state, and the last reason. They are never reset.
    private(set) var refusals: UInt64 = 0
    private(set) var lastRefusal: String = ""
    /// What the state machines counted that state files have replaced. A new state machine counts from 0.
    private var replaced: DatabaseStatistics = DatabaseStatistics()

    private static let errorCodesMax = 128
    private static let refusalCodes: [String] = [ErrorCode.clusterDown, .loading, .diskFull, .busy, .outOfMemory].map(\.rawValue)

    /// Per command, by `Command.index`.
    var commandCounts: [CommandCount]

    struct CommandCount {
        let name: String
        var calls: UInt64 = 0
        /// Refused before execution, for example for a wrong number of arguments.
        var rejected: UInt64 = 0
        /// Answered with an error.
        var failed: UInt64 = 0
        /// Latency from dispatch to reply; nil until the first call.
        var times: DurationHistogram?
    }

    init(_ table: CommandTable) {
        commandCounts = table.indexed.map { CommandCount(name: $0.fullName) }
    }

    /// The counts of `machine` that INFO reports, plus those of the state machines before it.
    func totals(with machine: StateMachine) -> DatabaseStatistics {
        var totals: DatabaseStatistics = machine.local.statistics
        totals.hits += replaced.hits
        totals.misses += replaced.misses
        totals.expiredKeys += replaced.expiredKeys
        totals.expiredFields += replaced.expiredFields
        totals.evictedKeys += replaced.evictedKeys
        totals.memoryRefusals += replaced.memoryRefusals
        totals.droppedEvents += replaced.droppedEvents
        totals.changeEntries += replaced.changeEntries
        totals.lostChanges += replaced.lostChanges
        totals.transactionsCommitted += replaced.transactionsCommitted
        totals.transactionsAborted += replaced.transactionsAborted
        totals.lockConflicts += replaced.lockConflicts
        totals.lockWaits += replaced.lockWaits
        totals.lockWaitMicroseconds += replaced.lockWaitMicroseconds
        totals.lockTimeouts += replaced.lockTimeouts
        totals.commandsBounced += replaced.commandsBounced
        totals.slotsMovedOut += replaced.slotsMovedOut
        totals.slotsMovedIn += replaced.slotsMovedIn
        totals.movesAborted += replaced.movesAborted
        return totals
    }

    mutating func keepCounts(ofReplaced machine: StateMachine) { replaced = totals(with: machine) }

    /// Resets the counters for CONFIG RESETSTAT.
    mutating func resetCounters() {
        connectionsReceived = 0
        connectionsRejected = 0
        clientsClosedForOutputLimit = 0
        bytesIn = 0
        commandsDispatched = 0
        commandsForwardedToShards = 0
        commandsResent = 0
        pipelineRuns = 0
        pipelineRunFallbacks = 0
        writeGroups = 0
        writeGroupFallbacks = 0
        (crossShardTransactions, crossShardReads, crossShardReadFallbacks) = (0, 0, 0)
        errors = []
        errorReplies = 0
        replaced = DatabaseStatistics()
        denials = [0, 0, 0, 0]
        for index in commandCounts.indices {
            commandCounts[index].calls = 0
            commandCounts[index].rejected = 0
            commandCounts[index].failed = 0
            commandCounts[index].times = nil
        }
    }

    mutating func countRefusal(_ reason: String) {
        refusals += 1
        lastRefusal = reason
    }

    /// Counts an error as a refusal if its code is not the client's fault.
    mutating func countIfRefusal(_ text: String) {
        let code: Substring.UTF8View = text.utf8.prefix { $0 != UInt8(ascii: " ") }
        if let known = NodeStatistics.refusalCodes.first(where: { $0.utf8.elementsEqual(code) }) { countRefusal(known) }
    }

    /// Counts an error reply by the first word of its text.
    mutating func countError(_ text: String) {
        errorReplies += 1
        countIfRefusal(text)
        let code: Substring.UTF8View = text.utf8.prefix { $0 != UInt8(ascii: " ") }
        if let known = errors.firstIndex(where: { $0.code.utf8.elementsEqual(code) }) {
            errors[known].count += 1
        } else if errors.count < NodeStatistics.errorCodesMax {
            errors.append((String(decoding: code, as: UTF8.self), 1))
        }
    }
}
