import Base
import RESP

/// What the log says of a script that every node is carrying out: that it goes on, or that it ends (docs/internals/scripting.md).
///
/// After each stretch of instructions the script stops until an order comes, which stands in the log behind the script's own entry. So no node
/// goes beyond what the log has allowed, and all end it at the same instruction. Before version 3 of the cluster scripts go on up to their limit.
package struct ScriptOrders {
    enum Order {
        /// The script may take so many stretches from its beginning on.
        case goOn(UInt64)
        case end
    }

    /// What follows from the orders that were heard.
    package enum Outcome {
        case goesOn, ends, waits
    }

    /// Instructions of a stretch. Nil where nobody brings orders: scripts go on up to their limit.
    var stretch: Int?
    /// Number of the script at work among those of its entry.
    private(set) var script: UInt64 = 0
    /// How many stretches it may take.
    private(set) var stretches: UInt64 = 1
    /// Instructions that it may take: all where it gets no orders.
    package private(set) var allowed = Int.max
    /// Whether it stands at the end of them.
    package var isAwaited = false
    /// The scripts that were ended last. The node's own.
    private(set) var ended: [StateMachine.ScriptInLog] = []
    private static let endedMax = 16
    /// Of the entry at work, in the order of the log, and not followed yet.
    private var heard: [(script: UInt64, order: Order)] = []
    /// The last entry that was looked at for them.
    var heardThrough = LogIndex.zero

    mutating func entryBegins(_ index: LogIndex) {
        heardThrough = index
        script = 0
        if !heard.isEmpty { heard.removeAll() }
    }

    /// The next script of the log begins.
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

    /// Follows what was heard, up to where the script at work knows what to do. One that has written is not ended.
    package mutating func follow(used: Int, hasWritten: Bool, entry: LogIndex) -> Outcome {
        check(isAwaited, "who stands at the end of a stretch looks for orders")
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
    /// A script that every node carries out.
    package struct ScriptInLog: Equatable {
        /// Its entry, and its number among the scripts of that.
        package let entry: LogIndex
        package let number: UInt64
    }

    /// Has scripts in the log stop after each stretch of instructions until there is an order (`hearOrders`). The same on every node.
    package func awaitOrders(afterEach stretch: Int) {
        check(stretch > 0 && !isSuspended, "scripts get orders from their beginning on")
        execution.scriptOrders.stretch = stretch
    }

    /// Lets scripts go on to their limit where nobody brings orders any more.
    package func dispenseWithOrders() { execution.scriptOrders.dispense() }

    /// Whether the script at work stands still until there is an order.
    package var awaitsOrder: Bool { isSuspended && open != nil && execution.scriptOrders.isAwaited }

    /// Whether an order has ended a script, as far as this node remembers it.
    package func hasEnded(_ script: ScriptInLog) -> Bool { execution.scriptOrders.ended.contains(script) }

    /// The suspended script, if it is in the log.
    package var scriptInLog: ScriptInLog? {
        guard isScriptSuspended, let open else { return nil }
        return ScriptInLog(entry: open.index, number: execution.scriptOrders.script)
    }

    /// Whether orders decide how far the script at work goes.
    package var scriptTakesOrders: Bool { execution.scriptOrders.allowed < .max }

    /// Whether the suspended script has carried out a command that may write.
    package var scriptHasWritten: Bool { execution.scriptRunner?.hasWritten ?? false }

    /// How many stretches the script at work should be allowed, so that it need not stand still; nil when there is time.
    package var stretchesWanted: UInt64? {
        let orders = execution.scriptOrders
        guard scriptInLog != nil, let stretch = orders.stretch, let instructions = execution.scriptRunner?.instructions,
            orders.allowed < instructions.limit, instructions.used > orders.allowed - stretch / 2
        else { return nil }
        // One instruction may take several of them.
        return max(orders.stretches + 1, UInt64(instructions.used / stretch) + 2)
    }

    /// The last entry that was looked at for orders to the one at work.
    package var ordersHeardThrough: LogIndex {
        get { execution.scriptOrders.heardThrough }
        set { execution.scriptOrders.heardThrough = newValue }
    }

    /// Looks for orders to the entry at work in one that stands behind it in the log. Those are looked at in their order, each once.
    package func hearOrders(in payload: ByteView) {
        guard let open else { unreachable("there are orders to an entry that is at work") }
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
        execution.scriptOrders.hear(notice == .scriptEnds ? .end : .goOn(numbers[2]), to: numbers[1])
    }
}
