import Base

/// The leadership transfers and the membership change that the simulated operator will ask for next.
struct OperatorPlan {
    private var memberCommand: [String]?
    private var transfersLeft = 0
    /// The targets of the next transfers, last one first. Without one the target is random.
    private var targets: [NodeID] = []

    mutating func plan(memberCommand: [String]) { self.memberCommand = memberCommand }

    mutating func takeMemberCommand() -> [String]? { memberCommand.take() }

    /// Plans a series of transfers, each of which follows the previous election at once.
    mutating func plan(transfers: Int, targets: [NodeID] = []) { (transfersLeft, self.targets) = (transfers, targets) }

    /// Returns whether the series has another transfer, and counts it.
    mutating func takeTransfer() -> Bool {
        if transfersLeft == 0 { return false }
        transfersLeft -= 1
        return true
    }

    mutating func takeTarget() -> NodeID? { targets.popLast() }
}
