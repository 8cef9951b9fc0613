import Base

/// `table.sort`: the quicksort of Lua 5.1 reproduced exactly, because the order of equal elements depends on its sequence of
/// swaps.
///
/// Numbers and strings are sorted here. Everything else is compared by Lua functions or metamethods, which a native function
/// can't call inside a loop: those tables are sorted by a Lua version of the same algorithm.
extension TableLibrary {
    /// The Lua version of the sort. The chunk takes a function that raises "invalid order function for sorting", and returns the
    /// sort function.
    static let sortSource: StaticString = """
        local fail = ...
        local function sort(t, low, high, less)
            while low < high do
                if less(t[high], t[low]) then t[low], t[high] = t[high], t[low] end
                if high - low == 1 then return end
                local middle = (low + high - (low + high) % 2) / 2
                if less(t[middle], t[low]) then
                    t[middle], t[low] = t[low], t[middle]
                elseif less(t[high], t[middle]) then
                    t[middle], t[high] = t[high], t[middle]
                end
                if high - low == 2 then return end
                local pivot = t[middle]
                t[middle], t[high - 1] = t[high - 1], pivot
                local left, right = low, high - 1
                while true do
                    left = left + 1
                    while less(t[left], pivot) do
                        if left > high then fail() end
                        left = left + 1
                    end
                    right = right - 1
                    while less(pivot, t[right]) do
                        if right < low then fail() end
                        right = right - 1
                    end
                    if right < left then break end
                    t[left], t[right] = t[right], t[left]
                end
                t[high - 1], t[left] = t[left], t[high - 1]
                if left - low < high - left then
                    sort(t, low, left - 1, less)
                    low = left + 1
                else
                    sort(t, left + 1, high, less)
                    high = left - 1
                end
            end
        end
        local function isLess(a, b) return a < b end
        return function(t, count, less) sort(t, 1, count, less or isLess) end
        """

    static func failOrder(_ call: inout Call) throws(Failure) {
        throw .value(call.machine.messageWithScriptPosition(Array("invalid order function for sorting".utf8)))
    }

    /// `table.sort`. Its captured value is the function that `sortSource` returns.
    static func sort(_ call: inout Call) throws(Failure) {
        let table = try call.table(0)
        if call.step == 1 {
            // Copy the sorted elements back.
            let copy = Table(call.kept(0).address)
            try call.charge(copy.length)
            for index in 1...max(copy.length, 1) { try table.set(index, copy.get(index), call.heap) }
            return
        }
        let count = table.length
        if !call[1].isNil { _ = try call.functionValue(1) }
        if count < 2 { return }
        if table.isReadOnly { throw .machine("Attempt to modify a readonly table") }
        if call[1].isNil, try sortPlain(table, count, call) { return }
        if table.metatable == nil { return call.finish(call[captured: 0], [Value(table), Value(count), call[1]]) }
        // Sort a copy without a metatable, so that the accesses trigger no metamethods.
        let limits = call.heap.state.pointee.limits
        // The length of a table with holes can far exceed its memory, and the copy can't pause.
        if limits.boundsTableWork && count > limits.bytesMax / MemoryLayout<Value>.stride { throw .limit(.memory) }
        try call.charge(count)
        let copy = call.heap.makeTable(array: count)
        for index in 1...count { try copy.set(index, table.get(index), call.heap) }
        call.push(Value(copy))
        call.run(call[captured: 0], [Value(copy), Value(count), call[1]], step: 1)
    }

    /// The maximum element count and total string size that are sorted natively, without a pause.
    private static let plainMax = (elements: 1 << 18, bytes: 1 << 24)

    /// Sorts a table of only numbers or only strings natively. Returns false if it has other values, or if the sort would take
    /// too long.
    private static func sortPlain(_ table: Table, _ count: Int, _ call: Call) throws(Failure) -> Bool {
        guard count <= min(Int(table.fields.pointee.arrayCapacity), plainMax.elements) else { return false }
        let values = UnsafeMutableBufferPointer(start: table.fields.pointee.array, count: count)
        let isNumbers = values[0].isNumber
        let isBounded = call.heap.state.pointee.limits.boundsTableWork
        // Charge for the scan too: the Lua function may fail at its first comparison, and the script may call `sort` again.
        if isBounded { call.heap.charge(steps: count / 4) }
        for value in values where isNumbers ? !value.isNumber : !value.isString { return false }
        if !isNumbers {
            var bytes = 0
            for value in values { bytes += ByteString(value.address).count }
            if bytes > plainMax.bytes { return false }
            // Each string is compared about log2(count) times.
            call.heap.charge(bytes: bytes * (Int.bitWidth - count.leadingZeroBitCount))
        }
        // This write makes an old table save its undo record before the array is changed in place.
        try table.set(1, values[0], call.heap)
        let own = UnsafeMutableBufferPointer(start: table.fields.pointee.array, count: count)
        try call.charge(count * (Int.bitWidth - count.leadingZeroBitCount))
        // Some inputs make quicksort quadratic. The Lua version sorts those, because it is charged for every comparison and can
        // pause.
        let depthMax = isBounded ? 4 * (Int.bitWidth - count.leadingZeroBitCount) : .max
        if isNumbers { return sort(own, depthMax: depthMax) { $0.asNumber < $1.asNumber } }
        return sort(own, depthMax: depthMax) { ByteString($0.address).view.compare(ByteString($1.address).view) < 0 }
    }

    /// Quicksort. Gives up and returns false, with the values partly sorted, once a range has been partitioned `depthMax` times.
    @inline(__always)
    private static func sort(_ values: UnsafeMutableBufferPointer<Value>, depthMax: Int, _ less: (Value, Value) -> Bool) -> Bool {
        var pending = [(low: 0, high: values.count - 1, depth: 0)]
        while var (low, high, depth) = pending.popLast() {
            while low < high {
                if depth == depthMax { return false }
                depth += 1
                if less(values[high], values[low]) { values.swapAt(low, high) }
                if high - low == 1 { break }
                // Compute the middle as Lua does, with indexes that start at 1.
                let middle = (low + high + 2) / 2 - 1
                if less(values[middle], values[low]) {
                    values.swapAt(middle, low)
                } else if less(values[high], values[middle]) {
                    values.swapAt(middle, high)
                }
                if high - low == 2 { break }
                let pivot = values[middle]
                values.swapAt(middle, high - 1)
                var (left, right) = (low, high - 1)
                while true {
                    left += 1
                    while less(values[left], pivot) { left += 1 }
                    right -= 1
                    while less(pivot, values[right]) { right -= 1 }
                    if right < left { break }
                    values.swapAt(left, right)
                }
                values.swapAt(high - 1, left)
                // Defer the larger part, which keeps `pending` short.
                if left - low < high - left {
                    pending.append((left + 1, high, depth))
                    high = left - 1
                } else {
                    pending.append((low, left - 1, depth))
                    low = left + 1
                }
            }
        }
        return true
    }
}
