import Base
import Database
import RESP
import Structures
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

/// A long script pauses after each instruction quota until the log grants more, so all nodes kill it at the same instruction.
@Suite struct ScriptQuotaTests {
    private static let stretch = 20_000

    private enum Order {
        case goOn(UInt64), end
    }

    /// Builds a payload with a directive for the first script of the entry at index 1.
    private func payload(_ order: Order, script: UInt64 = 1) -> [UInt8] {
        let (internalCommand, numbers): (InternalCommand, [UInt64]) =
            switch order {
            case .goOn(let stretches): (.extendScriptQuota, [1, script, stretches])
            case .end: (.killScript, [1, script])
            }
        let body = ByteBuffer()
        withArguments(
            [[internalCommand.rawValue]] + numbers.map { number in (0..<8).map { UInt8(truncatingIfNeeded: number >> ($0 * 8)) } }
        ) {
            CommandBatch.appendItem(.internalCommand, database: 0, connection: 0, arguments: $0, to: body)
        }
        let payload = ByteBuffer()
        CommandBatch.beginPayload(time: WallTime(microseconds: 1), seed: 1, to: payload)
        CommandBatch.appendBatchHeader(
            owner: NodeID(2), incarnation: Incarnation(1), first: 1, count: 1, byteCount: body.count, to: payload)
        payload.append(body.view)
        return payload.view.array
    }

    private struct Outcome: Equatable {
        var replies: String
        var digest: Digest?
        /// The number of directives that were consumed before the script finished.
        var heard: Int
    }

    /// Applies an entry with these scripts, and supplies the next directive whenever a script pauses.
    private func play(_ scripts: [String], arguments: [String]? = nil, slice: Int, _ orders: [[UInt8]]) -> Outcome {
        let test = LogDriver()
        let machine = test.machine
        machine.requireScriptDecisions(afterEach: ScriptQuotaTests.stretch)
        let output = ByteBuffer()
        let evaluated = scripts.map { [$0, "0"] } + (arguments.map { [$0] } ?? [])
        let items = evaluated.map { (database: 0, words: (["EVAL"] + $0).map { Array($0.utf8) }) }
        var heard = 0
        let isOver = test.payload([test.segment(items, first: 1)]).withView { payload in
            machine.begin(payload: payload, index: LogIndex(1), term: Term(1))
            while machine.nextItem() {
                machine.scriptSlice = slice
                machine.execute(reply: ReplyWriter(output))
                while machine.isSuspended {
                    if machine.awaitsScriptDecision {
                        if heard == orders.count { return false }
                        orders[heard].withView { machine.scanForScriptDecisions(in: $0) }
                        heard += 1
                    }
                    machine.scriptSlice = slice
                    machine.resumeScript(payload: payload)
                }
            }
            machine.end()
            return true
        }
        return Outcome(replies: output.view.text, digest: isOver ? machine.digest() : nil, heard: heard)
    }

    @Test func scriptRunsAsFarAsTheLogAllows() {
        let script = "for i = 1, 20000 do end return 'done'"
        let order = { payload(.goOn($0)) }
        #expect(play([script], slice: .max, []).digest == nil)
        for slice in [.max, 777] {
            let outcome = play([script], slice: slice, (2...9).map(order))
            #expect(outcome.replies == "$4\r\ndone\r\n" && (1...5).contains(outcome.heard), "\(outcome)")
            // A directive that is stale, or is for another script, has no effect.
            #expect(play([script], slice: slice, [order(1), payload(.goOn(9), script: 2)]).digest == nil)
            expectEqual(play([script], slice: slice, [order(1), order(9)]).heard, 2)
        }
    }

    /// Passing the arguments counts as work too, and may take more than one quota.
    @Test func longArgumentsMayUseSeveralQuotas() {
        let words = ["return #ARGV[1]", "0", String(repeating: "x", count: 1 << 20)]
        for slice in [.max, 777] {
            let outcome = play([], arguments: words, slice: slice, (2...9).map { payload(.goOn($0)) })
            #expect(outcome.replies == ":1048576\r\n" && outcome.heard > 0, "\(outcome)")
        }
    }

    /// The scripts write at different points. Those that have not written when the kill arrives are ended.
    @Test func allNodesKillAScriptAtTheSameInstruction() {
        let orders = [payload(.goOn(2)), payload(.end)] + (3...40).map { payload(.goOn($0)) }
        var ended = 0
        for count in stride(from: 20, through: 600, by: 29) {
            let script = """
                local t = {} for i = 1, \(count) do t[i % 50] = {i} end
                redis.call('set', 'k', #t) for i = 1, 9000 do end return 1
                """
            let whole = play([script, "return 2"], slice: .max, orders)
            let isEnded = whole.replies.hasPrefix("-ERR Script killed by user")
            #expect(whole.replies.hasSuffix(":2\r\n") && (isEnded || whole.replies == ":1\r\n:2\r\n"), "\(whole)")
            if isEnded { ended += 1 }
            for slice in [1, 333, 25_000] {
                expectEqual(play([script, "return 2"], slice: slice, orders), whole, "\(count), \(slice)")
            }
        }
        #expect(ended > 3 && ended < 18)
    }
}
