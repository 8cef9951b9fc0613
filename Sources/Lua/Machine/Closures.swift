import Base

/// A native function with its captured values.
struct NativeClosure {
    let object: UnsafeMutableRawPointer

    @inline(__always)
    init(_ object: UnsafeMutableRawPointer) { self.object = object }

    static let valuesOffset = 24

    /// The function's index in `MachineState.natives`.
    @inline(__always)
    var number: UInt32 { object.load(fromByteOffset: 16, as: UInt32.self) }

    var capturedCount: Int { Int(object.load(fromByteOffset: 20, as: UInt32.self)) }

    func captured(_ index: Int) -> UnsafeMutablePointer<Value> {
        check(index >= 0 && index < capturedCount, "the index of a native closure's value is within bounds")
        return (object + NativeClosure.valuesOffset).assumingMemoryBound(to: Value.self) + index
    }
}

extension Heap {
    /// Creates a closure of the registered native function with this index.
    func makeNative(_ number: UInt32, _ captured: [Value]) -> NativeClosure {
        let object = makeObject(.native, bytes: NativeClosure.valuesOffset + captured.count * 8)
        object.storeBytes(of: number, toByteOffset: 16, as: UInt32.self)
        object.storeBytes(of: UInt32(captured.count), toByteOffset: 20, as: UInt32.self)
        for (index, value) in captured.enumerated() {
            object.storeBytes(of: value, toByteOffset: NativeClosure.valuesOffset + index * 8, as: Value.self)
        }
        return NativeClosure(object)
    }
}
