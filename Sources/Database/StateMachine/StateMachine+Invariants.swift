import Base

extension StateMachine {
    /// Checks the invariants that hold between entries. It may visit the whole state, so only the simulator and tests call it.
    package func checkInvariants() {
        check(open == nil, "invariants are checked between entries")
        checkDataInvariants()
        checkTransactionInvariants()
        checkMoveInvariants()
        execution.changeCapture.checkInvariants(execution)
        execution.changeQueues.checkInvariants(execution)
    }
}
