import Base

/// A part of a node that has work at the end of a turn, a deadline, or disk operations of its own.
///
/// Every requirement has a default that does nothing. A new component implements what it needs and is added to `NodeComponents.forEach`.
protocol NodeComponent: AnyObject {
    /// The first phase at the end of a turn.
    func prepareTurn()
    /// Runs before commands are proposed and Raft is drained, and only while the node is active.
    func beforeProposing()
    /// Runs after commands are proposed and Raft is drained, and only while the node is active.
    func afterProposing()
    /// The last phase at the end of a turn.
    func finishTurn()

    /// When `prepareTurn` or `finishTurn` must run although no event arrives.
    var deadline: Instant { get }
    /// The same for `beforeProposing` and `afterProposing`.
    var activeDeadline: Instant { get }

    /// Each of these returns false if the disk operation belongs to another component.
    func diskCompleted(_ operation: UInt64) -> Bool
    func diskRead(_ operation: UInt64, _ bytes: ByteView) -> Bool
    func diskRefused(_ operation: UInt64, _ reason: String) -> Bool

    /// For the simulator: describes a resource that the component still holds although the cluster is idle; nil if there is none.
    var leak: String? { get }
}

extension NodeComponent {
    func prepareTurn() {}
    func beforeProposing() {}
    func afterProposing() {}
    func finishTurn() {}
    var deadline: Instant { .never }
    var activeDeadline: Instant { .never }
    func diskCompleted(_ operation: UInt64) -> Bool { false }
    func diskRead(_ operation: UInt64, _ bytes: ByteView) -> Bool { false }
    func diskRefused(_ operation: UInt64, _ reason: String) -> Bool { false }
    var leak: String? { nil }
}

/// An operation on every component. Unlike a closure over `any NodeComponent` it is specialized, so the empty defaults cost nothing.
protocol ComponentVisitor {
    mutating func apply(to component: some NodeComponent)
}

extension ComponentVisitor {
    /// Components live as long as their node, so a visit needs no reference counting.
    @inline(__always)
    mutating func visit(_ component: some NodeComponent) {
        Unmanaged.passUnretained(component)._withUnsafeGuaranteedRef { apply(to: $0) }
    }
}

/// Runs one phase of a turn.
enum TurnPhase: ComponentVisitor {
    case prepare, beforeProposing, afterProposing, finish

    @inline(__always)
    func apply(to component: some NodeComponent) {
        switch self {
        case .prepare: component.prepareTurn()
        case .beforeProposing: component.beforeProposing()
        case .afterProposing: component.afterProposing()
        case .finish: component.finishTurn()
        }
    }
}

/// Finds the earliest deadline of all components.
struct EarliestDeadline: ComponentVisitor {
    let isActive: Bool
    var deadline: Instant = .never

    @inline(__always)
    mutating func apply(to component: some NodeComponent) {
        deadline = min(deadline, component.deadline)
        if isActive { deadline = min(deadline, component.activeDeadline) }
    }
}

/// Offers the result of a disk operation to each component until one takes it.
struct DiskResult: ComponentVisitor {
    enum Outcome {
        case completed
        case read(ByteView)
        case refused(String)
    }

    let operation: UInt64
    let outcome: Outcome
    var isTaken: Bool = false

    @inline(__always)
    mutating func apply(to component: some NodeComponent) {
        if isTaken { return }
        switch outcome {
        case .completed: isTaken = component.diskCompleted(operation)
        case .read(let bytes): isTaken = component.diskRead(operation, bytes)
        case .refused(let reason): isTaken = component.diskRefused(operation, reason)
        }
    }
}

/// Finds the components whose deadline has passed.
struct DueComponents: ComponentVisitor {
    let isActive: Bool
    let now: Instant
    var names: [String] = []

    mutating func apply(to component: some NodeComponent) {
        if component.deadline <= now || isActive && component.activeDeadline <= now { names.append("\(type(of: component))") }
    }
}

/// Finds the first component that reports a leak.
struct FirstLeak: ComponentVisitor {
    var leak: String?

    mutating func apply(to component: some NodeComponent) { leak = leak ?? component.leak }
}
