import Base

/// Decides whether the history of one key is linearizable: whether a single server could have executed the commands one at a
/// time, each between its invocation and its reply (Herlihy and Wing, 1990). Keys are independent, so they are checked
/// separately.
///
/// The search is Wing and Gong's (1993) with Lowe's memoization of visited states (2017). It takes any command that no remaining
/// command precedes, executes it on the model and continues, and backtracks when nothing matches.
/// `LinearizabilityChecker+Choices` orders the candidates, which determines the search time.
///
/// A command with an unknown outcome may take effect at any time after its invocation, or never. To keep the search small:
/// - only a few such commands are taken in a row at first, and more only if that fails;
/// - one is not tried before a command that it does not affect, because the rest would match without it;
/// - of several identical ones, only the first is tried.
///
/// One connection's commands are taken in the order of sending, even if they overlap in a pipeline, because a connection sees its
/// own earlier writes. For commands with an unknown outcome, this order prevents most shortcuts. If the search takes too long, it
/// is repeated without that constraint on them.
package struct LinearizabilityChecker {
    package enum Verdict: Equatable, Sendable {
        case linearizable
        /// No order matches. The text describes the conflict.
        case violation(String)
        /// The search took more steps than allowed.
        case undecided(steps: Int)
    }

    /// A command that can come next, and the key's value after it.
    struct Choice {
        var operation: Int
        var next: KeyValue
    }

    /// A step of the search: the command taken, the state needed to undo it, and the remaining alternatives.
    private struct Frame {
        var operation: Int
        var before: KeyValue
        var unknownBefore: Int?
        var rowBefore: Int
        var valueBeforeUnknown: KeyValue
        var choices: [Choice]
        var nextChoice: Int
    }

    /// A state of the search: the set of commands taken, and the key's value.
    private struct Position: Hashable {
        var taken: [UInt64]
        var value: KeyValue
        /// The number of consecutive commands with an unknown outcome that were taken last.
        var row: Int
        var digest: UInt64

        /// Includes the value. Otherwise all orders of the same writes would collide in the hash table.
        func hash(into hasher: inout Hasher) {
            hasher.combine(digest)
            hasher.combine(value)
        }
    }

    let operations: [Operation]
    /// The reply of each operation; nil for an unknown one.
    let replies: [Reply?]
    /// The previous operation on the same connection, which must be taken first.
    private let predecessor: [Int?]
    private let hasSuccessor: [Bool]
    /// Operations of unknown outcome, in the order of invocation.
    let unknowns: [Int]
    private let digests: [UInt64]
    /// Operations with equal commands have equal numbers.
    private let commandNumbers: [Int]
    /// The values that commands must have read.
    let values: ValueTable
    /// For each value, the number of remaining operations that must read it.
    private(set) var demand: [Int]

    /// A doubly linked list of the invocations and replies of the remaining answered commands. Entry `2 i` is operation i's
    /// invocation and `2 i + 1` is its reply. The last entry is the sentinel.
    private(set) var following: [Int]
    private var preceding: [Int]
    let head: Int

    private var taken: [UInt64]
    private var takenDigest: UInt64 = 0
    private(set) var value: KeyValue
    private var frames: [Frame] = []
    /// The command with an unknown outcome that was just taken, if it is useful only when it affects the next command.
    private var lastUnknown: Int?
    private var valueBeforeUnknown = KeyValue.absent
    /// The number of consecutive commands with an unknown outcome that were taken last, and its limit.
    private(set) var row = 0
    let rowMax: Int
    /// Whether that limit ever pruned the search.
    var wasLimited = false
    private var answeredLeft: Int
    private var seen: Set<Position> = []
    var steps = 0

    private var fewestLeft = Int.max
    private var bestValue = KeyValue.absent
    private var bestBlocker = 0
    /// A later command that read the value which the blocker would overwrite.
    private var bestWitness: Int?

    /// Checks the operations on one key.
    ///
    /// - Parameters:
    /// - history: in the order of invocation. None may be pending.
    /// - stepsMax: each search gives up after about this many steps.
    package static func check(_ history: [Operation], initial: KeyValue = .absent, stepsMax: Int = 400_000) -> Verdict {
        let short = min(stepsMax, 40 * history.count + 20_000)
        let searches: [(ordersUnknown: Bool, rowMax: Int, stepsMax: Int)] = [
            (true, 1, short), (true, 2, short), (true, .max, short), (false, 1, short), (false, 2, short),
            (false, .max, stepsMax),
        ]
        var steps = 0
        for search in searches {
            var checker = LinearizabilityChecker(
                history, initial: initial, ordersUnknown: search.ordersUnknown, rowMax: search.rowMax)
            switch checker.search(stepsMax: search.stepsMax) {
            case .linearizable: return .linearizable
            case .violation(let explanation): if !checker.wasLimited { return .violation(explanation) }
            case .undecided: break
            }
            steps += checker.steps
        }
        return .undecided(steps: steps)
    }

    private init(_ history: [Operation], initial: KeyValue, ordersUnknown: Bool, rowMax: Int) {
        self.rowMax = rowMax
        // Refused commands had no effect, and reads without a reply constrain nothing.
        let operations = history.filter { operation in
            Base.check(operation.outcome != .pending, "a history is checked when all its commands have ended")
            return operation.outcome != .refused && !(operation.outcome == .unknown && operation.command.isRead)
        }
        self.operations = operations
        replies = operations.map { operation in
            if case .reply(let reply) = operation.outcome { return reply }
            return nil
        }
        var predecessor = [Int?](repeating: nil, count: operations.count)
        var hasSuccessor = [Bool](repeating: false, count: operations.count)
        var last: [Int: Int] = [:]
        var unknowns: [Int] = []
        var events: [(time: UInt64, entry: Int)] = []
        var mixer = RandomGenerator(seed: 0x9E37_79B9)
        for (index, operation) in operations.enumerated() {
            if let before = last[operation.connection] {
                predecessor[index] = before
                hasSuccessor[before] = true
            }
            if operation.outcome != .unknown || ordersUnknown && !operation.mayBeRefused { last[operation.connection] = index }
            guard let returned = operation.returned else {
                unknowns.append(index)
                continue
            }
            events.append((operation.invoked, 2 * index))
            events.append((returned, 2 * index + 1))
        }
        events.sort { $0.time < $1.time }
        self.predecessor = predecessor
        self.hasSuccessor = hasSuccessor
        self.unknowns = unknowns
        digests = operations.map { _ in mixer.next() }
        var numbers: [KeyCommand: Int] = [:]
        commandNumbers = operations.map { operation in
            let number = numbers[operation.command] ?? numbers.count
            numbers[operation.command] = number
            return number
        }
        values = ValueTable(operations, initial: initial)
        demand = values.demand
        head = 2 * operations.count
        following = [Int](repeating: -1, count: head + 1)
        preceding = following
        answeredLeft = operations.count - unknowns.count
        taken = [UInt64](repeating: 0, count: (operations.count + 63) / 64)
        value = initial
        var before = head
        for event in events {
            following[before] = event.entry
            preceding[event.entry] = before
            before = event.entry
        }
        following[before] = head
        preceding[head] = before
    }

    // MARK: The search

    private mutating func search(stepsMax: Int) -> Verdict {
        var choices = choicesHere()
        var next = 0
        while answeredLeft > 0 {
            if steps > stepsMax { return .undecided(steps: steps) }
            if next < choices.count {
                let choice = choices[next]
                if remember(choice) {
                    take(choice, choices: choices, nextChoice: next + 1)
                    choices = choicesHere()
                    next = 0
                } else {
                    next += 1
                }
            } else if let frame = frames.popLast() {
                noteObstacle()
                takeBack(frame)
                choices = frame.choices
                next = frame.nextChoice
            } else {
                noteObstacle()
                return .violation(explanation)
            }
        }
        return .linearizable
    }

    /// The key's value after `operation`; nil if it cannot come next.
    mutating func attempt(_ operation: Int) -> KeyValue? {
        steps += 1
        if let before = predecessor[operation], !isTaken(before) { return nil }
        let command = operations[operation].command
        let step = value.step(command, reply: replies[operation])
        if !step.isLegal || !findsWhatItNeeds(operation) || (isProtected(operation) && step.next != value) { return nil }
        if lastUnknown != nil {
            let without = valueBeforeUnknown.step(command, reply: replies[operation])
            if without.isLegal && without.next == step.next { return nil }
        }
        return step.next
    }

    /// Whether an answered command could come next and match its reply if the key held `value`.
    mutating func wouldFit(_ operation: Int, _ value: KeyValue) -> Bool {
        steps += 1
        if let before = predecessor[operation], !isTaken(before) { return false }
        return value.step(operations[operation].command, reply: replies[operation]).isLegal
    }

    /// Whether an equivalent command with an unknown outcome comes earlier in the list.
    func hasEqualBefore(_ position: Int) -> Bool {
        let operation = unknowns[position]
        if hasSuccessor[operation] { return false }
        let number = commandNumbers[operation]
        return unknowns[..<position].contains { other in
            commandNumbers[other] == number && !isTaken(other) && !hasSuccessor[other]
                && predecessor[other].map(isTaken) ?? true
        }
    }

    /// Marks the state after a choice as visited. Returns whether it is new.
    private mutating func remember(_ choice: Choice) -> Bool {
        let operation = choice.operation
        var bits = taken
        bits[operation / 64] |= 1 << UInt64(operation % 64)
        let position = Position(
            taken: bits, value: choice.next, row: replies[operation] == nil ? row + 1 : 0,
            digest: takenDigest ^ digests[operation])
        return seen.insert(position).inserted
    }

    private mutating func take(_ choice: Choice, choices: [Choice], nextChoice: Int) {
        let operation = choice.operation
        frames.append(
            Frame(
                operation: operation, before: value, unknownBefore: lastUnknown, rowBefore: row,
                valueBeforeUnknown: valueBeforeUnknown, choices: choices, nextChoice: nextChoice))
        taken[operation / 64] |= 1 << UInt64(operation % 64)
        takenDigest ^= digests[operation]
        lastUnknown = nil
        if values.needed[operation] >= 0 { demand[values.needed[operation]] -= 1 }
        if replies[operation] != nil {
            answeredLeft -= 1
            row = 0
            unlink(2 * operation)
            unlink(2 * operation + 1)
        } else {
            row += 1
            if !hasSuccessor[operation] {
                lastUnknown = operation
                valueBeforeUnknown = value
            }
        }
        value = choice.next
    }

    private mutating func takeBack(_ frame: Frame) {
        let operation = frame.operation
        taken[operation / 64] &= ~(1 << UInt64(operation % 64))
        takenDigest ^= digests[operation]
        if values.needed[operation] >= 0 { demand[values.needed[operation]] += 1 }
        if replies[operation] != nil {
            answeredLeft += 1
            relink(2 * operation + 1)
            relink(2 * operation)
        }
        value = frame.before
        row = frame.rowBefore
        lastUnknown = frame.unknownBefore
        valueBeforeUnknown = frame.valueBeforeUnknown
    }

    func isTaken(_ operation: Int) -> Bool { taken[operation / 64] >> UInt64(operation % 64) & 1 == 1 }

    private mutating func unlink(_ entry: Int) {
        following[preceding[entry]] = following[entry]
        preceding[following[entry]] = preceding[entry]
    }

    /// Undoes `unlink`, in reverse order of the unlinking.
    private mutating func relink(_ entry: Int) {
        following[preceding[entry]] = entry
        preceding[following[entry]] = entry
    }

    // MARK: Explanation

    /// Remembers the state that got furthest and the command that blocked it, for the error message.
    private mutating func noteObstacle() {
        if answeredLeft >= fewestLeft { return }
        var entry = following[head]
        while entry != head, entry & 1 == 0 { entry = following[entry] }
        if entry == head { return }
        fewestLeft = answeredLeft
        bestValue = value
        bestBlocker = entry / 2
        bestWitness = nil
        guard isProtected(bestBlocker), value.step(operations[bestBlocker].command, reply: replies[bestBlocker]).isLegal else {
            return
        }
        bestWitness = operations.indices.last {
            $0 != bestBlocker && !isTaken($0) && values.needed[$0] >= 0 && findsWhatItNeeds($0)
        }
    }

    private var explanation: String {
        if fewestLeft == .max { return "no order of the commands fits their replies" }
        let blocker = operations[bestBlocker]
        let around = operations.enumerated().filter { index, other in
            index != bestBlocker && other.invoked < (blocker.returned ?? .max) && (other.returned ?? .max) > blocker.invoked
        }
        let answered = operations.count - unknowns.count
        var text = "no order of the commands fits their replies. At best \(answered - fewestLeft) of \(answered) commands fit, "
        text += "the key then holds \(bestValue), and this command does not fit: \(blocker)"
        if let bestWitness { text += ". It would overwrite the value that this command read: \(operations[bestWitness])" }
        if !around.isEmpty {
            text += ". Concurrent commands: " + around.prefix(12).map(\.element.description).joined(separator: "; ")
        }
        let before = operations.filter { ($0.returned ?? .max) < blocker.invoked }.suffix(4)
        return text + ". Before: " + before.map(\.description).joined(separator: "; ")
    }
}
