import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// What a node learns about a running script, and the bookkeeping around it.
@Suite struct ScriptProgressTests: ComponentSuite {
    private final class Runner: ScriptRunner {
        var (isRunning, isFunctionRunning, callsCommands, hasWritten, isAbandoned) = (true, false, false, false, false)
        var instructions: (used: Int, limit: Int) = (0, 0)
        var (runningName, runCount, bytesUsed): ([UInt8]?, UInt64, Int) = ([1], 0, 0)
        var calls: [String] = []
        func compiles(_ hash: [UInt8], _ source: ByteView, _ reply: ReplyWriter) -> Bool { true }
        func dropCompiled(_ hash: [UInt8]) { calls.append("forget \(hash)") }
        func flags(ofCalled digits: ByteView) -> ScriptFlags? { nil }
        func flags(ofFunction name: ByteView) -> ScriptFlags? { nil }
        func source(ofFunction name: ByteView, _ execution: Execution) -> ByteView? { nil }
        func loadFunctions() -> Int { 0 }
        func setScriptNode(_ node: any ScriptNode) { calls.append("node") }
        func resumeScript(_ execution: Execution, _ willReply: () -> Void) { calls.append("resume") }
        func killByUser(_ execution: Execution, _ willReply: () -> Void) { calls.append("kill") }
        func drop() { calls.append("drop") }
        func takeAbandonedRun() -> Bool { isAbandoned }
        func takeCalls() -> String { exchange(&calls, with: []).joined(separator: " ") }
    }

    private let driver: LogDriver = LogDriver()
    private let runner: Runner = Runner()
    private var machine: StateMachine { driver.machine }
    private var execution: Execution { driver.execution }

    init() { execution.scripting.setRunner(runner) }

    /// Calls `body` while the first script of entry 1 is suspended, with a quota of 100.
    private func whileSuspended(_ body: () -> Void) {
        machine.requireScriptDecisions(afterEach: 100)
        driver.payload([]).withView {
            machine.begin(payload: $0, index: LogIndex(1), term: Term(1))
            execution.scripting.quota.scriptBegins(.newest)
            execution.suspend()
            body()
            machine.dropSuspended()
        }
        expectEqual([machine.isSuspended, machine.open != nil], [false, false])
    }

    @Test func theNextQuotaIsWantedHalfwayThroughTheLast() {
        whileSuspended {
            let rows: [(Int, Int, UInt64?)] = [
                (50, 999, nil), (51, 101, 2), (51, 100, nil), (99, 999, 2), (100, 999, 3), (450, 999, 6),
            ]
            for (used, limit, wanted) in rows {
                runner.instructions = (used, limit)
                expectEqual(machine.quotasWanted, wanted, "\(used) of \(limit)")
            }
            expectEqual([execution.scripting.quota.allowed < .max, machine.awaitsScriptDecision], [true, false])
            execution.scripting.quota.awaitsDecision = true
            expectEqual(machine.awaitsScriptDecision, true)
            machine.stopRequiringScriptDecisions()
            expectEqual([execution.scripting.quota.allowed < .max, machine.awaitsScriptDecision], [false, false])
            execution.scripting.quota.awaitsDecision = true
            execution.scripting.quota.scriptBegins(.newest)
            expectEqual([execution.scripting.quota.allowed < .max, machine.awaitsScriptDecision], [false, false])
            execution.scripting.quota.awaitsDecision = true
        }
        machine.dropSuspended()
        expectEqual(runner.takeCalls(), "drop")
        execution.suspend()
        expectEqual([machine.awaitsScriptDecision, machine.loggedScript != nil], [false, false], "a read needs no decision")
    }

    @Test func onlyAWellFormedDecisionAboutThisEntryCounts() {
        let (one, two, later) = (Wire().u64(1).bytes, Wire().u64(2).bytes, LogDriver())
        func outcome(_ words: [[UInt8]], kind: CommandBatch.ItemKind = .internalCommand) -> ScriptQuota.Outcome {
            later.send(words, kind: kind)
            later.log.last?.withView(machine.scanForScriptDecisions)
            execution.scripting.quota.awaitsDecision = true
            return execution.scripting.quota.follow(used: 200, hasWritten: false, entry: LogIndex(1))
        }
        let ignored: [[[UInt8]]] = [
            [[81, 0], one, one], [[81], two, one], [[81], one], [[81], one, one, two], [[80], one, one], [[82], one, one, two],
            [[81], one + [0], one], [[81], one, one + [0]],
        ]
        whileSuspended {
            for words in ignored { expectEqual(outcome(words), .waits, "\(words)") }
            expectEqual(outcome([[81], one, one], kind: .command), .waits)
            expectEqual([outcome([[80], one, one, two]), outcome([[81], one, one])], [.continues, .ends])
        }
    }

