/// A growing buffer of raw bytes with a read end and a write end: used for network input and output, and for frames and WAL
/// records under construction.
///
/// Bytes are appended at the end and consumed from the front. Views into it are valid until the next append, reserve
/// or consume. A class, so that a buffer has one owner and no hidden copies.
@usableFromInline
package final class ByteBuffer {
    /// The mutable state. It is stored behind a constant pointer because the compiler can't prove exclusive access to a class's
    /// properties from another module. Every append would then call the runtime (measured: seven times the cost of writing a
    /// small reply).
    @frozen @usableFromInline
    struct State {
        @usableFromInline var storage: UnsafeMutableRawPointer
        /// Bytes allocated.
        @usableFromInline var capacity: Int
        /// Offset of the first byte not yet consumed.
        @usableFromInline var head = 0
        /// The offset after the last byte written.
        @usableFromInline var tail = 0
        /// Bytes consumed so far.
        @usableFromInline var passed = 0
        /// While growth is limited: the readable byte count when the limit was set, and how many bytes may be added.
        @usableFromInline var limitStart: Int = 0
        @usableFromInline var limit: Int = .max
        /// More was appended than the limit allows, and bytes were dropped.
        @usableFromInline var hasOverflowed: Bool = false
        /// Alignment of the allocation in bytes (4096 for direct disk I/O).
        @usableFromInline let alignment: Int
        /// Holds the capacity beyond `unchargedBytes`; nil without an account. The buffer keeps it alive.
        var charge: Unmanaged<MemoryCharge>?
        var unchargedBytes: Int = 0
        /// How much less than double a large buffer grows, in 1,024ths of its capacity.
        var stagger: Int = 0

        init(storage: UnsafeMutableRawPointer, capacity: Int, alignment: Int) {
            self.storage = storage
            self.capacity = capacity
            self.alignment = alignment
        }

        /// Makes room for `count` more bytes at the end.
        @inline(never) @usableFromInline
        mutating func grow(_ count: Int) {
            // Writers reserve more than they use. The slack covers that, so an overflow does not depend on the capacity.
            if tail - head - limitStart + count - ByteBuffer.limitSlack > limit {
                hasOverflowed = true
                tail = head + limitStart
                if capacity - tail >= count { return }
            }
            let used = tail - head
            // Moving to the front is enough when at least half of the buffer is consumed.
            if head > 0, capacity - used >= count, used <= capacity / 2 {
                storage.copyMemory(from: storage + head, byteCount: used)
            } else {
                var larger = capacity * 2 - (capacity < 64 << 10 ? 0 : capacity >> 10 * stagger)
                while larger - used < count { larger *= 2 }
                // Less than doubling if memory is short, but still by a factor, so that appends take linear time.
                let share: Int = charge?._withUnsafeGuaranteedRef { $0.account.shareBytes } ?? .max
                if min(limit, share) < larger {
                    let allowed: Int = limit <= share ? limitStart + limit + ByteBuffer.limitSlack : used + share
                    larger = min(larger, max(used + max(count, used / 4), allowed))
                }
                return reallocate(capacity: larger)
            }
            head = 0
            tail = used
        }

        /// Moves the readable bytes to the front of a new allocation.
        mutating func reallocate(capacity: Int) {
            let fresh: UnsafeMutableRawPointer = .allocate(byteCount: capacity, alignment: alignment)
            fresh.copyMemory(from: storage + head, byteCount: tail - head)
            storage.deallocate()
            storage = fresh
            self.capacity = capacity
            tail -= head
            head = 0
            charge?.takeUnretainedValue().bytes = max(0, capacity - unchargedBytes)
        }
    }

    @usableFromInline let state: UnsafeMutablePointer<State>

    @inlinable @inline(__always)
    var storage: UnsafeMutableRawPointer {
        get { state.pointee.storage }
        set { state.pointee.storage = newValue }
    }
    /// Bytes allocated.
    @inlinable @inline(__always)
    package internal(set) var capacity: Int {
        get { state.pointee.capacity }
        set { state.pointee.capacity = newValue }
    }
    @inlinable @inline(__always)
    var head: Int {
        get { state.pointee.head }
        set { state.pointee.head = newValue }
    }
    @inlinable @inline(__always)
    var tail: Int {
        get { state.pointee.tail }
        set { state.pointee.tail = newValue }
    }

    /// An empty buffer.
    ///
    /// - Parameters:
    ///   - capacity: the initial capacity in bytes.
    ///   - alignment: the storage's alignment in bytes; 4096 if the buffer is handed to direct disk I/O.
    package init(capacity: Int = 256, alignment: Int = 16) {
        check(capacity > 0 && alignment > 0, "a buffer's capacity is positive")
        state = .allocate(capacity: 1)
        let storage = UnsafeMutableRawPointer.allocate(byteCount: capacity, alignment: alignment)
        state.initialize(to: State(storage: storage, capacity: capacity, alignment: alignment))
        state.pointee.unchargedBytes = capacity
    }

    deinit {
        state.pointee.charge?.release()
        storage.deallocate()
        state.deallocate()
    }

    /// Buffers that get the same bytes would all be copied at the same moment. With different numbers they grow at different sizes.
    package func staggerGrowth(by number: UInt64) { state.pointee.stagger = Int((number &* 0x9E37_79B9_7F4A_7C15) >> 55) }

    /// Number of bytes that can be read.
    @inlinable @inline(__always)
    package var count: Int { tail &- head }

    /// Whether there is nothing to read.
    @inlinable @inline(__always)
    package var isEmpty: Bool { tail == head }

    /// The bytes consumed since the buffer was created. The next appended byte has stream position `passed + count`.
    package var passed: Int { state.pointee.passed }

    /// The bytes that can be read.
    @inlinable @inline(__always)
    package var view: ByteView { ByteView(start: UnsafeRawPointer(storage) + head, checkedCount: tail &- head) }

    /// Drops `count` bytes from the front.
    @inlinable
    package func consume(_ count: Int) {
        check(count >= 0 && count <= tail - head, "no more bytes are consumed than the buffer holds")
        head += count
        state.pointee.passed += count
        if head == tail { head = 0; tail = 0 }
    }

    /// Truncates the buffer to its first `count` bytes.
    @inlinable
    package func truncate(to count: Int) {
        check(count >= 0 && count <= tail - head, "truncation does not grow a buffer")
        tail = head + count
    }

    /// Removes all bytes, and shrinks the capacity to at most `keeping`.
    package func removeAll(keeping: Int = 1 << 16) {
        head = 0
        tail = 0
        if capacity > keeping { state.pointee.reallocate(capacity: max(keeping, 16)) }
    }

    /// Returns space for at least `count` more bytes. Call `commit` with the number of bytes written.
    @inlinable
    package func reserve(_ count: Int) -> UnsafeMutableRawBufferPointer {
        if capacity - tail < count { grow(count) }
        return UnsafeMutableRawBufferPointer(start: storage + tail, count: capacity - tail)
    }

    /// Marks the first `count` bytes of the reserved space as written.
    @inlinable
    package func commit(_ count: Int) {
        check(count >= 0 && count <= capacity - tail, "only reserved bytes are committed")
        tail += count
    }

    @inlinable @inline(__always)
    func grow(_ count: Int) { state.pointee.grow(count) }

    /// Appends the bytes of a view, which must not point into this buffer.
    @inlinable
    package func append(_ view: ByteView) {
        if view.count == 0 { return }
        if capacity - tail < view.count { grow(view.count) }
        (storage + tail).copyMemory(from: view.start, byteCount: view.count)
        tail += view.count
    }

    /// Appends one byte.
    @inlinable @inline(__always)
    package func append(byte: UInt8) {
        if capacity - tail < 1 { grow(1) }
        storage.storeBytes(of: byte, toByteOffset: tail, as: UInt8.self)
        tail += 1
    }

    /// Appends the UTF-8 bytes of a literal.
    @inlinable
    package func append(_ literal: StaticString) { append(ByteView(literal)) }

    /// Appends the UTF-8 bytes of a string. Not for hot paths.
    package func append(text: String) {
        var copy = text
        copy.withUTF8 { append(ByteView(UnsafeRawBufferPointer($0))) }
    }

    /// Appends the bytes of an array.
    @inlinable
    package func append(_ bytes: [UInt8]) { bytes.withUnsafeBytes { append(ByteView($0)) } }

    /// Appends an integer in little-endian order.
    @inlinable @inline(__always)
    package func append<Value: FixedWidthInteger & BitwiseCopyable>(integer value: Value) {
        let size = MemoryLayout<Value>.size
        if capacity - tail < size { grow(size) }
        storage.storeBytes(of: value.littleEndian, toByteOffset: tail, as: Value.self)
        tail += size
    }

    /// Appends `count` zero bytes.
    package func append(zeros count: Int) {
        if count == 0 { return }
        if capacity - tail < count { grow(count) }
        (storage + tail).initializeMemory(as: UInt8.self, repeating: 0, count: count)
        tail += count
    }

    /// Overwrites an integer at `offset` bytes from the front, in little-endian order (for lengths and checksums that are known
    /// only at the end).
    @inlinable
    package func overwrite<Value: FixedWidthInteger & BitwiseCopyable>(at offset: Int, integer value: Value) {
        check(offset >= 0 && offset <= count - MemoryLayout<Value>.size, "only written bytes are overwritten")
        storage.storeBytes(of: value.littleEndian, toByteOffset: head + offset, as: Value.self)
    }

    /// Appends an unsigned integer in 7-bit groups, low group first, at most 10 bytes (LEB128).
    @inlinable
    package func append(variable value: UInt64) {
        if value < 0x80 { append(byte: UInt8(truncatingIfNeeded: value)) } else { append(longVariable: value) }
    }

    @usableFromInline
    func append(longVariable value: UInt64) { end.append(variable: value) }

    /// Appends a signed integer in decimal digits.
    @inlinable
    package func append(decimal value: Int64) {
        if capacity - tail < 20 { grow(20) }
        var magnitude = value.magnitude
        if value < 0 {
            storage.storeBytes(of: 0x2D, toByteOffset: tail, as: UInt8.self)
            tail += 1
        }
        let digits = decimalDigitCount(magnitude)
        var position = tail + digits
        repeat {
            position -= 1
            let (quotient, remainder) = magnitude.quotientAndRemainder(dividingBy: 10)
            storage.storeBytes(of: 0x30 + UInt8(truncatingIfNeeded: remainder), toByteOffset: position, as: UInt8.self)
            magnitude = quotient
        } while magnitude != 0
        tail += digits
    }
}

/// Number of decimal digits of `value` (1 for 0).
@inlinable
package func decimalDigitCount(_ value: UInt64) -> Int {
    var rest = value
    var digits = 1
    while rest >= 10_000 {
        rest /= 10_000
        digits += 4
    }
    if rest >= 100 { return digits + (rest >= 1000 ? 3 : 2) }
    return digits + (rest >= 10 ? 1 : 0)
}
