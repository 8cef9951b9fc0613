import Base
import Commands
import Database
import RESP
import Testing

@testable import Simulator

@Suite struct FailureAuditTests {
    private let state = StateMachine(seed: 1)
    private let world = World(RunOptions(seed: 1), startingPoint: nil)

    /// Applies and audits an entry with one command. Returns the number of clients that are blocked before the entry ends.
    @discardableResult
    private func apply(_ words: [String], after milliseconds: Int64 = 0) throws -> Int {
        let audit = FailureAudit(world, state, waiters: WaiterAudit(world, state))
        let (arguments, item, payload, reply) = (Arguments(), ByteBuffer(), ByteBuffer(), ByteBuffer())
        let index = state.appliedIndex.next
        arguments.replace(with: words.map { Array($0.utf8) })
        CommandBatch.appendItem(database: 0, connection: 1, arguments: arguments, to: item)
        CommandBatch.beginPayload(time: WallTime(microseconds: (1_000 + milliseconds) * 1_000), seed: 1, to: payload)
        CommandBatch.appendBatchHeader(
            owner: NodeID(1), incarnation: Incarnation(1), first: index.rawValue, count: 1, byteCount: item.count, to: payload)
        payload.append(item.view)
        state.begin(payload: payload.view, index: index, term: Term(1))
        while state.nextItem() {
            audit.willExecute()
            state.execute(reply: ReplyWriter(reply, version: .two))
            try audit.didExecute(reply: reply.view)
        }
        defer { state.end() }
        return state.waitingCommands
    }

    /// A claim timer expires at the end of an entry, so a rollback in that entry can serve the reader first.
    @Test(arguments: [(99, 1), (100, 0)]) func aRollbackMayServeAClaimThatIsDue(idle: Int64, blocked: Int) throws {
        for command in [
            "XGROUP CREATE s g 0 MKSTREAM", "XADD s 1 f v", "XREADGROUP GROUP g c STREAMS s >",
            "XREADGROUP GROUP g d BLOCK 0 CLAIM 100 STREAMS s >",
        ] {
            try apply(command.split(separator: " ").map(String.init))
        }
        let stopped = ["EVAL", RollbackWorkload.script, "0", "stop", "5", "XADD", "s", "2", "f", "v"]
        #expect(try apply(stopped, after: idle) == blocked)
    }
}
