extension StateMachine {
    func checkTransactionInvariants() {}
}
