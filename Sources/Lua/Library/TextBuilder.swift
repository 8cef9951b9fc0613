import Base

/// A string under construction. It uses the run's memory, so the run's limits apply as it grows.
///
/// The caller must end it with `finish`, or with `free` after an error.
struct TextBuilder {
    let heap: Heap
    private var start: UnsafeMutableRawPointer
    private(set) var count = 0
    private var capacity: Int
    /// The backing storage, if it is a Lua string that no script has seen. That lets the text survive while Lua code runs.
    private var object: ByteString?

    /// Creates an empty builder. Pass `isKept` if it will often be saved with `keep` between two steps of a native function.
    init(_ heap: Heap, capacity: Int = 240, isKept: Bool = false) throws(Failure) {
        self.heap = heap
        self.capacity = capacity
        if capacity > 4096 { try heap.requireMemory(forString: capacity) }
        if isKept {
            let string = heap.makeString(count: capacity)
            object = string
            start = string.object + ByteString.bytesOffset
        } else {
            start = heap.state.pointee.allocator.allocate(capacity)
        }
    }

    /// Restores a builder from the value that `keep` returned and the `count` that it had then.
    init(_ heap: Heap, kept: Value, count: Int) {
        let string = ByteString(kept.address)
        check(kept.isString && count <= string.count, "the saved text is restored after a call")
        self.heap = heap
        self.count = count
        capacity = string.count
        object = string
        start = string.object + ByteString.bytesOffset
    }

    /// Returns the storage as a Lua value, so that it can be saved on the stack for a later step.
    mutating func keep() -> Value {
        if let object { return Value(object) }
        let string = heap.makeString(count: capacity)
        (string.object + ByteString.bytesOffset).copyMemory(from: start, byteCount: count)
        free()
        return Value(string)
    }

    var view: ByteView { ByteView(start: start, count: count) }

    /// Frees the storage, unless it is already freed. The builder can't be used afterwards.
    mutating func free() {
        if object == nil && capacity > 0 { heap.state.pointee.allocator.deallocate(start, capacity) }
        capacity = 0
        count = 0
    }

    /// Returns the text as a Lua string and frees the builder.
    mutating func finish() throws(Failure) -> ByteString {
        defer { free() }
        if count > 4096 { try heap.requireMemory(forString: count) }
        return heap.makeString(view)
    }

    @inline(never)
    private mutating func grow(_ more: Int) throws(Failure) {
        let needed = count + more
        try heap.requireMemory(forString: needed)
        let larger = max(needed, min(capacity * 2, heap.state.pointee.limits.stringBytesMax))
        // Any large output passes through here repeatedly, so this charges for all bytes written.
        heap.charge(bytes: larger)
        if object != nil {
            let string = heap.makeString(count: larger)
            (string.object + ByteString.bytesOffset).copyMemory(from: start, byteCount: count)
            object = string
            start = string.object + ByteString.bytesOffset
        } else {
            let fresh = heap.state.pointee.allocator.allocate(larger)
            fresh.copyMemory(from: start, byteCount: count)
            heap.state.pointee.allocator.deallocate(start, capacity)
            start = fresh
        }
        capacity = larger
    }

    /// Returns space for at least `bytes` more bytes. Call `commit` with the number of bytes written.
    @inline(__always)
    mutating func reserve(_ bytes: Int) throws(Failure) -> UnsafeMutableRawBufferPointer {
        if capacity - count < bytes { try grow(bytes) }
        return UnsafeMutableRawBufferPointer(start: start + count, count: capacity - count)
    }

    @inline(__always)
    mutating func commit(_ bytes: Int) {
        check(bytes >= 0 && bytes <= capacity - count, "only reserved bytes are committed")
        count += bytes
    }

    @inline(__always)
    mutating func append(_ byte: UInt8) throws(Failure) {
        if capacity == count { try grow(1) }
        start.storeBytes(of: byte, toByteOffset: count, as: UInt8.self)
        count += 1
    }

    @inline(__always)
    mutating func append(_ bytes: ByteView) throws(Failure) {
        if capacity - count < bytes.count { try grow(bytes.count) }
        (start + count).copyMemory(from: bytes.start, byteCount: bytes.count)
        count += bytes.count
    }

    mutating func append(_ text: StaticString) throws(Failure) { try append(ByteView(text)) }

    mutating func append(_ byte: UInt8, count times: Int) throws(Failure) {
        if times <= 0 { return }
        if capacity - count < times { try grow(times) }
        (start + count).initializeMemory(as: UInt8.self, repeating: byte, count: times)
        count += times
    }

    /// Appends an integer in network byte order.
    mutating func append<Number: FixedWidthInteger & BitwiseCopyable>(bigEndian value: Number) throws(Failure) {
        if capacity - count < MemoryLayout<Number>.size { try grow(MemoryLayout<Number>.size) }
        start.storeBytes(of: value.bigEndian, toByteOffset: count, as: Number.self)
        count += MemoryLayout<Number>.size
    }

    /// Appends a number with at most `precision` significant digits.
    mutating func append(number: Double, precision: Int = NumberText.precision) throws(Failure) {
        heap.charge(conversionOf: number)
        try heap.requireInstructions()
        let space = try reserve(NumberText.bytesMax)
        commit(NumberText.write(number, precision: precision, to: space))
    }
}
