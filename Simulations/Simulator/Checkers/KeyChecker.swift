import Base

/// Checks the whole history of one key, with the checkers that suit its use.
struct KeyChecker {
    let name: [UInt8]
    let use: KeySpace.Use
    /// The key's value before the first command.
    var initial = KeyValue.absent

    /// Throws if the history is invalid. Returns false if the search for a linearization gave up.
    ///
    /// - Parameters:
    /// - operations: in the order of invocation; none may be pending.
    /// - final: the key's value after all of them, if it is known from something other than a final read.
    func verify(_ operations: [Operation], final: KeyValue? = nil) throws(Violation) -> Bool {
        do throws(Violation) {
            if try isCounted(operations, final) { return true }
            var operations = operations
            if let final { operations.append(KeyChecker.observation(final, behind: operations)) }
            switch LinearizabilityChecker.check(operations, initial: initial) {
            case .linearizable: return true
            case .undecided: return false
            case .violation(let explanation): throw Violation(.linearizability, explanation)
            }
        } catch {
            throw Violation(error.kind, "\(String(decoding: name, as: UTF8.self)): \(error.message)")
        }
    }

    private static func observation(_ value: KeyValue, behind operations: [Operation]) -> Operation {
        let last = operations.reduce(0) { max($0, max($1.invoked, $1.returned ?? 0)) }
        var observation = Operation(connection: -1, key: 0, command: .holds(value), invoked: last + 1)
        observation.outcome = .reply(.ok)
        observation.returned = last + 2
        return observation
    }

    /// Runs the `ExactlyOnce` check for the key's use, if it has one. Returns true if no linearizability search is needed after
    /// that.
    private func isCounted(_ operations: [Operation], _ final: KeyValue?) throws(Violation) -> Bool {
        switch use {
        case .counter:
            if let last = lastString(operations, final) {
                let number = Int64(String(decoding: last, as: UTF8.self)) ?? 0
                try ExactlyOnce.checkCounter(inherited + operations, final: number)
            }
            return false
        case .ledger:
            guard var last = lastString(operations, final) else { return false }
            // The final reads are concurrent, and an append of unknown outcome may be applied between them.
            let reads: [Operation] =
                final == nil ? operations.filter { if case .reply = $0.outcome { $0.command == .get } else { false } } : []
            for read in reads where read.returned ?? 0 > reads[reads.count - 1].invoked {
                if case .reply(.bulk(let bytes)) = read.outcome, bytes.count > last.count { last = bytes }
            }
            try ExactlyOnce.checkLedger(inherited + operations, final: last)
            return true
        case .queue:
            guard let last = lastElements(operations, final) else { return false }
            try ExactlyOnce.checkQueue(inherited + operations, final: last)
            return true
        case .register, .list, .hash, .set, .sortedSet: return false
        }
    }

    /// Synthetic operations that would have produced the key's initial value.
    private var inherited: [Operation] {
        func done(_ command: KeyCommand, _ reply: Int) -> Operation {
            var operation = Operation(connection: -1, key: 0, command: command, invoked: 0)
            operation.outcome = .reply(.integer(Int64(reply)))
            operation.returned = 0
            return operation
        }
        switch (use, initial) {
        case (.counter, .string(let bytes)):
            return [done(.increment(Int64(String(decoding: bytes, as: UTF8.self)) ?? 0), 0)]
        case (.ledger, .string(let bytes)):
            var length = 0
            return (ExactlyOnce.tokens(bytes) ?? []).map { token in
                length += token.count
                return done(.append(token), length)
            }
        case (.queue, .list(let elements)):
            return elements.enumerated().map { done(.pushRight($0.element), $0.offset + 1) }
        default: return []
        }
    }

    /// The final value of a string: `final` if given, otherwise the result of the last read.
    private func lastString(_ operations: [Operation], _ final: KeyValue?) -> [UInt8]? {
        switch final {
        case .string(let bytes): return bytes
        case .absent: return []
        case nil: break
        default: return nil
        }
        for operation in operations.reversed() where operation.command == .get {
            if case .reply(.bulk(let bytes)) = operation.outcome { return bytes }
            if case .reply(.null) = operation.outcome { return [] }
        }
        return nil
    }

    /// The final value of a list: `final` if given, otherwise the result of the last read.
    private func lastElements(_ operations: [Operation], _ final: KeyValue?) -> [[UInt8]]? {
        switch final {
        case .list(let elements): return elements
        case .absent: return []
        case nil: break
        default: return nil
        }
        for operation in operations.reversed() where operation.command == .listRange {
            guard case .reply(.array(let elements)) = operation.outcome else { continue }
            return elements.map { element in
                if case .bulk(let bytes) = element { return bytes }
                return []
            }
        }
        return nil
    }
}
