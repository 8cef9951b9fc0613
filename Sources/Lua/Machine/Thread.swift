import Base

/// A coroutine: a stack of values and a stack of frames. The main program of a run is one, too.
struct Thread {
    enum Status: UInt8 {
        case suspended, running, normal, dead
    }

    var header: ObjectHeader
    var stack: UnsafeMutablePointer<Value>
    /// The end of the stack's capacity.
    var stackLimit: UnsafeMutablePointer<Value>
    /// The end of a variable-length list of values that the previous instruction produced or the next one consumes.
    var top: UnsafeMutablePointer<Value>
    var frames: UnsafeMutablePointer<Frame>
    var frameLimit: UnsafeMutablePointer<Frame>
    /// The newest frame. The first one is a guard that is never run.
    var frame: UnsafeMutablePointer<Frame>
    /// The list of captured variables that are still on the stack, highest address first.
    var captured: UnsafeMutablePointer<CapturedVariable>?
    /// The coroutine that resumed this one.
    var resumer: UnsafeMutablePointer<Thread>?
    var status: Status
    /// Whether `coroutine.wrap` created it. The resumer then gets its results and errors as from an ordinary call.
    var isWrapped = false

    static let firstStack = 64
    static let firstFrames = 8
}

/// A call frame: the state of one unfinished call.
struct Frame {
    /// What the frame runs.
    enum Kind: UInt8 {
        case lua
        /// A native function that is waiting for its callee, and is then called again with the results.
        case native
        /// `protected` is `pcall`. `handled` is `xpcall`, whose handler is its second argument. `handling` is `xpcall` while the
        /// handler runs.
        case protected, handled, handling
        /// `coroutine.resume`, until the coroutine yields or ends.
        case resuming
        /// `coroutine.yield`, until the coroutine is resumed.
        case yielding
        /// A native function that asked for a pause.
        case pausing
    }

    /// Where the results go.
    enum Continuation: UInt8 {
        /// To the function's stack slot and those after it, adjusted to `wanted` values.
        case results
        /// To the interrupted instruction of the frame below, which called a metamethod.
        case instruction
        /// To the native function of the frame below.
        case native
        /// The coroutine ends.
        case end
    }

    /// Register 0, or the first argument of a native function.
    var base: UnsafeMutablePointer<Value>
    /// The function's stack slot, where its results will go.
    var function: UnsafeMutablePointer<Value>
    /// The next instruction.
    var next: UnsafeMutablePointer<Instruction>
    var constants: UnsafeMutablePointer<Value>
    var closure: UnsafeMutableRawPointer
    /// The number of results that the caller expects; -1 for all.
    var wanted: Int32
    var kind: Kind
    var continuation: Continuation
    /// For a metamethod call: how to continue the instruction (the register of a concatenation, or `Machine.isNegated`).
    var detail: UInt8 = 0
    /// The number of tail calls that led to this frame.
    var tailCalls: UInt32 = 0
    /// For a native function: the number of arguments, the number of kept values, and the next step. For a variadic Lua function,
    /// `count` is the number of variable arguments.
    var count: Int32 = 0
    var kept: Int32 = 0
    var step: Int32 = 0
}

extension Heap {
    func makeThread() -> UnsafeMutablePointer<Thread> {
        // Allocating its stacks costs about this many instructions.
        charge(steps: 100)
        let object = makeObject(.thread, bytes: MemoryLayout<Thread>.size)
        let header = Heap.header(object).pointee
        let stack = state.pointee.allocator.allocate(Thread.firstStack * 8).assumingMemoryBound(to: Value.self)
        stack.initialize(repeating: .nil, count: Thread.firstStack)
        let frames = state.pointee.allocator.allocate(Thread.firstFrames * MemoryLayout<Frame>.stride)
            .assumingMemoryBound(to: Frame.self)
        let thread = object.assumingMemoryBound(to: Thread.self)
        thread.initialize(
            to: Thread(
                header: header, stack: stack, stackLimit: stack + Thread.firstStack, top: stack, frames: frames,
                frameLimit: frames + Thread.firstFrames, frame: frames, status: .suspended))
        frames.initialize(
            to: Frame(
                base: stack, function: stack, next: Heap.noCode, constants: stack, closure: object, wanted: 0, kind: .native,
                continuation: .end))
        return thread
    }

    /// A placeholder code address for native frames; never read.
    static var noCode: UnsafeMutablePointer<Instruction> { UnsafeMutablePointer(bitPattern: 16).unsafelyUnwrapped }

    func dropParts(of thread: UnsafeMutablePointer<Thread>) {
        state.pointee.allocator.deallocate(thread.pointee.stack, (thread.pointee.stackLimit - thread.pointee.stack) * 8)
        state.pointee.allocator.deallocate(
            thread.pointee.frames, (thread.pointee.frameLimit - thread.pointee.frames) * MemoryLayout<Frame>.stride)
    }

