import Base

/// The search heuristic: which commands can come next, most promising first. The order affects only the search time, not the
/// verdict.
extension LinearizabilityChecker {
    /// The commands that can be next, in the order in which they are to be tried.
    mutating func choicesHere() -> [Choice] {
        var telling: [Choice] = []
        var blind: [Choice] = []
        var waiting: [Int] = []
        var entry = following[head]
        // All commands invoked before the first remaining reply are concurrent.
        while entry != head, entry & 1 == 0 {
            let operation = entry / 2
            entry = following[entry]
            guard let next = attempt(operation) else {
                waiting.append(operation)
                continue
            }
            let choice = Choice(operation: operation, next: next)
            // A matching read changes nothing, so there is no reason to delay it. Take it now and try nothing else.
            if operations[operation].command.isRead { return [choice] }
            if isBlind(operation) { blind.append(choice) } else { telling.append(choice) }
        }
        let bound = entry == head ? .max : operations[entry / 2].returned ?? .max
        return telling + order(blind, waiting: waiting + telling.map(\.operation)) + unknownChoices(before: bound, waiting)
    }

    /// Whether the command is a blind write, whose reply does not depend on the key's value.
    private func isBlind(_ operation: Int) -> Bool {
        if case .set = operations[operation].command { return true }
        return false
    }

    /// Orders blind writes: first those whose value a waiting command needs now, then those whose value was never read, then
    /// those whose value is needed later.
    private mutating func order(_ blind: [Choice], waiting: [Int]) -> [Choice] {
        if blind.count < 2 { return blind }
        var wanted: [Choice] = []
        var unseen: [Choice] = []
        var later: [Choice] = []
        for choice in blind {
            let value = values.written[choice.operation]
            if value < 0 || demand[value] == 0 {
                unseen.append(choice)
            } else if waiting.contains(where: { values.needed[$0] == value && isNext($0) }) {
                wanted.append(choice)
            } else {
                later.append(choice)
            }
        }
        return wanted + unseen + later
    }

    /// Whether only the key's current value prevents an answered command from coming next.
    private mutating func isNext(_ operation: Int) -> Bool {
        values.needed[operation] >= 0 && wouldFit(operation, .string(valueText(operation)))
    }

    /// The value that a command must have read to give its reply.
    private func valueText(_ operation: Int) -> [UInt8] {
        if case .bulk(let bytes)? = replies[operation] { return bytes }
        return []
    }

    /// The commands with an unknown outcome that were sent before `bound`. Those that enable a waiting answered command come
    /// first.
    private mutating func unknownChoices(before bound: UInt64, _ waiting: [Int]) -> [Choice] {
        var helpful: [Choice] = []
        var others: [Choice] = []
        for (position, operation) in unknowns.enumerated() where operations[operation].invoked < bound {
            if isTaken(operation) || hasEqualBefore(position) { continue }
            if row >= rowMax {
                wasLimited = true
                break
            }
            guard let next = attempt(operation) else { continue }
            let choice = Choice(operation: operation, next: next)
            if waiting.contains(where: { wouldFit($0, next) }) {
                helpful.append(choice)
            } else {
                others.append(choice)
            }
        }
        return helpful + others
    }

    /// Whether the key has the value that the command must have read, if that value is known.
    func findsWhatItNeeds(_ operation: Int) -> Bool {
        let number = values.needed[operation]
        guard number >= 0 else { return true }
        if case .string(let bytes) = value { return values.numbers[bytes] == number }
        return false
    }

    /// Whether the current value must not be overwritten yet, because other commands still have to read it and no command can
    /// recreate it.
    func isProtected(_ operation: Int) -> Bool {
        guard case .string(let bytes) = value, let number = values.numbers[bytes], values.isUnique[number] else { return false }
        return demand[number] > (values.needed[operation] == number ? 1 : 0)
    }
}