    @Test func continuationsRunOnceAndInOrderAcrossSlices() {
        machine.meterScripts(willWork: { [runner] in runner.calls.append("work") }, isLongRunning: { true })
        expectEqual(execution.scripting.meter.isLongRunning?(), true)
        (runner.isRunning, machine.scriptSlice) = (false, 1)
        func step(_ name: String) {
            runner.calls.append(name)
            machine.scriptSlice -= 1
        }
        execution.inSlices(["a", "b", "c"], step) { step("rest") }
        execution.afterScriptEnds { step("outer") }
        expectEqual(runner.takeCalls(), "a")
        for (slice, calls) in [(2, "work reply b c"), (5, "work reply rest outer")] {
            expectEqual([machine.isSuspended, machine.isScriptSuspended], [true, false])
            machine.scriptSlice = slice
            execution.resumeScript { runner.calls.append("reply") }
            expectEqual(runner.takeCalls(), calls)
        }
        execution.inOneSlice { execution.inSlices(["a", "b", "c"], step) { step("rest") } }
        expectEqual(machine.scriptSlice, -1)
        execution.withinSlice { step("last") }
        execution.endSuspended {}
        machine.scriptSlice = 1
        execution.withinSlice { _ = execution.preparedRunner() }
        expectEqual(runner.takeCalls(), "a b c rest kill last work")
        expectEqual(machine.isSuspended, false)
    }

    @Test(arguments: [false, true]) func anAbandonedReadLeavesNoReports(isAbandoned: Bool) {
        runner.isAbandoned = isAbandoned
        execution.events.append("keymiss", ByteView("k"), 0, fields: .empty)
        execution.deliveries.changedAll()
        expectEqual(Set([machine.takeAbandonedScript(), execution.events.isEmpty, execution.deliveries.isEmpty]), [isAbandoned])
        execution.events.append("keymiss", ByteView("k"), 0, fields: .empty)
        expectEqual(execution.events.list.last?.key, isAbandoned ? 0..<1 : 1..<2)
    }

    @Test func onlyAStateWithLibrariesNeedsARunner() {
        execution.scripting.setRunner(nil)
        machine.loadLibraries()
        expectEqual(
            [machine.scriptStatistics.engineBytes, machine.scriptStatistics.functions, Int(machine.scriptsStarted)], [0, 0, 0])
        expectEqual([machine.scriptHasWritten, execution.scripting.runner != nil, execution.isInScript], [false, false, false])
        execution.scripting.cache.libraryAdded(bytes: 0)
        machine.loadLibraries()
        expectEqual(execution.scripting.runner != nil, true)
    }

    @Test func aUseIsStoredOnlyIfItChangesTheEvictionOrder() {
        func store(_ hash: UInt8, isLoaded: Bool = false) -> [UInt64] {
            expectEqual(execution.storeScript([hash], ByteView("x"), isLoaded: isLoaded), nil)
            let (script, use) = (
                [0x73, hash].withView { execution.systemValue(.script, $0) },
                [0x75, hash].withView { execution.systemValue(.script, $0) }
            )
            return [execution.changes, script?.integer(at: 1, as: UInt64.self) ?? 0, use?.integer(at: 0, as: UInt64.self) ?? 0]
        }
        expectEqual(
            [1, 1, 2, 2, 1, 1].map { store($0) }, [[1, 1, 0], [1, 1, 0], [2, 2, 0], [2, 2, 0], [3, 1, 3], [3, 1, 3]])
        execution.indexScripts()
        expectEqual([execution.scripting.cache.leastRecentlyUsed, [UInt8(execution.scripting.cache.count)]], [[2], [2]])
        expectEqual([true, true, false].map { store(1, isLoaded: $0) }, [[6, 6, 0], [6, 6, 0], [6, 6, 0]])
        expectEqual([1, 2, 3].map { execution.isScriptLoaded([$0]) }, [true, false, false])
        execution.removeAllScripts()
        expectEqual(runner.takeCalls(), "forget [1] forget [1] forget [2]")
    }

    @Test func theCacheHoldsExactly64Mebibytes() {
        execution.scripting.cache.add(0, [0], bytes: 67_108_862, isLoaded: true)
        for (hash, isLoaded, calls) in [
            (UInt8(1), false, ""), (2, true, ""), (3, true, "forget [1]"), (4, true, ""), (5, false, "forget [5]"),
        ] {
            expectEqual(execution.storeScript([hash], ByteView("x"), isLoaded: isLoaded) != nil, hash == 4)
            expectEqual(runner.takeCalls(), calls)
        }
    }

    private final class Host: TransactionHost {
        let replyShift = 0
        func didRetractReplies(selecting database: Int?) {}
        var calls: [String] = []
        func answer(_ command: Command, _ arguments: Arguments, _ reply: ReplyWriter) -> ReplyWriter { reply }
        func didExecute(_ command: Command, _ arguments: Arguments) { calls.append(command.fullName) }
        func didReplyWithoutExecuting() { calls.append("-") }
    }

    @Test(arguments: [50, Int.max]) func theHostSeesEachReplyOfATransactionOnce(slice: Int) {
        let (source, host) = (LogDriver("acl setuser default -get"), Host())
        source.exec("nonsense", "get a", "eval for\ti=1,999\tdo\tend 0", "select 15", "select 16", "select -1", "ping")
        execution.scripting.setRunner(nil)
        driver.apply(source.log[0])
        source.log[1].withView { payload in
            machine.begin(payload: payload, index: LogIndex(2), term: Term(1))
            machine.scriptSlice = slice
            expectEqual(machine.nextItem(), true)
            machine.execute(reply: ReplyWriter(execution.scratch, discards: true), host: host)
            expectEqual(machine.isSuspended, slice == 50)
            machine.scriptSlice = .max
            if machine.isSuspended { machine.resumeScript(payload: payload) }
        }
        expectEqual(host.calls.joined(separator: " "), "- - - eval select select select ping")
        expectEqual([machine.host == nil, machine.databaseSelectedByTransaction == 15], [true, true])
    }
}
