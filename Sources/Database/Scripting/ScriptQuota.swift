import Base
import RESP

/// Replicated decisions to continue or kill a script that every node is running (docs/internals/scripting.md).
///
/// After each instruction quota, the script pauses until a decision appears in a later log entry. So no node runs
/// further than the log allows, and all nodes kill the script at the same instruction. Before cluster version 3, scripts run up
/// to their limit.
package struct ScriptQuota {
    enum Decision {
        /// The script may use this many quotas in total.
        case extend(UInt64)
        case end
    }

    /// The effect of the decisions received so far.
    package enum Outcome {
        case continues, ends, waits
    }

    /// The instructions per quota. Nil if no decisions will come; scripts then run up to their limit.
    var instructionsPerQuota: Int?
    /// The running script's number within its entry.
    private(set) var script: UInt64 = 0
    /// How many quotas the running script may use.
    private(set) var quotaCount: UInt64 = 1
    /// How many instructions the running script may use; `Int.max` if it needs no decisions.
    package private(set) var allowed = Int.max
    /// Whether the script has used all `allowed` instructions and is waiting for a decision.
    package var awaitsDecision = false
    /// The most recently killed scripts. Not replicated.
    private(set) var ended: [StateMachine.LoggedScript] = []
    private static let endedMax = 16
    /// Unprocessed decisions for the current entry, in log order.
    private var pendingDecisions: [(script: UInt64, decision: Decision)] = []
    /// The last entry that was searched for decisions.
    var scannedThrough = LogIndex.zero

    mutating func entryBegins(_ index: LogIndex) {
        scannedThrough = index
        script = 0
        if !pendingDecisions.isEmpty { pendingDecisions.removeAll() }
    }

    /// Called when the next logged script starts.
    package mutating func scriptBegins(_ version: ClusterVersion) {
        script += 1
        quotaCount = 1
        allowed = version >= .scriptQuotas ? instructionsPerQuota ?? .max : .max
        awaitsDecision = false
    }

    private mutating func allow(_ count: UInt64) {
        guard let instructionsPerQuota, count > quotaCount else { return }
        quotaCount = count
        let (product, isOver) = instructionsPerQuota.multipliedReportingOverflow(by: Int(clamping: count))
        allowed = isOver ? .max : product
    }

    mutating func disable() {
        instructionsPerQuota = nil
        allowed = .max
        awaitsDecision = false
    }

    mutating func addDecision(_ decision: Decision, to script: UInt64) { pendingDecisions.append((script, decision)) }

    /// Processes decisions until the running script can continue or must end. A script that has written ignores a decision to end
    /// it.
    package mutating func follow(used: Int, hasWritten: Bool, entry: LogIndex) -> Outcome {
        check(awaitsDecision, "decisions are processed only when the script has used up its quota")
        while let (number, decision) = pendingDecisions.first, number <= script {
            pendingDecisions.removeFirst()
            if number < script { continue }
            switch decision {
            case .extend(let count): allow(count)
            case .end where hasWritten: break
            case .end:
                awaitsDecision = false
                if ended.count == ScriptQuota.endedMax { ended.removeFirst() }
                ended.append(StateMachine.LoggedScript(entry: entry, number: script))
                return .ends
            }
            if used <= allowed {
                awaitsDecision = false
                return .continues
            }
        }
        return .waits
    }
}

extension StateMachine {
    /// Identifies a script that every node executes.
    package struct LoggedScript: Equatable {
        /// Its entry, and its number within that entry.
        package let entry: LogIndex
        package let number: UInt64
    }

    /// Makes logged scripts pause for a decision (`scanForScriptDecisions`) after each `instructionsPerQuota` instructions. Must
    /// be the same on every node.
    package func requireScriptDecisions(afterEach instructionsPerQuota: Int) {
        check(instructionsPerQuota > 0 && !isSuspended, "the quota is positive, and is set while no script is suspended")
        execution.scripting.quota.instructionsPerQuota = instructionsPerQuota
    }

    /// Lets scripts run up to their limit, when no more decisions will come.
    package func stopRequiringScriptDecisions() { execution.scripting.quota.disable() }

    /// Whether the running script is paused until a decision arrives.
    package var awaitsScriptDecision: Bool { isSuspended && open != nil && execution.scripting.quota.awaitsDecision }

    /// Whether a decision killed this script. Only recent scripts are remembered.
    package func hasEnded(_ script: LoggedScript) -> Bool { execution.scripting.quota.ended.contains(script) }

    /// The suspended script; nil if there is none or it runs as a read.
    package var loggedScript: LoggedScript? {
        guard isScriptSuspended, let open else { return nil }
        return LoggedScript(entry: open.index, number: execution.scripting.quota.script)
    }

    /// Whether the suspended script has called a command that may write.
    package var scriptHasWritten: Bool { execution.scripting.runner?.hasWritten ?? false }

    /// The number of quotas to grant the running script so that it need not pause; nil if it has enough for now.
    package var quotasWanted: UInt64? {
        let quota = execution.scripting.quota
        guard loggedScript != nil, let instructionsPerQuota = quota.instructionsPerQuota,
            let instructions = execution.scripting.runner?.instructions,
            quota.allowed < instructions.limit, instructions.used > quota.allowed - instructionsPerQuota / 2
        else { return nil }
        // A single step of the script may use up several quotas.
        return max(quota.quotaCount + 1, UInt64(instructions.used / instructionsPerQuota) + 2)
    }

    /// The last entry that was searched for decisions for the current entry.
    package var decisionsScannedThrough: LogIndex {
        get { execution.scripting.quota.scannedThrough }
        set { execution.scripting.quota.scannedThrough = newValue }
    }

    /// Searches a later entry for decisions about the current entry. Pass later entries in log order, each once.
    package func scanForScriptDecisions(in payload: ByteView) {
        guard let open else { unreachable("script decisions are searched for only while an entry is being applied") }
        CommandBatch.forEachInternalCommand(in: payload) { addScriptDecision($0, to: open.index) }
    }

    private func addScriptDecision(_ arguments: Arguments, to entry: LogIndex) {
        guard arguments[0].count == 1, let internalCommand = InternalCommand(rawValue: arguments[0][0]),
            internalCommand == .extendScriptQuota || internalCommand == .killScript,
            arguments.count == (internalCommand == .killScript ? 3 : 4),
            (1..<arguments.count).allSatisfy({ arguments[$0].count == 8 })
        else { return }
        let numbers = (1..<arguments.count).map { arguments[$0].integer(at: 0, as: UInt64.self) }
        if numbers[0] != entry.rawValue { return }
        execution.scripting.quota.addDecision(internalCommand == .killScript ? .end : .extend(numbers[2]), to: numbers[1])
    }
}
