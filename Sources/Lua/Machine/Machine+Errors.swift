import Base

extension Machine {
    // MARK: positions

    /// The call site of the running native function as a message prefix, "user_script:3: "; empty if it is unknown.
    func position(level: Int = 1) -> [UInt8] {
        guard let (prototype, place) = caller(level: level), !prototype.fields.pointee.isLibrary else { return [] }
        return ByteString(prototype.fields.pointee.chunk).view.array + Array(":\(prototype.line(at: place)): ".utf8)
    }

    /// The Lua function `level` calls above the running native function, and the position of its current instruction.
    private func caller(level: Int) -> (Prototype, Int)? {
        var frame = thread.pointee.frame
        let newest = frame
        defer { heap.charge(steps: (newest - frame) / 4) }
        var level = level - 1
        while level > 0 && frame > thread.pointee.frames {
            level -= 1
            // Frames removed by tail calls count as levels without a position.
            if frame.pointee.kind == .lua { level -= Int(frame.pointee.tailCalls) }
            frame -= 1
        }
        if level < 0 || frame <= thread.pointee.frames || frame.pointee.kind != .lua { return nil }
        let prototype = Closure(frame.pointee.closure).prototype
        return (prototype, max(frame.pointee.next - prototype.fields.pointee.code - 1, 0))
    }

    /// The source position of the current instruction in the newest Lua function outside the library.
    private func newestPosition() -> Engine.Position? {
        var frame = thread.pointee.frame
        while frame.pointee.kind != .lua || Closure(frame.pointee.closure).prototype.fields.pointee.isLibrary {
            if frame <= thread.pointee.frames { return nil }
            frame -= 1
        }
        let prototype = Closure(frame.pointee.closure).prototype
        let position = max(frame.pointee.next - prototype.fields.pointee.code - 1, 0)
        return Engine.Position(source: ByteString(prototype.fields.pointee.chunk).view.array, line: prototype.line(at: position))
    }

    /// A message with the position of the newest function that isn't part of the library.
    func messageWithScriptPosition(_ message: [UInt8]) -> Value {
        var level = 1
        while let (prototype, _) = caller(level: level), prototype.fields.pointee.isLibrary { level += 1 }
        return (position(level: level) + message).withView { Value(heap.makeString($0)) }
    }

    // MARK: messages

    /// Converts a failure to a Lua error value. `arguments` is nil if an instruction failed; otherwise it points to the native
    /// function's arguments.
    func value(of failure: Failure, _ arguments: UnsafeMutablePointer<Value>? = nil, _ count: Int = 0) -> Value {
        switch failure {
        case .value(let value): return value
        case .message(let message): return text(ByteView(message).array)
        case .machine(let message):
            return arguments == nil ? text(ByteView(message).array) : Value(heap.makeString(ByteView(message)))
        case .text(let message): return text(message.string?.view.array ?? [])
        case .argument(let index, let message): return text(argumentMessage(index, ByteView(message).array))
        case .argumentText(let index, let message): return text(argumentMessage(index, message.string?.view.array ?? []))
        case .argumentType(let index, let expected):
            let actual = arguments.flatMap { index < count ? $0[index].kind.name : nil } ?? "no value"
            return text(argumentMessage(index, Array("\(expected) expected, got \(actual)".utf8)))
        case .limit: return .nil
        }
    }

    func text(_ message: [UInt8]) -> Value { (position() + message).withView { Value(heap.makeString($0)) } }

    func argumentMessage(_ index: Int, _ message: [UInt8]) -> [UInt8] {
        var number = index + 1
        var name = Array("?".utf8)
        if let called = calledName() {
            name = called.name
            if called.kind == .method {
                number -= 1
                if number == 0 {
                    return Array("calling '".utf8) + name + Array("' on bad self (".utf8) + message + Array(")".utf8)
                }
            }
        }
        return Array("bad argument #\(number) to '".utf8) + name + Array("' (".utf8) + message + Array(")".utf8)
    }

    /// Fails the current instruction with this message.
    func failure(_ text: String) -> Next { .fail(.text(Value(heap.makeString(text)))) }

