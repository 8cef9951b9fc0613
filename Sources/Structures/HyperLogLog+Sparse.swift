import Base

/// One opcode of the sparse form.
package struct SparseOpcode {
    /// The value of the registers.
    package let value: UInt8
    /// The number of registers that the opcode covers.
    package let count: Int
    /// The size of the opcode in bytes.
    package let bytes: Int

    /// The longest runs that a one-byte opcode encodes: `zerosMax` for zeros, `valuesMax` for other values.
    static let zerosMax = 64
    static let valuesMax = 4
    /// The largest register value that the sparse form can hold.
    static let valueMax: UInt8 = 32

    /// Reads the opcode at `position`; nil if it goes past the end.
    @inline(__always)
    package init?(_ view: ByteView, at position: Int) {
        let byte = view[position]
        if byte & 0x80 != 0 {
            (value, count, bytes) = ((byte >> 2) & 0x1F + 1, Int(byte & 3) + 1, 1)
        } else if byte & 0x40 == 0 {
            (value, count, bytes) = (0, Int(byte) + 1, 1)
        } else {
            if position + 1 >= view.count { return nil }
            (value, count, bytes) = (0, Int(byte & 0x3F) << 8 | Int(view[position + 1]) + 1, 2)
        }
    }

    /// The opcode for a run of `count` registers with a non-zero value.
    static func values(_ value: UInt8, _ count: Int) -> UInt8 {
        check(value >= 1 && value <= valueMax && count >= 1 && count <= valuesMax, "a value fits its opcode")
        return 0x80 | (value - 1) << 2 | UInt8(count - 1)
    }
}

/// The opcodes that replace one opcode: at most three, of five bytes in total.
private struct SparseReplacement {
    private var bytes: UInt64 = 0
    private(set) var count = 0

    private mutating func append(byte: UInt8) {
        bytes |= UInt64(byte) << UInt64(8 * count)
        count += 1
    }

    /// Appends the opcode for a run of registers with the same value.
    mutating func append(_ value: UInt8, _ registers: Int) {
        if registers == 0 { return }
        check(registers > 0 && registers <= HyperLogLog.registers, "an opcode covers registers")
        if value > 0 {
            append(byte: SparseOpcode.values(value, registers))
        } else if registers <= SparseOpcode.zerosMax {
            append(byte: UInt8(registers - 1))
        } else {
            append(byte: 0x40 | UInt8((registers - 1) >> 8))
            append(byte: UInt8(truncatingIfNeeded: registers - 1))
        }
    }

    /// Replaces the opcode of `old` bytes at `position`.
    func replace(_ old: Int, at position: Int, of target: inout [UInt8]) {
        check(position >= 0 && position + old <= target.count && count > 0, "the replaced opcodes are within the string")
        let rest = target.count - position - old
        for _ in 0..<max(0, count - old) { target.append(0) }
        let bytes = bytes
        target.withUnsafeMutableBytes { target in
            guard let start = target.baseAddress.map({ $0 + position }) else { return }
            (start + count).copyMemory(from: start + old, byteCount: rest)
            for index in 0..<count {
                start.storeBytes(of: UInt8(truncatingIfNeeded: bytes >> UInt64(8 * index)), toByteOffset: index, as: UInt8.self)
            }
        }
        target.removeLast(max(0, old - count))
    }
}

/// The byte offset of an opcode in the sparse form, and the first register that it covers.
package struct SparsePosition {
    var place: Int
    var register: Int

    /// The first opcode.
    package static let first = SparsePosition(place: HyperLogLog.headerBytes, register: 0)
}

extension HyperLogLog {
    /// The result of `raise`.
    @usableFromInline package enum Raised { case changed, unchanged, damaged }

    /// The value of a register; nil if the bytes don't cover it.
    static func value(_ bytes: ByteView, _ register: Int) -> UInt8? {
        if isDense(bytes) { return denseValue(bytes, register) }
        return search(bytes, register)?.value
    }

    /// Raises a register to `value` if it is lower. A sparse form is converted to dense if it can't hold the value or would
    /// exceed `sparseBytesMax`.
    package static func raise(_ bytes: inout [UInt8], _ register: Int, to value: UInt8, sparseBytesMax: Int) -> Raised {
        var start = SparsePosition.first
        return raise(&bytes, register, to: value, sparseBytesMax: sparseBytesMax, from: &start)
    }

    /// Like `raise(_:_:to:sparseBytesMax:)`, for registers in ascending order. The search begins at `start` and advances it.
    package static func raise(
        _ bytes: inout [UInt8], _ register: Int, to value: UInt8, sparseBytesMax: Int, from start: inout SparsePosition
    ) -> Raised {
        if bytes[4] == 0 { return raiseDense(&bytes, register, to: value) }
        if value > SparseOpcode.valueMax { return raisePromoted(&bytes, register, to: value) }
        guard let found = bytes.withView({ find($0, register, from: start) }) else { return .damaged }
        start = found.start
        let opcode = found.opcode
        if opcode.value >= value { return .unchanged }
        var replacement = SparseReplacement()
        replacement.append(opcode.value, register - found.first)
        replacement.append(value, 1)
        replacement.append(opcode.value, found.first + opcode.count - 1 - register)
        let growth = replacement.count - opcode.bytes
        if growth > 0, bytes.count + growth > sparseBytesMax { return raisePromoted(&bytes, register, to: value) }
        replacement.replace(opcode.bytes, at: found.place, of: &bytes)
        joinNeighbours(&bytes, from: found.previous)
        return .changed
    }

