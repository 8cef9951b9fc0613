import Base

/// The check for a list on which clients push unique elements and pop them one at a time.
extension ExactlyOnce {
    /// Checks that no element is lost or duplicated. Every acknowledged push was popped, is still in the list, or may have been
    /// taken by a pop with an unknown outcome. Every popped element was pushed, and was popped once.
    ///
    /// - Parameter final: the list's final contents.
    package static func checkQueue(_ history: [Operation], final: [[UInt8]]) throws(Violation) {
        var pushes: [[UInt8]: Operation] = [:]
        var seen: [[UInt8]: Operation?] = [:]
        var blindPops = 0
        for operation in history {
            switch operation.command {
            case .pushLeft(let element), .pushRight(let element):
                if case .reply(let reply) = operation.outcome { try requireCount(reply, operation) }
                pushes[element] = operation
            default: break
            }
        }
        for operation in history where operation.command == .popLeft || operation.command == .popRight {
            switch operation.outcome {
            case .reply(.bulk(let element)):
                if let earlier = seen.updateValue(operation, forKey: element), let earlier {
                    throw Violation(.exactlyOnce, "an element was popped twice: \(earlier); \(operation)")
                }
            case .reply(.null), .refused, .pending: break
            case .reply(let other): throw Violation(.exactlyOnce, "a pop was answered with \(other): \(operation)")
            case .unknown: blindPops += 1
            }
        }
        for element in final {
            guard let earlier = seen.updateValue(nil, forKey: element) else { continue }
            let how = earlier.map { "was popped: \($0)" } ?? "it holds twice"
            throw Violation(.exactlyOnce, "the final queue holds \(abbreviated(element)), which \(how)")
        }
        try requirePushed(seen, pushes)
        let lost = history.filter { operation in
            switch (operation.command, operation.outcome) {
            case (.pushLeft(let element), .reply), (.pushRight(let element), .reply): seen[element] == nil
            default: false
            }
        }
        if lost.count > blindPops {
            throw Violation(
                .exactlyOnce,
                "\(lost.count) acknowledged elements of the queue are gone, and only \(blindPops) pops of unknown outcome can have taken "
                    + "them; the first one is \(lost[0])")
        }
    }

    private static func requireCount(_ reply: Reply, _ operation: Operation) throws(Violation) {
        if case .integer(let count) = reply, count > 0 { return }
        throw Violation(.exactlyOnce, "a push was answered with \(reply): \(operation)")
    }

    /// Checks that every popped or remaining element was pushed and not refused, and was not popped before its push was sent.
    private static func requirePushed(_ seen: [[UInt8]: Operation?], _ pushes: [[UInt8]: Operation]) throws(Violation) {
        for (element, pop) in seen.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            guard let push = pushes[element] else {
                throw Violation(.exactlyOnce, "the queue had \(abbreviated(element)), which was never pushed")
            }
            if push.outcome == .refused { throw Violation(.exactlyOnce, "a refused push is in the queue: \(push)") }
            if let pop, let returned = pop.returned, returned < push.invoked {
                throw Violation(.exactlyOnce, "an element was popped before it was pushed: \(pop); \(push)")
            }
        }
    }
}
