import Base
import Database
import RESP

@testable import Node

/// A `ReplySink` without clients. It records what the replica asks of it.
final class RecordingSink: ReplySink {
    /// The replies to this incarnation's own commands.
    private(set) var replies: [String] = []
    /// The numbers of the read batches that were served.
    private(set) var served: [UInt64] = []
    private(set) var refusals: [String] = []
    let hasSuspendedItem: Bool = false
    let hasBlockedClients: Bool = false

    func executeOwn(_ item: StateMachine.Item, on machine: StateMachine) -> Bool {
        let output = ByteBuffer()
        machine.execute(reply: ReplyWriter(output))
        replies.append(output.view.text)
        return false
    }

    func serve(_ batch: ReadQueue.Batch) -> Bool {
        served.append(batch.number)
        return true
    }

    func refuse(_ batch: ReadQueue.Batch, _ error: String) { refusals.append(error) }
    func resumeItem(payload: ByteView) { unreachable("the tests of this sink run no scripts") }
    func resumeRead() -> Bool { false }
    func killRead() {}
    func deliver(after item: StateMachine.Item?) {}
    func willApplyEntries() {}
    func didApplyEntries() {}
    func proposalQueueShrank() {}
    func endWait(of client: ConnectionID, error: String?) {}
    func isConnected(_ client: ConnectionID) -> Bool { true }
    func scriptWasDropped() {}
    func stateMachineReplaced(_ old: StateMachine) {}
}