    /// Marks a coroutine's references. Slots above the top are cleared, because they may refer to freed objects.
    func trace(thread: UnsafeMutablePointer<Thread>) -> Int {
        let frame = thread.pointee.frame
        var end = max(thread.pointee.top, frame.pointee.base)
        if frame.pointee.kind == .lua {
            end = max(end, frame.pointee.base + Int(Closure(frame.pointee.closure).prototype.fields.pointee.stackSize))
        }
        check(end <= thread.pointee.stackLimit, "a frame lies in its stack")
        for position in 0..<(end - thread.pointee.stack) { mark(thread.pointee.stack[position]) }
        end.update(repeating: .nil, count: thread.pointee.stackLimit - end)
        var captured = thread.pointee.captured
        while let variable = captured {
            mark(object: variable)
            captured = variable.pointee.next
        }
        if let resumer = thread.pointee.resumer { mark(object: resumer) }
        return 1 + (end - thread.pointee.stack) / 8
    }
}

extension UnsafeMutablePointer<Thread> {
    /// Closes upvalues: moves the captured variables at `level` and above from the stack into their own objects.
    func close(from level: UnsafeMutablePointer<Value>) {
        while let variable = pointee.captured, variable.pointee.place >= level {
            pointee.captured = variable.pointee.next
            variable.pointee.value = variable.pointee.place.pointee
            variable.pointee.thread = nil
            variable.pointee.place = UnsafeMutableRawPointer(variable).advanced(by: CapturedVariable.valueOffset)
                .assumingMemoryBound(to: Value.self)
        }
    }

    /// Finds or creates the captured variable for a stack slot.
    func capture(_ position: UnsafeMutablePointer<Value>, _ heap: Heap) -> UnsafeMutablePointer<CapturedVariable> {
        var previous: UnsafeMutablePointer<CapturedVariable>?
        var current = pointee.captured
        while let variable = current, variable.pointee.place >= position {
            if variable.pointee.place == position { return variable }
            previous = variable
            current = variable.pointee.next
        }
        let variable = heap.makeCapturedVariable(position, self)
        variable.pointee.next = current
        if let previous { previous.pointee.next = variable } else { pointee.captured = variable }
        return variable
    }

    /// Ensures capacity for `count` values starting at `position`. The stack may move, so it returns the new address of
    /// `position`.
    func makeRoom(_ position: UnsafeMutablePointer<Value>, _ count: Int, _ heap: Heap) -> UnsafeMutablePointer<Value> {
        if pointee.stackLimit - position >= count { return position }
        let old = pointee.stack
        let oldCapacity = pointee.stackLimit - old
        let capacity = Swift.max(oldCapacity * 2, (position - old) + count + 32)
        let fresh = heap.state.pointee.allocator.allocate(capacity * 8).assumingMemoryBound(to: Value.self)
        fresh.initialize(from: old, count: oldCapacity)
        (fresh + oldCapacity).initialize(repeating: .nil, count: capacity - oldCapacity)
        pointee.stack = fresh
        pointee.stackLimit = fresh + capacity
        pointee.top = fresh + (pointee.top - old)
        var frame = pointee.frames
        while frame <= pointee.frame {
            frame.pointee.base = fresh + (frame.pointee.base - old)
            frame.pointee.function = fresh + (frame.pointee.function - old)
            frame += 1
        }
        var captured = pointee.captured
        while let variable = captured {
            variable.pointee.place = fresh + (variable.pointee.place - old)
            captured = variable.pointee.next
        }
        heap.state.pointee.allocator.deallocate(old, oldCapacity * 8)
        return fresh + (position - old)
    }

    /// Pushes a frame. Returns false if the call depth limit is reached.
    @inline(__always)
    func push(_ frame: Frame, _ heap: Heap) -> Bool {
        if pointee.frame + 1 == pointee.frameLimit && !growFrames(heap) { return false }
        pointee.frame += 1
        pointee.frame.initialize(to: frame)
        return true
    }

    @inline(never)
    private func growFrames(_ heap: Heap) -> Bool {
        let old = pointee.frames
        let oldCapacity = pointee.frameLimit - old
        if oldCapacity >= heap.state.pointee.limits.callDepthMax { return false }
        let capacity = Swift.min(oldCapacity * 2, heap.state.pointee.limits.callDepthMax)
        let fresh = heap.state.pointee.allocator.allocate(capacity * MemoryLayout<Frame>.stride)
            .assumingMemoryBound(to: Frame.self)
        fresh.initialize(from: old, count: oldCapacity)
        pointee.frame = fresh + (pointee.frame - old)
        pointee.frames = fresh
        pointee.frameLimit = fresh + capacity
        heap.state.pointee.allocator.deallocate(old, oldCapacity * MemoryLayout<Frame>.stride)
        return true
    }
}

extension CapturedVariable {
    static let valueOffset = 32
}