    /// The location of a register's opcode.
    private struct Found {
        var opcode: SparseOpcode
        var place: Int
        /// The first register that it covers.
        var first: Int
        /// The offset of the previous opcode, or its own if it is the first.
        var previous: Int
        /// Where the search for a greater register can begin.
        var start: SparsePosition
    }

    /// A register's value in the sparse form, and where a later search for it can start; nil if the bytes before it are corrupt.
    /// A cheaper, read-only `find`, because most added elements change nothing.
    package static func search(_ bytes: ByteView, _ register: Int) -> (value: UInt8, start: SparsePosition)? {
        check(register >= 0 && register < registers, "a register index is within bounds")
        // Go back as far as `find` does for its restart position.
        guard let start = covering(bytes, max(0, register - 2 * SparseOpcode.valuesMax), from: .first),
            let found = covering(bytes, register, from: start), let opcode = SparseOpcode(bytes, at: found.place)
        else { return nil }
        // An opcode that extends past the last register is corrupt.
        return found.register + opcode.count <= registers ? (opcode.value, start) : nil
    }

    /// The opcode that covers a register; nil if there is none.
    @inline(__always)
    private static func covering(_ bytes: ByteView, _ register: Int, from start: SparsePosition) -> SparsePosition? {
        var position = bytes.start + start.place
        let end = bytes.start + bytes.count
        var left = register - start.register
        while position < end {
            let byte = position.load(as: UInt8.self)
            var (covered, length) = (Int(byte) + 1, 1)
            if byte & 0x80 != 0 {
                covered = Int(byte & 3) + 1
            } else if byte & 0x40 != 0 {
                if position + 1 >= end { return nil }
                covered = (Int(byte & 0x3F) << 8 | Int(position.load(fromByteOffset: 1, as: UInt8.self))) + 1
                length = 2
            }
            if left < covered { return SparsePosition(place: position - bytes.start, register: register - left) }
            left -= covered
            position += length
        }
        return nil
    }

    @inline(__always)
    private static func find(_ bytes: ByteView, _ register: Int, from start: SparsePosition) -> Found? {
        check(register >= 0 && register < registers && start.place >= headerBytes, "a register index is within bounds")
        var (start, place, previous, first) = (start, start.place, start.place, start.register)
        let end = bytes.count
        while place < end {
            let byte = bytes.start.load(fromByteOffset: place, as: UInt8.self)
            var (covered, length) = (Int(byte) + 1, 1)
            if byte & 0x80 != 0 {
                covered = Int(byte & 3) + 1
            } else if byte & 0x40 != 0 {
                if place + 1 >= end { return nil }
                covered = (Int(byte & 0x3F) << 8 | Int(bytes.start.load(fromByteOffset: place + 1, as: UInt8.self))) + 1
                length = 2
            }
            // A non-zero opcode covers at most four registers. So anything that is merged with the found opcode, now or later,
            // starts after this position, and a search for a greater register can start here.
            if first + 2 * SparseOpcode.valuesMax <= register { start = SparsePosition(place: place, register: first) }
            if register < first + covered {
                // An opcode that extends past the last register can't be split into valid ones.
                guard first + covered <= registers, let opcode = SparseOpcode(bytes, at: place) else { return nil }
                return Found(opcode: opcode, place: place, first: first, previous: previous, start: start)
            }
            previous = place
            place += length
            first += covered
        }
        return nil
    }

    /// Merges adjacent opcodes with equal values, looking at up to five from `start`, as Redis does.
    private static func joinNeighbours(_ bytes: inout [UInt8], from start: Int) {
        var position = start
        var left = 5
        while position < bytes.count, left > 0 {
            left -= 1
            guard let opcode = bytes.withView({ SparseOpcode($0, at: position) }) else { return }
            if opcode.value > 0, position + 1 < bytes.count,
                let next = bytes.withView({ SparseOpcode($0, at: position + 1) }), next.value == opcode.value,
                opcode.count + next.count <= SparseOpcode.valuesMax
            {
                bytes[position + 1] = SparseOpcode.values(opcode.value, opcode.count + next.count)
                bytes.remove(at: position)
                continue
            }
            position += opcode.bytes
        }
    }

    private static func raiseDense(_ bytes: inout [UInt8], _ register: Int, to value: UInt8) -> Raised {
        if bytes.withView({ denseValue($0, register) }) >= value { return .unchanged }
        bytes.withUnsafeMutableBytes { setDenseValue($0, register, value) }
        return .changed
    }

    private static func raisePromoted(_ bytes: inout [UInt8], _ register: Int, to value: UInt8) -> Raised {
        guard let dense = bytes.withView({ dense($0) }) else { return .damaged }
        bytes = dense
        return raiseDense(&bytes, register, to: value)
    }

    /// Converts a value with a valid header to the dense form, header included; nil if it is corrupt.
    package static func dense(_ bytes: ByteView) -> [UInt8]? {
        if isDense(bytes) { return bytes.array }
        var dense = bytes.slice(0, headerBytes).array + [UInt8](repeating: 0, count: denseBytes - headerBytes)
        dense[4] = 0
        var register = 0
        let isWhole = dense.withUnsafeMutableBytes { target in
            forEachRun(bytes) { value, count in
                if value > 0 {
                    for position in register..<(register + count) { setDenseValue(target, position, value) }
                }
                register += count
            }
        }
        return isWhole ? dense : nil
    }
}
