import Base
import Commands
import Database
import RESP

/// A state machine that belongs to no cluster, for experiments. It takes no rare branch, so it draws nothing from the run.
final class ScratchState: RareBranchChooser {
    let machine: StateMachine
    private let arguments: Arguments = Arguments()
    private let item: ByteBuffer = ByteBuffer()
    private let payload: ByteBuffer = ByteBuffer()
    private let reply: ByteBuffer = ByteBuffer()

    init(seed: UInt64, parameters: KeyValuePairs<String, Int>) {
        machine = StateMachine(seed: seed)
        for (name, value) in parameters {
            let reply: String = run(["kv.set-parameter", name, "\(value)"].map { Array($0.utf8) }, at: machine.time).text
            check(!reply.hasPrefix("-"), "a scratch state accepts its parameters")
        }
    }

    func takes(_ name: StaticString, seed: UInt64?) -> Bool { false }

    /// Applies an entry with one command. The reply is valid until the next call.
    @discardableResult
    func run(_ words: [[UInt8]], at time: WallTime) -> ByteView {
        let index: LogIndex = machine.appliedIndex.next
        for buffer in [item, payload, reply] { buffer.truncate(to: 0) }
        arguments.replace(with: words)
        CommandBatch.appendItem(database: 0, connection: 1, arguments: arguments, to: item)
        CommandBatch.beginPayload(time: time, seed: index.rawValue, to: payload)
        CommandBatch.appendBatchHeader(
            owner: NodeID(1), incarnation: Incarnation(1), first: index.rawValue, count: 1, byteCount: item.count, to: payload)
        payload.append(item.view)
        choose {
            machine.begin(payload: payload.view, index: index, term: Term(1))
            while machine.nextItem() { machine.execute(reply: ReplyWriter(reply, version: .two)) }
            machine.end()
        }
        return reply.view
    }
}
