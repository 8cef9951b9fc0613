import Base

/// A script that takes longer than its slice is suspended, and with it the item of the log, or the read, that it belongs to. Until that is over
/// nothing else is carried out, read or recorded (docs/internals/scripting.md).
extension StateMachine {
    /// Whether a command is suspended in the middle of its work.
    @inline(__always)
    package var isSuspended: Bool { execution.isSuspended }

    /// Instructions that scripts may go on for, all together, until this is set again.
    package var scriptSlice: Int {
        get { execution.scriptSlice }
        set { execution.scriptSlice = newValue }
    }

    /// Goes on with the suspended item of the log.
    ///
    /// - Parameters:
    ///   - payload: the entry's, where it was when the entry began.
    ///   - willReply: called before the script replies, if it is over.
    package func goOn(payload: ByteView, willReply: () -> Void = {}) {
        check(open?.reader.view.start == payload.start, "an entry stays where it is until it is applied")
        execution.goOn(willReply)
    }

    /// Goes on with the suspended read.
    package func goOnReading(willReply: () -> Void) {
        check(open == nil && execution.isRead, "a read goes on that has begun")
        execution.goOn(willReply)
    }

    /// Ends the script of the suspended read, which nobody else carries out.
    package func endReading(willReply: () -> Void) {
        check(open == nil && execution.isRead, "a read ends that has begun")
        execution.endSuspended(willReply)
    }

    /// What is suspended: the name of the function, or the hash of the script, and the words of the command in the log that runs it.
    package var scriptAtWork: (name: [UInt8], isFunction: Bool, words: [[UInt8]])? {
        guard isSuspended, let engine = execution.scriptRunner, let name = engine.nameAtWork else { return nil }
        if execution.isRead { return (name, engine.isFunctionAtWork, []) }
        let words = execution.arguments
        return (name, engine.isFunctionAtWork, (0..<words.count).map { words[$0].array })
    }

    /// How many scripts and functions this node has run.
    package var scriptsBegun: UInt64 { execution.scriptRunner?.runCount ?? 0 }

    /// The client of the suspended transaction is gone, and nobody answers for its node any more.
    package func forgetHost() { host = nil }

    /// Gives up what is suspended, and the entry that it belongs to. The state is of no use any more.
    package func dropSuspended() {
        execution.dropSuspended()
        open = nil
    }

    @inline(never)
    func suspendItem() {
        execution.whenOver { [unowned self] in
            host = nil
            if execution.isObserved { execution.settle() }
        }
    }

    @inline(never)
    func suspendCommand() { execution.whenOver { [unowned execution] in execution.endCommand() } }
}
