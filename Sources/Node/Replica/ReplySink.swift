import Base
import Database

/// The replica's only interface to this node's clients. The replica identifies a client only by the connection number in a log
/// item or a read batch.
///
/// Replies are written in place: the sink executes a command of its own client with that client's output as the reply buffer.
protocol ReplySink: AnyObject {
    /// Executes the current item, which this incarnation proposed. Returns whether `deliver` must follow even without deliveries.
    func executeOwn(_ item: StateMachine.Item, on machine: StateMachine) -> Bool
    /// Continues the current item after its script was suspended.
    func resumeItem(payload: ByteView)
    /// Continues a suspended read-only script, if there is one. Returns whether it is still suspended.
    func resumeRead() -> Bool
    /// Ends the suspended read-only script with an error for its client.
    func killRead()
    /// Whether the suspended item is a command of this node's client.
    var hasSuspendedItem: Bool { get }
    /// Routes an item's deliveries to other clients. The item is nil at the end of an entry.
    func deliver(after item: StateMachine.Item?)

    /// These two are called before and after the entries that one turn applies.
    func willApplyEntries()
    func didApplyEntries()
    /// Applied commands have left the proposal queue.
    func proposalQueueShrank()

    /// Serves the reads of a confirmed batch. Returns false if a script is suspended before the batch is finished.
    func serve(_ batch: ReadQueue.Batch) -> Bool
    /// Answers the rest of a batch with an error.
    func refuse(_ batch: ReadQueue.Batch, _ error: String)
    /// Answers a local command that waited for the replica (SAVE, SCRIPT KILL, DEBUG RELOAD): with OK, or with the error.
    func endWait(of client: ConnectionID, error: String?)

    func isConnected(_ client: ConnectionID) -> Bool
    var hasBlockedClients: Bool { get }

    /// The suspended script has been dropped, because the state machine is about to be replaced.
    func scriptWasDropped()
    /// The replica has a new state machine, from another node's state file.
    func stateMachineReplaced(_ old: StateMachine)
}
