import Base

extension Library {
    /// The `coroutine` library.
    static let coroutine = Library(
        "coroutine",
        [
            ("create", { call throws(Failure) in call.push(try CoroutineLibrary.make(call, isWrapped: false)) }),
            ("resume", CoroutineLibrary.resume),
            (
                "running",
                { call throws(Failure) in
                    let isMain = call.machine.thread == call.machine.state.pointee.main
                    call.push(isMain ? .nil : Value(call.machine.thread, tag: Value.Tag.thread))
                }
            ),
            ("status", { call throws(Failure) in call.push(text: "\(try CoroutineLibrary.thread(call).pointee.status)") }),
            ("wrap", CoroutineLibrary.wrap),
            (
                "yield",
                { call throws(Failure) in
                    for index in 0..<call.count { call.push(call[index]) }
                    call.request(.yielding)
                }
            ),
        ])
}

enum CoroutineLibrary {
    fileprivate static func make(_ call: Call, isWrapped: Bool) throws(Failure) -> Value {
        let function = call[0]
        if !function.isClosure { throw .argument(0, "Lua function expected") }
        let thread = call.heap.makeThread()
        thread.pointee.stack.pointee = function
        thread.pointee.top = thread.pointee.stack + 1
        thread.pointee.isWrapped = isWrapped
        return Value(thread, tag: Value.Tag.thread)
    }

    fileprivate static func thread(_ call: Call) throws(Failure) -> UnsafeMutablePointer<Thread> {
        if call[0].kind != .thread { throw .argument(0, "coroutine expected") }
        return call[0].address.assumingMemoryBound(to: Thread.self)
    }

    fileprivate static func resume(_ call: inout Call) throws(Failure) {
        _ = try thread(call)
        call.request(.resuming)
        // The coroutine and its arguments are already on the stack.
        call.calleeOffset = 0
    }

    /// `coroutine.wrap`. It returns a closure of this same function that captures the coroutine. Calling that closure resumes it.
    fileprivate static func wrap(_ call: inout Call) throws(Failure) {
        if call.capturedCount == 0 {
            let thread = try make(call, isWrapped: true)
            return call.push(call.closure(capturing: [thread]))
        }
        call.request(.resuming)
        call.push(call[captured: 0])
        for index in 0..<call.count { call.push(call[index]) }
    }
}
