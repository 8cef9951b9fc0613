import Base

extension Machine {
    /// Resumes the coroutine at `position` with the values after it. `frame` is the requesting function's frame.
    func resume(_ frame: Frame, _ position: UnsafeMutablePointer<Value>, _ count: Int) -> Next {
        let target = position.pointee.address.assumingMemoryBound(to: Thread.self)
        let current = thread
        let arguments = count - 1
        heap.charge(values: arguments)
        if state.pointee.resumeDepth >= heap.state.pointee.limits.coroutineDepthMax {
            return refuse("C stack overflow", frame, target)
        }
        if target.pointee.status != .suspended {
            return refuse("cannot resume \(target.pointee.status) coroutine", frame, target)
        }
        if !current.push(frame, heap) { return failure("stack overflow") }
        current.pointee.status = .normal
        target.pointee.status = .running
        target.pointee.resumer = current
        state.pointee.thread = target
        state.pointee.resumeDepth += 1
        if target.pointee.frame == target.pointee.frames {
            // First resume: the coroutine's function is at the bottom of its stack.
            let function = target.makeRoom(target.pointee.stack, arguments + 2, heap)
            (function + 1).update(from: position + 1, count: arguments)
            return .call(function, arguments, .init(wanted: -1, .end))
        }
        let waiting = target.pointee.frame.pointee
        check(waiting.kind == .yielding, "a suspended coroutine has yielded")
        target.pointee.frame -= 1
        let values = target.makeRoom(waiting.base, arguments + 1, heap)
        values.update(from: position + 1, count: arguments)
        target.pointee.top = values + arguments
        return deliver(values, arguments, waiting.moved(by: values - waiting.base))
    }

    private func refuse(_ text: String, _ frame: Frame, _ target: UnsafeMutablePointer<Thread>) -> Next {
        if target.pointee.isWrapped { return failure(text) }
        let position = thread.makeRoom(frame.base, 2, heap)
        position[0] = .false
        position[1] = Value(heap.makeString(text))
        return deliver(position, 2, frame.moved(by: position - frame.base))
    }

    /// Suspends the running coroutine. `frame` is the requesting function's frame.
    func yield(_ frame: Frame, _ first: UnsafeMutablePointer<Value>, _ count: Int) -> Next {
        let current = thread
        guard let resumer = current.pointee.resumer else {
            return .raise(Value(heap.makeString("attempt to yield across metamethod/C-call boundary")))
        }
        if !current.push(frame, heap) { return failure("stack overflow") }
        leave(current, for: resumer, as: .suspended)
        return handOver(first, count, from: current)
    }

    /// Handles the return of the outermost function of a coroutine or of the run.
    func end(_ first: UnsafeMutablePointer<Value>, _ count: Int) -> Next {
        let current = thread
        guard let resumer = current.pointee.resumer else {
            state.pointee.outcome = .finished(first, count)
            return .go
        }
        leave(current, for: resumer, as: .dead)
        return handOver(first, count, from: current)
    }

    func leave(_ thread: UnsafeMutablePointer<Thread>, for resumer: UnsafeMutablePointer<Thread>, as status: Thread.Status) {
        thread.pointee.status = status
        thread.pointee.resumer = nil
        resumer.pointee.status = .running
        state.pointee.thread = resumer
        state.pointee.resumeDepth -= 1
    }

    /// Passes the values that a coroutine yielded or returned to the function that resumed it.
    private func handOver(_ first: UnsafeMutablePointer<Value>, _ count: Int, from other: UnsafeMutablePointer<Thread>) -> Next {
        let frame = thread.pointee.frame.pointee
        check(frame.kind == .resuming, "a coroutine's resumer is waiting for it")
        thread.pointee.frame -= 1
        let position = thread.makeRoom(frame.base, count + 2, heap)
        position[0] = .true
        (position + 1).update(from: first, count: count)
        thread.pointee.top = position + count + 1
        let isWrapped = other.pointee.isWrapped
        return deliver(isWrapped ? position + 1 : position, isWrapped ? count : count + 1, frame.moved(by: position - frame.base))
    }
}
