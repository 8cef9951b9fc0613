extension ByteBuffer {
    /// An unretained handle for writing to this buffer.
    @inlinable @inline(__always)
    package var end: End { End(state: state) }

    /// An unretained handle for writing to a buffer, valid while something else keeps the buffer alive. It avoids reference
    /// counting: one retain costs as much as writing a short reply, and a command would need several.
    @frozen @usableFromInline
    package struct End {
        @usableFromInline let state: UnsafeMutablePointer<State>

        @inlinable @inline(__always)
        init(state: UnsafeMutablePointer<State>) { self.state = state }

        /// Number of bytes that can be read.
        @inlinable @inline(__always)
        package var count: Int { state.pointee.tail &- state.pointee.head }

        /// The bytes that can be read.
        @inlinable @inline(__always)
        package var view: ByteView {
            ByteView(start: UnsafeRawPointer(state.pointee.storage) + state.pointee.head, checkedCount: count)
        }

        /// See `ByteBuffer.reserve`.
        @inlinable @inline(__always)
        package func reserve(_ count: Int) -> UnsafeMutableRawBufferPointer {
            if state.pointee.capacity - state.pointee.tail < count { state.pointee.grow(count) }
            return UnsafeMutableRawBufferPointer(
                start: state.pointee.storage + state.pointee.tail, count: state.pointee.capacity - state.pointee.tail)
        }

        /// See `ByteBuffer.commit`.
        @inlinable @inline(__always)
        package func commit(_ count: Int) {
            check(count >= 0 && count <= state.pointee.capacity - state.pointee.tail, "only reserved bytes are committed")
            state.pointee.tail += count
        }

        /// `reserve` and `commit` in one: the caller fills all `count` bytes.
        @inlinable @inline(__always)
        package func extend(by count: Int) -> UnsafeMutableRawPointer {
            check(count >= 0, "the number of bytes to add is not negative")
            if state.pointee.capacity &- state.pointee.tail < count { state.pointee.grow(count) }
            defer { state.pointee.tail &+= count }
            return state.pointee.storage + state.pointee.tail
        }

        /// See `ByteBuffer.truncate`.
        @inlinable
        package func truncate(to count: Int) {
            check(count >= 0 && count <= self.count, "truncation does not grow a buffer")
            state.pointee.tail = state.pointee.head + count
        }

        /// Appends the bytes of a view, which must not point into this buffer.
        @inlinable
        package func append(_ view: ByteView) {
            if view.count == 0 { return }
            (reserve(view.count).baseAddress.unsafelyUnwrapped).copyMemory(from: view.start, byteCount: view.count)
            state.pointee.tail += view.count
        }

        /// Appends one byte.
        @inlinable @inline(__always)
        package func append(byte: UInt8) { extend(by: 1).storeBytes(of: byte, as: UInt8.self) }

        /// See `ByteBuffer.append(variable:)`.
        @inlinable @inline(__always)
        package func append(variable value: UInt64) {
            var rest: UInt64 = value
            while rest >= 0x80 {
                append(byte: UInt8(truncatingIfNeeded: rest) | 0x80)
                rest >>= 7
            }
            append(byte: UInt8(truncatingIfNeeded: rest))
        }

        /// Whether both handles refer to the same buffer.
        @inlinable @inline(__always)
        package func isSame(_ other: End) -> Bool { state == other.state }
    }
}
