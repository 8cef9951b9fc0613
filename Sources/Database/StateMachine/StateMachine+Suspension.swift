import Base

/// A script that uses up its time slice or its instruction quota is suspended, together with its log item or read. Until it
/// finishes, nothing else is executed, read or serialized (docs/internals/scripting.md).
extension StateMachine {
    /// Whether a command is suspended.
    @inlinable @inline(__always)
    package var isSuspended: Bool { execution.isSuspended }

    /// The time slice: the number of instructions that all scripts together may run until it is set again.
    package var scriptSlice: Int {
        get { execution.scripting.slice }
        set { execution.scripting.slice = newValue }
    }

    /// Resumes the suspended log item.
    ///
    /// - Parameters:
    ///   - payload: the entry's payload, at the same address as in `begin`.
    ///   - willReply: called before the script replies, if it finishes.
    package func resumeScript(payload: ByteView, willReply: () -> Void = {}) {
        check(
            open != nil && cursor.reader.payload.start == payload.start,
            "a suspended entry resumes with its payload at the same address")
        execution.resumeScript(willReply)
    }

    /// Resumes the suspended read.
    package func resumeRead(willReply: () -> Void) {
        check(open == nil && execution.isRead, "only a suspended read is resumed")
        execution.resumeScript(willReply)
    }

    /// Aborts the script of the suspended read. This is safe because no other node runs it.
    package func abortSuspendedRead(willReply: () -> Void) {
        check(open == nil && execution.isRead, "only a started read is ended")
        execution.endSuspended(willReply)
    }

    /// The suspended function's name or script's hash, and the arguments of the logged command that runs it.
    package var runningScript: (name: [UInt8], isFunction: Bool, arguments: [[UInt8]])? {
        guard isSuspended, let engine = execution.scripting.runner, let name = engine.runningName else { return nil }
        if execution.isRead { return (name, engine.isFunctionRunning, []) }
        let arguments = execution.arguments
        return (name, engine.isFunctionRunning, (0..<arguments.count).map { arguments[$0].array })
    }

    /// How many scripts and functions this node has run.
    package var scriptsStarted: UInt64 { execution.scripting.runner?.runCount ?? 0 }

    /// Drops the `TransactionHost` of the suspended transaction, after its client has disconnected.
    package func detachHost() { host = nil }

    /// Discards the suspended command and its entry. The state is unusable afterwards.
    package func dropSuspended() {
        execution.dropSuspended()
        open = nil
    }

    @inline(never)
    func suspendItem() {
        execution.afterScriptEnds { [unowned self] in
            host = nil
            if execution.isObserved { execution.settle() }
        }
    }

    @inline(never)
    func suspendCommand() { execution.afterScriptEnds { [unowned execution] in execution.endCommand() } }
}
