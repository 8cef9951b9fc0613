import Base

extension Arguments {
    /// Replaces the arguments with copies of `arguments`, which stay valid until the list is filled again.
    package func replace(with arguments: [[UInt8]]) {
        let scratch: ByteBuffer = scratch
        scratch.removeAll()
        _ = scratch.reserve(arguments.reduce(0) { $0 + $1.count })
        for word in arguments { scratch.append(word) }
        removeAll(over: scratch.view)
        var offset = 0
        for word in arguments {
            append(offset: offset, count: word.count)
            offset += word.count
        }
        check(offset == scratch.count, "the arguments cover all copied bytes")
    }

    /// Replaces the arguments with a range of another list's arguments, without copying their bytes.
    @inlinable @inline(__always)
    package func take(_ other: Views, from first: Int, count length: Int) {
        check(isRange(first, length, within: other.count), "the argument range is within bounds")
        removeAll(over: other.state.pointee.base)
        let target: UnsafeMutablePointer<Slot> = extend(by: length)
        let source: UnsafeMutablePointer<Slot> = other.state.pointee.slots + first
        guard length >= 2 && length <= 4 else { return target.update(from: source, count: length) }
        // For most commands, the first two slots and the last two are all of them. That is cheaper than calling memmove.
        let last: Int = length &- 1
        (target[0], target[1], target[last &- 1], target[last]) = (source[0], source[1], source[last &- 1], source[last])
    }

    /// Appends the arguments of another list, and copies their bytes to `buffer` in one piece. `buffer` becomes the base.
    @inlinable @inline(__always)
    package func append(contentsOf other: Arguments, copyingTo buffer: ByteBuffer) {
        let (source, added): (Views, Int) = (other.views, other.count)
        let start: Int = source.slot(at: 0).offset
        let bytes: ByteView = source.state.pointee.base.slice(start, other.byteCountBound)
        let shift: Int = buffer.count &- start
        let slots: UnsafeMutablePointer<Slot> = extend(by: added)
        for index in 0..<added {
            let slot: Slot = source.state.pointee.slots[index]
            check(isRange(slot.offset &- start, slot.count, within: bytes.count), "arguments are stored in order")
            slots[index] = Slot(offset: slot.offset &+ shift, count: slot.count)
        }
        buffer.end.extend(by: bytes.count).copyMemory(from: bytes.start, byteCount: bytes.count)
        rebase(buffer.view)
    }
}
