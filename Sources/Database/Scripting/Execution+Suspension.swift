import Base

/// Resource limits for scripts. They are replicated, because with different limits a script could fail on only some nodes.
package struct ScriptLimits: Equatable {
    /// The defaults for a state that stores no other values.
    package var instructions = 20_000_000
    package var bytes = 256 << 20
}

// Suspended scripts (docs/internals/scripting.md). The native stack is not saved. After any call that may run a script, the
// caller must check `isSuspended` and register its remaining work with `afterScriptEnds`.
extension Execution {
    /// Registers a continuation that runs when the suspended script finishes, after those registered earlier.
    package func afterScriptEnds(_ rest: @escaping () -> Void) { scripting.suspension.append(rest) }

    /// Runs the rest of a command now or, if compiling used up the time slice, in the next slice. In that case the command is
    /// suspended with no script running.
    package func withinSlice(_ rest: @escaping () -> Void) {
        // All that is left of a poll is an error reply.
        if scripting.slice > 0 || local.polls.isScriptRunning { return rest() }
        suspend()
        afterScriptEnds(rest)
    }

    /// Runs commands that would otherwise continue in a later time slice, for a caller that can't be resumed. Not for scripts.
    package func inOneSlice<Result>(_ body: () -> Result) -> Result {
        let slice: Int = exchange(&scripting.slice, with: .max)
        defer { scripting.slice = slice - (.max - scripting.slice) }
        return body()
    }

    /// Calls `step` for each element, across as many time slices as needed, and then calls `rest`.
    package func inSlices<Element>(
        _ elements: ArraySlice<Element>, _ step: @escaping (Element) -> Void, then rest: @escaping () -> Void
    ) {
        var left = elements
        while scripting.slice > 0, let next = left.popFirst() { step(next) }
        withinSlice(left.isEmpty ? rest : { [unowned self, left] in inSlices(left, step, then: rest) })
    }

    /// Resumes the suspended script. If it finishes, runs the continuations until one suspends again.
    ///
    /// - Parameter willReply: called before the script replies, if it finishes.
    func resumeScript(_ willReply: () -> Void) {
        guard isSuspended, let runner = scripting.runner else { unreachable("only a suspended script is resumed") }
        scripting.suspension.resume()
        scripting.meter.willWork?()
        if runner.isRunning { runner.resumeScript(self, willReply) } else { willReply() }
        if !isSuspended { runContinuations() }
    }

    /// Aborts the suspended script with an error and runs the continuations.
    func endSuspended(_ willReply: () -> Void) {
        guard isSuspended, let runner = scripting.runner else { unreachable("only a suspended script is aborted") }
        scripting.suspension.resume()
        runner.killByUser(self, willReply)
        runContinuations()
    }

    private func runContinuations() {
        let rest: [Suspension.Continuation] = scripting.suspension.takeContinuations()
        for (index, next) in rest.enumerated() {
            next()
            if !isSuspended { continue }
            for later in rest[(index + 1)...] { scripting.suspension.append(later) }
            return
        }
    }

    /// Discards the suspended script and its continuations. The state is unusable afterwards.
    func dropSuspended() {
        if !isSuspended { return }
        scripting.undo = nil
        savepoint.discard()
        if let runner = scripting.runner, runner.isRunning { runner.drop() }
        scripting.suspension = Suspension()
        local.timer.isRunning = false
    }
}
