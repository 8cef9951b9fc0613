import Base

extension Arguments {
    /// Replaces the arguments with copies of `arguments`, which stay valid until the list is filled again.
    package func replace(with arguments: [[UInt8]]) {
        scratch.removeAll()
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
    package func take(_ other: Views, from first: Int, count length: Int) {
        check(first >= 0 && length >= 0 && first + length <= other.count, "the argument range is within bounds")
        removeAll(over: other.state.pointee.base)
        for index in first..<first + length {
            let slot = other.state.pointee.slots[index]
            append(offset: slot.offset, count: slot.count)
        }
    }
}
