import Base

/// The machine's state, stored behind a constant pointer like `HeapState`.
struct MachineState {
    let heap: Heap
    /// The registered native functions, by number.
    var natives: UnsafeMutablePointer<Native>
    var nativeCount = 0
    var nativeCapacity: Int
    /// The table of global variables.
    var globals: Table
    /// The metatable of all strings.
    var stringMetatable: Table?
    /// The generator for `math.random`, seeded by the host for each run.
    var random = RandomGenerator(seed: 0)
    /// The running coroutine, and the run's main coroutine.
    var thread: UnsafeMutablePointer<Thread>?
    var main: UnsafeMutablePointer<Thread>?
    /// The number of coroutines waiting for the running one.
    var resumeDepth = 0
    /// What ended or interrupted the run; nil while it is running.
    var outcome: Outcome?
    /// The position of the error that ended the run.
    var failurePosition: Engine.Position?
    /// The host's context object, for its native functions.
    var host: AnyObject?
    /// The functions that `pairs` and `ipairs` return.
    var next = Value.nil
    var nextIndex = Value.nil
    /// A Lua function that does nothing. Slow native functions call it to give the machine a chance to pause.
    var rest = Value.nil
    /// A Lua function that calls the first of its arguments with the others.
    var relay = Value.nil
    /// A Lua function that calls its argument through `pcall` and returns the results.
    var attempt = Value.nil
    /// The names of metamethods, by `Event`.
    var eventNames: UnsafeMutablePointer<ByteString>

    /// Wrapped in a struct, because a bare function stored in a generic container would be called through a thunk.
    struct Native {
        let function: NativeFunction
    }

    enum Outcome {
        /// The budget is used up, or a collection isn't finished.
        case paused
        /// A native function waits for the host.
        case waiting
        /// The run finished. Its results are on the main stack.
        case finished(UnsafeMutablePointer<Value>, Int)
        case failed(Value)
        case exceeded(Failure.Limit)
    }
}

/// The virtual machine. This is a one-word handle: copies refer to the same machine.
struct Machine {
    let state: UnsafeMutablePointer<MachineState>

    @inline(__always)
    var heap: Heap { state.pointee.heap }

    /// The running coroutine. Valid only during a run.
    @inline(__always)
    var thread: UnsafeMutablePointer<Thread> { state.pointee.thread.unsafelyUnwrapped }

    // MARK: budget

    /// Runs between two instructions when the budget is negative: collects garbage, pauses, or ends the run at a limit. Returns
    /// false if the run does not continue now. Collections and limits take effect at the same instruction on every node, whatever
    /// budgets the host grants.
    @inline(never)
    func handleExhaustedBudget() -> Bool {
        var steps = heap.state.pointee.allocator.budget
        if steps < -Allocator.collectionDue / 2 {
            steps += Allocator.collectionDue
            // Charge for the collection, so a run that collects constantly or stays near its memory limit pays for it.
            heap.state.pointee.allocator.budget = steps - heap.used / Machine.bytesPerInstruction
            heap.beginCollection()
            markRoots()
        }
        if heap.state.pointee.collector.phase != .idle {
            guard heap.collect(max(steps, 1 << 14)) != nil else {
                state.pointee.outcome = .paused
                return false
            }
            if heap.used > heap.state.pointee.limits.bytesMax {
                state.pointee.outcome = .exceeded(.memory)
                return false
            }
        }
        if heap.state.pointee.allocator.budget >= 0 { return true }
        state.pointee.outcome = heap.instructionsLeft < 0 ? .exceeded(.instructions) : .paused
        return false
    }

    /// Collecting this many bytes in use is charged as one instruction.
    private static let bytesPerInstruction = 64

    private func markRoots() {
        heap.mark(object: thread)
        if let main = state.pointee.main { heap.mark(object: main) }
        heap.mark(object: state.pointee.globals.object)
    }
}