    /// A type error, such as "attempt to index local 'x' (a nil value)". Only a value in a register can have a name.
    func typeFailure(_ verb: StaticString, _ value: Value, register: Int?) -> Next {
        let frame = thread.pointee.frame
        var message = Array("attempt to \(verb) ".utf8)
        if let register, frame.pointee.kind == .lua {
            if let found = name(ofRegister: register, frame) {
                message += Array("\(found.kind) '".utf8) + found.name + Array("' (a \(value.kind.name) value)".utf8)
                return .fail(.text(message.withView { Value(heap.makeString($0)) }))
            }
        }
        return failure("attempt to \(verb) a \(value.kind.name) value")
    }

    /// The name by which the running native function was called.
    private func calledName() -> (kind: Prototype.NameKind, name: [UInt8])? {
        let frame = thread.pointee.frame
        guard frame > thread.pointee.frames, frame.pointee.kind == .lua else { return nil }
        let prototype = Closure(frame.pointee.closure).prototype
        if prototype.fields.pointee.isLibrary { return nil }
        let instruction = frame.pointee.next[-1]
        switch instruction.operation {
        case .call, .tailCall, .forEach: return name(ofRegister: instruction.a, frame)
        default: return nil
        }
    }

    /// The name of the value in a register, found by scanning the code before the current instruction.
    private func name(
        ofRegister register: Int, _ frame: UnsafeMutablePointer<Frame>
    ) -> (kind: Prototype.NameKind, name: [UInt8])? {
        let prototype = Closure(frame.pointee.closure).prototype
        let position = frame.pointee.next - prototype.fields.pointee.code - 1
        heap.charge(steps: position)
        return prototype.name(ofRegister: register, at: position)
    }

    // MARK: catching

    /// Unwinds to the frame that catches the error, or ends the run.
    func raise(_ error: Value) -> Next {
        var error = error
        while true {
            var frame = thread.pointee.frame
            while frame > thread.pointee.frames {
                switch frame.pointee.kind {
                case .protected:
                    unwind(to: frame)
                    return returnFailure(error)
                case .handled, .handling:
                    unwind(to: frame)
                    return handle(error)
                default: frame -= 1
                }
            }
            let dead = thread
            state.pointee.failurePosition = newestPosition()
            dead.close(from: dead.pointee.stack)
            dead.pointee.frame = dead.pointee.frames
            guard let resumer = dead.pointee.resumer else {
                state.pointee.outcome = .failed(error)
                return .go
            }
            leave(dead, for: resumer, as: .dead)
            if !dead.pointee.isWrapped { return returnFailure(error) }
            // A wrapped coroutine propagates the error like a function, prefixed with the position of its call.
            resumer.pointee.frame -= 1
            if let string = error.string { error = text(string.view.array) }
        }
    }

    private func unwind(to frame: UnsafeMutablePointer<Frame>) {
        thread.close(from: frame.pointee.base)
        thread.pointee.frame = frame
    }

    /// Pops the newest frame, which returns false and the error, as `pcall` does.
    private func returnFailure(_ error: Value) -> Next {
        let frame = thread.pointee.frame.pointee
        thread.pointee.frame -= 1
        let position = thread.makeRoom(frame.base, 2, heap)
        position[0] = .false
        position[1] = error
        return deliver(position, 2, frame.moved(by: position - frame.base))
    }

    /// The maximum number of calls of an `xpcall` handler that keeps raising errors itself.
    private static let handlingMax = 190

    /// Calls the error handler of the `xpcall` in the newest frame.
    private func handle(_ error: Value) -> Next {
        let frame = thread.pointee.frame
        frame.pointee.kind = .handling
        frame.pointee.step += 1
        if frame.pointee.step > Machine.handlingMax { return returnFailure(Value(heap.makeString("error in error handling"))) }
        let position = thread.makeRoom(frame.pointee.base + Int(frame.pointee.count), 4, heap)
        position[0] = .nil
        position[1] = thread.pointee.frame.pointee.base[1]
        position[2] = error
        return .call(position + 1, 1, Frame.Destination(wanted: 1, .native))
    }
}
