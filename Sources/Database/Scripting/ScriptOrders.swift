import Base
import RESP

/// Replicated decisions to continue or kill a script that every node is running (docs/internals/scripting.md).
///
/// After each instruction quota, the script pauses until a decision appears in a later log entry. So no node runs
/// further than the log allows, and all nodes kill the script at the same instruction. Before cluster version 3, scripts run up
/// to their limit.
package struct ScriptOrders {
    enum Order {
        /// The script may use this many quotas in total.
        case goOn(UInt64)
        case end
    }

    /// The effect of the decisions received so far.
    package enum Outcome {
        case goesOn, ends, waits
    }

    /// The instructions per quota. Nil if no decisions will come; scripts then run up to their limit.
    var stretch: Int?
    /// The running script's number within its entry.
    private(set) var script: UInt64 = 0
    /// How many quotas it may use.
    private(set) var stretches: UInt64 = 1
    /// How many instructions it may use; unlimited if it needs no decisions.
    package private(set) var allowed = Int.max
    /// Whether it has used them up and waits for a decision.
    package var isAwaited = false
    /// The most recently killed scripts. Not replicated.
    private(set) var ended: [StateMachine.ScriptInLog] = []
    private static let endedMax = 16
    /// Unprocessed decisions for the current entry, in log order.
    private var heard: [(script: UInt64, order: Order)] = []
    /// The last entry that was searched for decisions.
    var heardThrough = LogIndex.zero

    mutating func entryBegins(_ index: LogIndex) {
        heardThrough = index
        script = 0
        if !heard.isEmpty { heard.removeAll() }
    }

    /// Called when the next logged script starts.
    package mutating func scriptBegins(_ version: ClusterVersion) {
        script += 1
        stretches = 1
        allowed = version >= .third ? stretch ?? .max : .max
        isAwaited = false
    }

    private mutating func allow(_ count: UInt64) {
        guard let stretch, count > stretches else { return }
        stretches = count
        let (product, isOver) = stretch.multipliedReportingOverflow(by: Int(clamping: count))
        allowed = isOver ? .max : product
    }

    mutating func dispense() {
        stretch = nil
        allowed = .max
        isAwaited = false
    }

    mutating func hear(_ order: Order, to script: UInt64) { heard.append((script, order)) }

    /// Processes decisions until the running script can continue or must end. A script that has written ignores a decision to end
    /// it.
    package mutating func follow(used: Int, hasWritten: Bool, entry: LogIndex) -> Outcome {
        check(isAwaited, "decisions are processed only when the script has used up its quota")
        while let (number, order) = heard.first, number <= script {
            heard.removeFirst()
            if number < script { continue }
            switch order {
            case .goOn(let count): allow(count)
            case .end where hasWritten: break
            case .end:
                isAwaited = false
                if ended.count == ScriptOrders.endedMax { ended.removeFirst() }
                ended.append(StateMachine.ScriptInLog(entry: entry, number: script))
                return .ends
            }
            if used <= allowed {
                isAwaited = false
                return .goesOn
            }
        }
        return .waits
    }
}

extension StateMachine {
    /// Identifies a script that every node executes.
    package struct ScriptInLog: Equatable {
        /// Its entry, and its number within that entry.
        package let entry: LogIndex
        package let number: UInt64
    }

    /// Makes logged scripts pause for a decision (`hearOrders`) after each `stretch` instructions. Must be the same on every
    /// node.
    package func awaitOrders(afterEach stretch: Int) {
        check(stretch > 0 && !isSuspended, "the quota is positive, and is set while no script is suspended")
        execution.scripting.orders.stretch = stretch
    }

    /// Lets scripts run up to their limit, when no more decisions will come.
    package func dispenseWithOrders() { execution.scripting.orders.dispense() }

    /// Whether the running script is paused until a decision arrives.
    package var awaitsOrder: Bool { isSuspended && open != nil && execution.scripting.orders.isAwaited }

    /// Whether a decision killed this script. Only recent scripts are remembered.
    package func hasEnded(_ script: ScriptInLog) -> Bool { execution.scripting.orders.ended.contains(script) }

    /// The suspended script, if it is in the log.
    package var scriptInLog: ScriptInLog? {
        guard isScriptSuspended, let open else { return nil }
        return ScriptInLog(entry: open.index, number: execution.scripting.orders.script)
    }

    /// Whether the running script is subject to decisions.
    package var scriptTakesOrders: Bool { execution.scripting.orders.allowed < .max }

    /// Whether the suspended script has called a command that may write.
    package var scriptHasWritten: Bool { execution.scripting.runner?.hasWritten ?? false }

    /// The number of quotas to grant the running script so that it need not pause; nil if it has enough for now.
    package var quotasWanted: UInt64? {
        let orders = execution.scripting.orders
        guard scriptInLog != nil, let stretch = orders.stretch, let instructions = execution.scripting.runner?.instructions,
            orders.allowed < instructions.limit, instructions.used > orders.allowed - stretch / 2
        else { return nil }
        // A single step of the script may use up several quotas.
        return max(orders.stretches + 1, UInt64(instructions.used / stretch) + 2)
    }

    /// The last entry that was searched for decisions for the current entry.
    package var ordersHeardThrough: LogIndex {
        get { execution.scripting.orders.heardThrough }
        set { execution.scripting.orders.heardThrough = newValue }
    }

    /// Searches a later entry for decisions about the current entry. Pass later entries in log order, each once.
    package func hearOrders(in payload: ByteView) {
        guard let open else { unreachable("script decisions are searched for only while an entry is being applied") }
        var reader = ByteReader(payload)
        reader.offset = CommandBatch.payloadHeaderBytes
        let words = Arguments()
        while let batch = CommandBatch.batchHeader(&reader) {
            let end = reader.offset + batch.byteCount
            while reader.offset < end {
                words.removeAll(over: payload)
                guard let item = CommandBatch.item(&reader, end: end, arguments: words) else {
                    unreachable("a committed item can be decoded")
                }
                if item.kind == .notice { hearOrder(words, to: open.index) }
            }
        }
    }

    private func hearOrder(_ words: Arguments, to entry: LogIndex) {
        guard words[0].count == 1, let notice = Notice(rawValue: words[0][0]), notice == .scriptGoesOn || notice == .scriptEnds,
            words.count == (notice == .scriptEnds ? 3 : 4), (1..<words.count).allSatisfy({ words[$0].count == 8 })
        else { return }
        let numbers = (1..<words.count).map { words[$0].integer(at: 0, as: UInt64.self) }
        if numbers[0] != entry.rawValue { return }
        execution.scripting.orders.hear(notice == .scriptEnds ? .end : .goOn(numbers[2]), to: numbers[1])
    }
}
