extension StateMachine {
    func checkMoveInvariants() {}
}
