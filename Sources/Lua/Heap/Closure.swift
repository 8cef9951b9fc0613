/// A Lua function value: a prototype and the variables that it captured.
struct Closure {
    let object: UnsafeMutableRawPointer

    @inline(__always)
    init(_ object: UnsafeMutableRawPointer) { self.object = object }

    static let capturesOffset = 32

    @inline(__always)
    var prototype: Prototype { Prototype(object.load(fromByteOffset: 16, as: UnsafeMutableRawPointer.self)) }

    var captureCount: Int { Int(object.load(fromByteOffset: 24, as: UInt32.self)) }

    /// The captured variables. Their number is `captureCount`.
    @inline(__always)
    var captures: UnsafeMutablePointer<UnsafeMutablePointer<CapturedVariable>> {
        (object + Closure.capturesOffset).assumingMemoryBound(to: UnsafeMutablePointer<CapturedVariable>.self)
    }
}

/// An upvalue: a variable that closures share. It is stored in a register until its scope ends, and in this object afterwards.
struct CapturedVariable {
    var header: ObjectHeader
    var place: UnsafeMutablePointer<Value>
    /// The coroutine whose stack holds the variable. The variable keeps that coroutine alive.
    var thread: UnsafeMutablePointer<Thread>?
    /// The value, once the variable has left the stack. Until then, the address of the next lower captured variable in that
    /// stack.
    var value: Value

    var next: UnsafeMutablePointer<CapturedVariable>? {
        get { UnsafeMutablePointer(bitPattern: UInt(value.bits)) }
        set { value = Value(bits: UInt64(UInt(bitPattern: newValue))) }
    }
}

extension Heap {
    /// Allocates a closure. The caller must fill in its captured variables before it allocates anything else.
    func makeClosure(_ prototype: Prototype) -> Closure {
        let count = Int(prototype.fields.pointee.captureCount)
        let object = makeObject(.closure, bytes: Closure.capturesOffset + count * 8)
        object.storeBytes(of: prototype.object, toByteOffset: 16, as: UnsafeMutableRawPointer.self)
        object.storeBytes(of: UInt32(count), toByteOffset: 24, as: UInt32.self)
        return Closure(object)
    }

    func makeCapturedVariable(
        _ position: UnsafeMutablePointer<Value>, _ thread: UnsafeMutablePointer<Thread>
    ) -> UnsafeMutablePointer<CapturedVariable> {
        let object = makeObject(.captured, bytes: MemoryLayout<CapturedVariable>.size)
        let variable = object.assumingMemoryBound(to: CapturedVariable.self)
        variable.pointee.place = position
        variable.pointee.thread = thread
        variable.pointee.value = .nil
        return variable
    }
}
