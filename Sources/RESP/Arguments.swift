import Base

/// The arguments of one command: views into bytes that the caller owns. They are stored as offsets, so the owner may move the
/// bytes when more input arrives.
///
/// The list is reused: one instance serves every command of a thread, and allocates only when a command has more arguments than
/// any before it. Filled by `RequestParser`, or by a decoder of another encoding through `removeAll(over:)` and
/// `append(offset:count:)`. The views are valid as long as the bytes under them.
@usableFromInline
package final class Arguments {
    /// The position of one argument, in bytes from the start of the base.
    @frozen @usableFromInline
    struct Slot {
        @usableFromInline var offset: Int
        @usableFromInline var count: Int

        @inlinable init(offset: Int, count: Int) { (self.offset, self.count) = (offset, count) }
    }

    /// The capacity that the list shrinks back to after a very large command.
    @inlinable static var retainedSlotCount: Int { 1024 }

    /// The mutable state, behind a constant pointer for the same reason as `ByteBuffer.State`.
    @frozen @usableFromInline
    struct State {
        /// The buffer that the offsets refer to.
        @usableFromInline var base: ByteView
        @usableFromInline var slots: UnsafeMutablePointer<Slot>
        @usableFromInline var count = 0
        @usableFromInline var capacity: Int
    }

    @usableFromInline let state: UnsafeMutablePointer<State>
    /// Owns the bytes of inline commands, whose quotes and escapes are resolved, and of copied arguments.
    var scratch: ByteBuffer {
        if let ownBytes { return ownBytes }
        let buffer: ByteBuffer = ByteBuffer(capacity: 16)
        ownBytes = buffer
        return buffer
    }
    /// Most short-lived lists only point into other bytes, and never need it.
    private var ownBytes: ByteBuffer?

    /// An empty list with room for a usual command.
    package init() {
        state = .allocate(capacity: 1)
        state.initialize(to: State(base: .empty, slots: .allocate(capacity: 16), capacity: 16))
    }

    deinit {
        state.pointee.slots.deallocate()
        state.deallocate()
    }

    /// An unretained handle to the arguments, which avoids reference counting. Valid while something else keeps the list alive.
    @frozen @usableFromInline
    package struct Views {
        @usableFromInline let state: UnsafeMutablePointer<State>

        @inlinable @inline(__always)
        init(state: UnsafeMutablePointer<State>) { self.state = state }

        /// Number of arguments, the command's name included.
        @inlinable @inline(__always)
        package var count: Int { state.pointee.count }

        /// The argument at `index`, which must be in `0 ..< count`. The command's name is at 0.
        @inlinable @inline(__always)
        package subscript(index: Int) -> ByteView { self[index, in: state.pointee.base] }

        /// The argument at `index`, if its offset refers to other bytes than the list's base.
        @inlinable @inline(__always)
        package subscript(index: Int, in base: ByteView) -> ByteView {
            let slot: Slot = slot(at: index)
            return base.slice(slot.offset, slot.count)
        }

        /// The size of the argument at `index`.
        @inlinable @inline(__always)
        package func byteCount(at index: Int) -> Int { slot(at: index).count }

        @inlinable @inline(__always)
        func slot(at index: Int) -> Slot {
            check(isIndex(index, below: state.pointee.count), "an argument's index lies inside its command")
            return state.pointee.slots[index]
        }
    }

    /// The arguments, to be read while the list lives.
    @inlinable @inline(__always)
    package var views: Views { Views(state: state) }

    /// Number of arguments, the command's name included.
    @inlinable @inline(__always)
    package var count: Int { state.pointee.count }

    /// Whether there are no arguments.
    @inlinable @inline(__always)
    package var isEmpty: Bool { count == 0 }

    /// The argument at `index`, which must be in `0 ..< count`. The command's name is at 0.
    @inlinable @inline(__always)
    package subscript(index: Int) -> ByteView { views[index] }

    /// Bytes of all arguments together.
    package var byteCount: Int {
        var total = 0
        for index in 0..<count { total += state.pointee.slots[index].count }
        return total
    }

    /// An upper bound on `byteCount` in constant time: the distance from the first argument's start to the last one's end.
    @inlinable @inline(__always)
    package var byteCountBound: Int {
        if count == 0 { return 0 }
        let last = state.pointee.slots[count &- 1]
        return last.offset &+ last.count &- state.pointee.slots[0].offset
    }

    /// Removes all arguments and sets the base for the next ones.
    @inlinable @inline(__always)
    package func removeAll(over view: ByteView) {
        if state.pointee.capacity > Arguments.retainedSlotCount && count <= Arguments.retainedSlotCount / 2 { shrink() }
        state.pointee.base = view
        state.pointee.count = 0
    }

    /// Removes all arguments, and shrinks the capacity to at most `slots` arguments.
    package func removeAll(keeping slots: Int) {
        state.pointee.base = .empty
        state.pointee.count = 0
        if state.pointee.capacity > slots { reallocate(slots) }
    }

    /// Adds the `count` bytes at `offset` of the base as the next argument. The base need not contain them until the argument is
    /// read.
    @inlinable @inline(__always)
    package func append(offset: Int, count length: Int) {
        check(offset | length >= 0, "an argument is within the input buffer")
        extend(by: 1).pointee = Slot(offset: offset, count: length)
    }

    /// Replaces the arguments with ones that follow each other from offset 0, and returns their total size. Call `rebase` before reading
    /// them.
    ///
    /// - Parameter lengths: returns a length below 4 GiB. If it returns nil, this returns nil and leaves the list empty.
    @inlinable @inline(__always)
    package func setConsecutive(_ newCount: Int, lengths: () -> Int?) -> Int? {
        check(isIndex(newCount, below: 1 << 30), "the total size of the arguments fits an Int")
        removeAll(over: state.pointee.base)
        let slots: UnsafeMutablePointer<Slot> = extend(by: newCount)
        var total: Int = 0
        for index in 0..<newCount {
            guard let length = lengths() else {
                state.pointee.count = 0
                return nil
            }
            slots[index] = Slot(offset: total, count: length)
            total &+= length
        }
        return total
    }

    /// Adds `added` slots, which the caller must fill.
    @inlinable @inline(__always)
    func extend(by added: Int) -> UnsafeMutablePointer<Slot> {
        let first: Int = state.pointee.count
        if added > state.pointee.capacity &- first { grow(by: added) }
        state.pointee.count = first &+ added
        return state.pointee.slots + first
    }

    /// Sets a new base after the bytes have moved. The offsets stay.
    @inlinable @inline(__always)
    package func rebase(_ view: ByteView) { state.pointee.base = view }

    /// Whether the arguments are copies in this list's own memory, instead of views into the parsed input.
    package var areCopied: Bool {
        guard count > 0, let ownBytes else { return false }
        return !ownBytes.isEmpty && state.pointee.base.start == ownBytes.view.start
    }

    /// Copies the offsets of `other`. Call `rebase` before reading the arguments.
    package func takeOffsets(of other: Arguments) {
        removeAll(over: .empty)
        for index in 0..<other.count {
            let slot = other.state.pointee.slots[index]
            append(offset: slot.offset, count: slot.count)
        }
    }

    /// Swaps the argument lists, but not the bases, of two instances in constant time. The parser uses this to keep the first
    /// part of a command with many arguments until the rest arrives.
    func exchangeSlots(with other: Arguments) {
        let mine = state.pointee
        let theirs = other.state.pointee
        state.pointee = State(base: mine.base, slots: theirs.slots, count: theirs.count, capacity: theirs.capacity)
        other.state.pointee = State(base: theirs.base, slots: mine.slots, count: mine.count, capacity: mine.capacity)
    }

    @inline(never) @usableFromInline
    func grow(by added: Int) { reallocate(max(state.pointee.capacity * 2, count + added)) }

    /// Releases the capacity that a very large command needed.
    @inline(never) @usableFromInline
    func shrink() {
        state.pointee.count = 0
        reallocate(Arguments.retainedSlotCount)
    }

    private func reallocate(_ capacity: Int) {
        check(capacity >= count, "no argument is lost when the list changes its size")
        let fresh = UnsafeMutablePointer<Slot>.allocate(capacity: capacity)
        fresh.update(from: state.pointee.slots, count: count)
        state.pointee.slots.deallocate()
        state.pointee.slots = fresh
        state.pointee.capacity = capacity
    }
}
