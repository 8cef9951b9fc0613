import Base

/// The next action before the interpreter continues (a trampoline). Every step returns the next one instead of calling it, so
/// that native functions, handlers and coroutines that call one another use no native stack.
enum Next {
    /// Continue interpreting the newest frame, or stop if there is an outcome.
    case go
    /// Call the value at this address with this many arguments, which follow it.
    case call(UnsafeMutablePointer<Value>, Int, Frame.Destination)
    /// Resume a native function.
    case step(Frame, calleeResults: Int)
    case fail(Failure)
    case raise(Value)
}

extension Frame {
    /// Where a call's results go.
    struct Destination {
        var wanted: Int32
        var continuation: Continuation
        var detail: UInt8

        init(wanted: Int32, _ continuation: Continuation, detail: UInt8 = 0) {
            self.wanted = wanted
            self.continuation = continuation
            self.detail = detail
        }
    }

    /// A copy of the frame, adjusted for a stack that moved by `distance` slots.
    func moved(by distance: Int) -> Frame {
        var frame = self
        frame.base += distance
        frame.function += distance
        return frame
    }
}

extension Machine {
    /// Performs actions until the interpreter can continue.
    func perform(_ first: Next) {
        var next = first
        while true {
            switch next {
            case .go: return
            case .call(let position, let count, let destination): next = call(position, count, destination)
            case .step(let frame, let calleeResults): next = run(native: frame, calleeResults: calleeResults)
            case .raise(let value): next = raise(value)
            case .fail(let failure):
                if case .limit(let limit) = failure {
                    state.pointee.outcome = .exceeded(limit)
                    return
                }
                next = raise(value(of: failure))
            }
        }
    }

    private func call(_ position: UnsafeMutablePointer<Value>, _ count: Int, _ destination: Frame.Destination) -> Next {
        let value = position.pointee
        if value.isClosure { return enter(Closure(value.address), position, count, destination, tailCalls: 0) }
        if value.isNative {
            return run(
                native: Frame(
                    base: position + 1, function: position, next: Heap.noCode, constants: position, closure: value.address,
                    wanted: destination.wanted, kind: .native, continuation: destination.continuation, detail: destination.detail,
                    count: Int32(count)), calleeResults: 0)
        }
        let handler = metamethod(value, .call)
        if handler.kind != .function {
            let frame = thread.pointee.frame
            let isRegister = destination.continuation == .results && frame.pointee.kind == .lua
            return typeFailure("call", value, register: isRegister ? position - frame.pointee.base : nil)
        }
        // The called value becomes the first argument of its `__call` metamethod.
        let position = thread.makeRoom(position, count + 2, heap)
        for index in stride(from: count, through: 0, by: -1) { position[index + 1] = position[index] }
        position[0] = handler
        thread.pointee.top = max(thread.pointee.top, position + count + 2)
        return .call(position, count + 1, destination)
    }

    /// Pushes the frame for a call of a Lua function.
    func enter(
        _ closure: Closure, _ position: UnsafeMutablePointer<Value>, _ count: Int, _ destination: Frame.Destination,
        tailCalls: UInt32
    ) -> Next {
        let prototype = closure.prototype.fields
        let parameters = Int(prototype.pointee.parameterCount)
        let size = Int(prototype.pointee.stackSize) + Machine.slack
        var function = thread.makeRoom(position, 1 + count + 1 + size, heap)
        var base = function + 1
        if prototype.pointee.isVariadic {
            // Move the fixed parameters above the variable arguments, which stay in place.
            for index in count..<max(count, parameters) { base[index] = .nil }
            let start = base + max(count, parameters)
            function = thread.makeRoom(function, start - function + size, heap)
            base = function + 1 + max(count, parameters)
            for index in 0..<parameters {
                base[index] = function[1 + index]
                function[1 + index] = .nil
            }
            // The variable "arg" exists even if its table is not needed.
            base[parameters] =
                prototype.pointee.needsArgumentTable
                ? argumentTable(function + 1 + parameters, max(count - parameters, 0)) : .nil
        } else {
            for index in count..<max(count, parameters) { base[index] = .nil }
        }
        let frame = Frame(
            base: base, function: function, next: prototype.pointee.code, constants: prototype.pointee.constants,
            closure: closure.object, wanted: destination.wanted, kind: .lua, continuation: destination.continuation,
            detail: destination.detail, tailCalls: tailCalls, count: Int32(max(count - parameters, 0)))
        if !thread.push(frame, heap) { return failure("stack overflow") }
        if heap.state.pointee.allocator.budget < 0 { _ = handleExhaustedBudget() }
        return .go
    }

    /// Spare stack slots above a frame's registers, used for calling metamethods.
    static let slack = 8

