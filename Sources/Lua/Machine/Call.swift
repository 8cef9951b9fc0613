import Base

/// A native function: reads its arguments from the call, pushes its results, or throws.
package typealias NativeFunction = @Sendable (inout Call) throws(Failure) -> Void

/// One call of a native function.
///
/// A native function never runs Lua code itself: a run must be able to pause between any two instructions. Instead it requests
/// the call with `run` or `finish`, and returns; see `run(_:_:step:)`. Values stay valid during the call.
package struct Call {
    let machine: Machine
    /// The native function itself.
    let function: Value
    /// First argument. Moves when the stack grows.
    var base: UnsafeMutablePointer<Value>
    /// Where the next value is pushed.
    var top: UnsafeMutablePointer<Value>
    /// The end of the stack's capacity.
    var limit: UnsafeMutablePointer<Value>
    /// Number of arguments.
    package let count: Int
    /// 0 on the first call. On re-entry after `run`, the step that was passed to `run`.
    package let step: Int
    /// Number of values pushed before the last `run`.
    package let keptCount: Int
    /// Number of results of the function that `run` called.
    package let calleeResultCount: Int
    /// The offset from `base` of the native function's first result.
    var firstResult: Int
    /// The action that the native function requests from the machine, if it does not simply return.
    var request: Frame.Kind?
    /// The offset from `base` of the value to call. Its arguments follow it.
    var calleeOffset = 0
    /// The step for re-entry, or -1 if the callee's results become the native function's results.
    var nextStep = 0

    @inline(__always)
    init(machine: Machine, frame: Frame, calleeResults: Int) {
        self.machine = machine
        function = Value(frame.closure, tag: Value.Tag.native)
        base = frame.base
        count = Int(frame.count)
        step = Int(frame.step)
        keptCount = Int(frame.kept)
        calleeResultCount = calleeResults
        firstResult = count + keptCount + calleeResults
        top = base + firstResult
        limit = machine.thread.pointee.stackLimit
    }

    /// The heap, for creating strings and tables.
    package var heap: Heap { machine.heap }

    /// The argument at `index`, from 0; nil if there are fewer.
    @inline(__always)
    package subscript(index: Int) -> Value { UInt(bitPattern: index) < UInt(bitPattern: count) ? base[index] : .nil }

    /// The run's random generator, which gives the same numbers on every node.
    package var random: RandomGenerator {
        get { machine.state.pointee.random }
        nonmutating set { machine.state.pointee.random = newValue }
    }

    /// The object that the host set as `Engine.host`.
    package var host: AnyObject? { machine.state.pointee.host }

    /// Charges this many instructions. Throws if the run has too few left.
    package func charge(_ steps: Int) throws(Failure) {
        check(steps >= 0, "an instruction charge is not negative")
        if steps > heap.state.pointee.allocator.budget { try heap.requireInstructions(steps) }
        heap.charge(steps: steps)
    }

    /// Makes the run pause at its next budget check, without charging any instructions.
    package func requestPause() {
        let budget = heap.instructionsLeft - heap.state.pointee.instructionsLeft
        if budget < 0 { return }
        heap.state.pointee.instructionsLeft += budget + 1
        heap.charge(steps: budget + 1)
    }

    // MARK: results

    /// Pushes a result.
    @inline(__always)
    package mutating func push(_ value: Value) {
        if top == limit { growStack(1) }
        top.initialize(to: value)
        top += 1
    }

    /// Pushes a number as a result.
    @inline(__always)
    package mutating func push(_ number: Double) { push(Value(number)) }

    /// Pushes an integer as a result.
    @inline(__always)
    package mutating func push(_ number: Int) { push(Value(number)) }

    /// Pushes a boolean as a result.
    @inline(__always)
    package mutating func push(_ boolean: Bool) { push(Value(boolean)) }

    /// Pushes a string as a result.
    package mutating func push(_ bytes: ByteView) { push(Value(heap.makeString(bytes))) }

    /// Pushes a string as a result. Not for hot paths.
    package mutating func push(text: String) { push(Value(heap.makeString(text))) }

    // MARK: calling Lua

    /// Calls a Lua value after this native function returns, and then the native function again.
    ///
    /// On re-entry, `step` has the value given here and the arguments are unchanged. Values pushed earlier are available as
    /// `kept(0)`, `kept(1)`…, and the results of the function as `answer(0)`, `answer(1)`…. The list of pushed values is then
    /// empty. Nothing may be pushed after this call.
    package mutating func run(_ function: Value, _ arguments: [Value], step: Int) {
        check(step > 0, "step 0 is reserved for the native function's first call")
        request(.native, step)
        push(function)
        for argument in arguments { push(argument) }
    }

    /// Like `run(_:_:step:)` above, with a single argument.
    package mutating func run(_ function: Value, _ argument: Value, step: Int) {
        request(.native, step)
        push(function)
        push(argument)
    }

    /// Calls a Lua value after this native function returns; its results become those of the native function.
    package mutating func finish(_ function: Value, _ arguments: [Value]) {
        request(.native, -1)
        push(function)
        for argument in arguments { push(argument) }
    }

    /// Suspends the run until the host resumes it, then calls the native function again with `step`, which must be above 0.
    /// Pushed values are kept.
    package mutating func wait(step: Int) {
        check(step > 0, "step 0 is reserved for the native function's first call")
        request(.pausing, step)
    }

    /// Makes a request to the machine. Push its operands afterwards.
    mutating func request(_ kind: Frame.Kind, _ step: Int = 0) {
        check(request == nil, "a native function asks for one call at a time")
        // The values kept and the results from the previous step are no longer needed.
        let pushed = top - base - firstResult
        (base + count).update(from: base + firstResult, count: pushed)
        top = base + count + pushed
        firstResult = count
        request = kind
        calleeOffset = top - base
        nextStep = step
    }

    /// A value that was pushed before the last `run`.
    package func kept(_ index: Int) -> Value {
        check(index >= 0 && index < keptCount, "the index of a kept value is within bounds")
        return base[count + index]
    }

    /// A result of the function that `run` called; nil if there are fewer.
    package func answer(_ index: Int) -> Value {
        index >= 0 && index < calleeResultCount ? base[count + keptCount + index] : .nil
    }

    // MARK: closures

    /// A new closure of this native function that captures `captured`, such as an iterator with its state.
    package func closure(capturing captured: [Value]) -> Value {
        let first = NativeClosure(function.address)
        return Value(heap.makeNative(first.number, captured).object, tag: Value.Tag.native)
    }

    /// The number of values that this closure captured.
    package var capturedCount: Int { NativeClosure(function.address).capturedCount }

    /// A captured value of this closure. Changes persist across calls.
    package subscript(captured index: Int) -> Value {
        get { NativeClosure(function.address).captured(index).pointee }
        nonmutating set {
            let position = NativeClosure(function.address).captured(index)
            heap.willChange(position, of: function.address)
            position.pointee = newValue
        }
    }

    @inline(never)
    private mutating func growStack(_ more: Int) {
        let offset = top - base
        let distance = base - machine.thread.pointee.stack
        top = machine.thread.makeRoom(top, more + 1, machine.heap)
        base = machine.thread.pointee.stack + distance
        check(top - base == offset, "a stack moves as a whole")
        limit = machine.thread.pointee.stackLimit
    }
}
