import Base

/// What a script may take. The same on every node: with other limits, another run would end.
package struct ScriptLimits: Equatable {
    /// Parameters of the cluster, with their smallest and largest values.
    static let parameters: [(name: StaticString, path: @Sendable (inout ScriptLimits, Int?) -> Int, range: ClosedRange<Int64>)] =
        [
            ("script-max-instructions", { access(&$0.instructions, $1) }, 10_000...1_000_000_000_000),
            ("script-max-bytes", { access(&$0.bytes, $1) }, 1 << 20...4 << 30),
        ]

    /// What a state has that records nothing else.
    package var instructions = 20_000_000
    package var bytes = 256 << 20

    /// Version 3 begins. Scripts can be killed from now on, and one that is stopped halfway leaves its writes: the limit becomes a last resort.
    mutating func raiseDefault() {
        if instructions >= ScriptLimits().instructions { instructions = max(instructions, 2_000_000_000) }
    }

    private static func access(_ field: inout Int, _ value: Int?) -> Int {
        if let value { field = value }
        return field
    }
}

// Scripts that stand still in the middle of their work (docs/internals/scripting.md). The process's stack is not kept: whoever calls something that
// may run a script looks at `isSuspended` behind it, and leaves what is still to be done as a continuation.
extension Execution {
    /// Has something done when the suspended script is over, behind what was said before.
    package func whenOver(_ rest: @escaping () -> Void) { suspension.append(rest) }

    /// Does the rest of a command now, or in the next slice where compiling has used this one up. It is then suspended with no script at work.
    package func withinSlice(_ rest: @escaping () -> Void) {
        if scriptSlice > 0 { return rest() }
        suspend()
        whenOver(rest)
    }

    /// Takes a step for each element, over as many slices as that needs, and then does the rest.
    package func inSlices<Element>(
        _ elements: ArraySlice<Element>, _ step: @escaping (Element) -> Void, then rest: @escaping () -> Void
    ) {
        var left = elements
        while scriptSlice > 0, let next = left.popFirst() { step(next) }
        withinSlice(left.isEmpty ? rest : { [unowned self, left] in inSlices(left, step, then: rest) })
    }

    /// Goes on with the suspended script, and when it is over with all that follows it, until there is another one that is suspended.
    ///
    /// - Parameter willReply: called before the script replies, if it is over.
    func goOn(_ willReply: () -> Void) {
        guard isSuspended, let scriptRunner else { unreachable("what goes on was suspended") }
        suspension.resume()
        scriptMeter.willWork?()
        if scriptRunner.isAtWork { scriptRunner.goOn(self, willReply) } else { willReply() }
        if !isSuspended { carryOutRest() }
    }

    /// Ends the suspended script with an error, and goes on with all that follows it.
    func endSuspended(_ willReply: () -> Void) {
        guard isSuspended, let scriptRunner else { unreachable("what is ended was suspended") }
        suspension.resume()
        scriptRunner.endForUser(self, willReply)
        carryOutRest()
    }

    private func carryOutRest() {
        let rest: [Suspension.Continuation] = suspension.takeContinuations()
        for (index, next) in rest.enumerated() {
            next()
            if !isSuspended { continue }
            for later in rest[(index + 1)...] { suspension.append(later) }
            return
        }
    }

    /// Drops the suspended script with all that would follow it: nothing may be asked of the state any more.
    func dropSuspended() {
        if !isSuspended { return }
        if let scriptRunner, scriptRunner.isAtWork { scriptRunner.drop() }
        suspension = Suspension()
    }
}