    /// Builds the Lua 5.0 table `arg`, for a variadic function whose body doesn't use "...".
    private func argumentTable(_ first: UnsafeMutablePointer<Value>, _ count: Int) -> Value {
        let table = heap.makeTable(arrayCapacity: count, entries: 1)
        for index in 0..<count { table.fields.pointee.array[index] = first[index] }
        heap.charge(values: count)
        table.put(Value(heap.makeString("n")), Value(count), heap)
        return Value(table)
    }

    // MARK: native functions

    /// Calls a native function, or resumes one after a call that it requested.
    private func run(native frame: Frame, calleeResults: Int) -> Next {
        var call = Call(machine: self, frame: frame, calleeResults: calleeResults)
        do throws(Failure) {
            try state.pointee.natives[Int(NativeClosure(frame.closure).number)].function(&call)
        } catch {
            return failure(of: call, error)
        }
        return answer(of: call, frame)
    }

    func failure(of call: Call, _ error: Failure) -> Next {
        if case .limit = error { return .fail(error) }
        return .raise(value(of: error, call.base, call.count))
    }

    /// Handles a native function's return: delivers its results, or performs its request.
    func answer(of call: Call, _ frame: Frame) -> Next {
        var frame = frame.moved(by: call.base - frame.base)
        let first = call.base + call.firstResult
        thread.pointee.top = call.top
        guard let request = call.request else { return deliver(first, call.top - first, frame) }
        let position = call.base + call.calleeOffset
        frame.kept = Int32(call.calleeOffset - call.count)
        frame.step = Int32(call.nextStep)
        frame.kind = request
        switch request {
        case .native:
            if call.nextStep < 0 {
                // A tail call: the callee's results become the native function's results.
                let count = call.top - position - 1
                for index in 0...count { frame.function[index] = position[index] }
                return .call(
                    frame.function, count, .init(wanted: frame.wanted, frame.continuation, detail: frame.detail))
            }
            fallthrough
        case .protected, .handled:
            if !thread.push(frame, heap) { return failure("stack overflow") }
            let count = call.top - position - 1
            if request == .native && position.pointee.isNative { return relay(position, count) }
            return .call(position, count, .init(wanted: -1, .native))
        case .pausing:
            if !thread.push(frame, heap) { return failure("stack overflow") }
            state.pointee.outcome = .waiting
            return .go
        case .yielding: return yield(frame, first, call.top - first)
        case .resuming: return resume(frame, position, call.top - position)
        case .lua, .handling:
            unreachable("a native function never requests this kind of frame")
        }
    }

    /// Routes a call from one native function to another through a Lua function. The run can pause or end only in Lua code, so a
    /// native function that kept requesting calls would otherwise block the host.
    private func relay(_ position: UnsafeMutablePointer<Value>, _ count: Int) -> Next {
        let position = thread.makeRoom(position, count + 2, heap)
        for index in stride(from: count, through: 0, by: -1) { position[index + 1] = position[index] }
        position[0] = state.pointee.relay
        thread.pointee.top = position + count + 2
        return .call(position, count + 1, .init(wanted: -1, .native))
    }

    /// Delivers results to the caller. `frame` has already been popped.
    func deliver(_ first: UnsafeMutablePointer<Value>, _ count: Int, _ frame: Frame) -> Next {
        heap.charge(values: count)
        let position = frame.function
        switch frame.continuation {
        case .results:
            position.update(from: first, count: frame.wanted < 0 ? count : min(count, Int(frame.wanted)))
            for index in min(count, max(Int(frame.wanted), 0))..<max(Int(frame.wanted), 0) { position[index] = .nil }
            if frame.wanted < 0 { thread.pointee.top = position + count }
            return .go
        case .instruction: return finishInstruction(first, count, frame.detail)
        case .native:
            position.update(from: first, count: count)
            thread.pointee.top = position + count
            return answer(position, count)
        case .end: return end(first, count)
        }
    }

    /// Passes a callee's results to the native function in the newest frame.
    private func answer(_ position: UnsafeMutablePointer<Value>, _ count: Int) -> Next {
        let frame = thread.pointee.frame.pointee
        thread.pointee.frame -= 1
        switch frame.kind {
        case .native: return .step(frame, calleeResults: count)
        case .protected, .handled:
            position[-1] = .true
            return deliver(position - 1, count + 1, frame)
        case .handling:
            position[-1] = .false
            if count == 0 { position[0] = .nil }
            return deliver(position - 1, 2, frame)
        case .lua, .resuming, .yielding, .pausing:
            unreachable("results are returned only to a frame that awaits them")
        }
    }

    /// Resumes the native function that requested a pause.
    func endPause() {
        let frame = thread.pointee.frame.pointee
        check(frame.kind == .pausing, "the frame to resume is a paused native function")
        thread.pointee.frame -= 1
        perform(.step(frame, calleeResults: 0))
    }
}
