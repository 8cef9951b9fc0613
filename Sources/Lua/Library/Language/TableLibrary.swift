import Base

extension Library {
    /// The `table` library, except `sort`, which `Engine.installLanguage` adds.
    static let table = Library(
        "table",
        [
            ("concat", TableLibrary.concat), ("foreach", TableLibrary.foreach), ("foreachi", TableLibrary.foreachi),
            ("getn", { call throws(Failure) in call.push(try call.table(0).length) }), ("insert", TableLibrary.insert),
            ("maxn", TableLibrary.maxn), ("remove", TableLibrary.remove),
            (
                "setn",
                { call throws(Failure) in
                    _ = try call.table(0)
                    throw .message("'setn' is obsolete")
                }
            ),
        ])
}

enum TableLibrary {
    static func concat(_ call: inout Call) throws(Failure) {
        let separator = call[1].isNil ? ByteView.empty : try call.string(1).view
        let table = try call.table(0)
        let first = try call.integer(2, default: 1)
        let last = call[3].isNil ? table.length : try call.integer(3)
        call.push(Value(try join(table, separator: separator, from: first, to: last, call)))
    }

    /// Joins elements that are strings or numbers.
    static func join(_ table: Table, separator: ByteView, from first: Int, to last: Int, _ call: Call) throws(Failure)
        -> ByteString
    {
        if first > last { return call.heap.makeString(ByteView.empty) }
        let buffer = ByteBuffer()
        var index = first
        // Charge even if an invalid element throws.
        defer {
            call.heap.charge(steps: (index - first) / 4)
            call.heap.charge(bytes: buffer.count)
        }
        while true {
            let value = table.get(index)
            if let string = value.string {
                buffer.append(string.view)
            } else if let number = value.number {
                call.heap.charge(conversionOf: number)
                try call.heap.requireInstructions()
                NumberText.append(number, to: buffer)
            } else {
                throw .text("invalid value (\(value.kind.name)) at index \(index) in table for 'concat'", call.heap)
            }
            if index == last { break }
            buffer.append(separator)
            if buffer.count > 1 << 16 { try call.heap.requireMemory(forString: buffer.count) }
            index += 1
        }
        try call.heap.requireMemory(forString: buffer.count)
        return call.heap.makeString(buffer.view)
    }

    static func insert(_ call: inout Call) throws(Failure) {
        let table = try call.table(0)
        if call.step > 0 {
            return try continueInsert(
                &call, in: table, gap: Int(call.kept(0).asNumber), to: try call.integer(1), filling: call[2])
        }
        let end = table.length + 1
        switch call.count {
        case 2: try table.set(end, call[1], call.heap)
        case 3:
            let position = try call.integer(1)
            var index = max(end, position)
            let (distance, isHuge) = index.subtractingReportingOverflow(position)
            if !isHuge, try isLongMove(distance, in: table, from: position, call) {
                return try continueInsert(&call, in: table, gap: index, to: position, filling: call[2])
            }
            try call.charge(isHuge ? .max / 2 : max(0, distance) / 2)
            while index > position {
                try table.set(index, table.get(index - 1), call.heap)
                index -= 1
            }
            try table.set(position, call[2], call.heap)
        default: throw .message("wrong number of arguments to 'insert'")
        }
    }

    static func remove(_ call: inout Call) throws(Failure) {
        let table = try call.table(0)
        if call.step > 0 {
            call.push(call.kept(0))
            call.push(call.kept(1))
            return try continueRemove(&call, in: table, gap: Int(call.kept(2).asNumber), end: Int(call.kept(1).asNumber))
        }
        let end = table.length
        var position = try call.integer(1, default: end)
        if position < 1 || position > end { return }
        call.push(table.get(position))
        if try isLongMove(end - position, in: table, from: position, call) {
            call.push(end)
            return try continueRemove(&call, in: table, gap: position, end: end)
        }
        try call.charge((end - position) / 2)
        while position < end {
            try table.set(position, table.get(position + 1), call.heap)
            position += 1
        }
        try table.set(end, .nil, call.heap)
    }

    /// The instructions charged for moving one element outside the table's array: two hash lookups, and the table grows or is
    /// rebuilt every few moves.
    private static let hashedMoveCost: Int = 16

    /// Whether `insert` or `remove` moves many keys outside the array. Memory doesn't bound their number: a position can be
    /// negative, and a table
    /// with the keys 1, 2, 4, 8… can have a length of two billion. Throws at once if the run has too few instructions left for
    /// the move.
    private static func isLongMove(_ distance: Int, in table: Table, from first: Int, _ call: Call) throws(Failure) -> Bool {
        if distance <= 64 || !call.heap.state.pointee.limits.boundsTableWork { return false }
        let inArray = max(0, Int(table.fields.pointee.arrayCapacity) - max(first, 1) + 1)
        let hashed = distance - inArray
        if hashed <= 64 { return false }
        try call.heap.requireInstructions(min(hashed, 1 << 56) * hashedMoveCost)
        return true
    }

    /// Moves the gap at `gap` towards `target`, shifting the elements in between. False when it is time to pause.
    private static func move(gap: inout Int, to target: Int, in table: Table, _ heap: Heap) throws(Failure) -> Bool {
        let (left, direction) = (heap.instructionsLeft, target < gap ? -1 : 1)
        while gap != target {
            if heap.shouldPause(since: left) { return false }
            heap.charge(steps: table.arrayIndex(Double(gap)) < 0 ? hashedMoveCost : 1)
            try table.set(gap, table.get(gap + direction), heap)
            gap += direction
        }
        return true
    }

    private static func continueInsert(_ call: inout Call, in table: Table, gap: Int, to position: Int, filling value: Value)
        throws(Failure)
    {
        var gap = gap
        if try move(gap: &gap, to: position, in: table, call.heap) { return try table.set(position, value, call.heap) }
        call.push(gap)
        call.pause(step: 1)
    }

    /// Continues a long `table.remove`. The caller has already pushed the removed value and `end`.
    private static func continueRemove(_ call: inout Call, in table: Table, gap: Int, end: Int) throws(Failure) {
        var gap = gap
        if try move(gap: &gap, to: end, in: table, call.heap) {
            call.top -= 1
            return try table.set(end, .nil, call.heap)
        }
        call.push(gap)
        call.pause(step: 1)
    }

    static func maxn(_ call: inout Call) throws(Failure) {
        let table = try call.table(0)
        var (place, largest) = (0, 0.0)
        while let (key, _) = table.next(&place) { if let number = key.number, number > largest { largest = number } }
        call.heap.charge(bytes: place * 8)
        call.push(largest)
    }

    /// Calls a function for each key and value, until it returns a value other than nil.
    static func foreach(_ call: inout Call) throws(Failure) {
        let table = try call.table(0)
        let function = try call.functionValue(1)
        if !call.answer(0).isNil { return call.push(call.answer(0)) }
        guard var position = table.place(after: call.step == 0 ? .nil : call.kept(0), call.heap) else {
            throw .machine("invalid key to 'next'")
        }
        guard let (key, value) = table.next(&position, call.heap) else { return }
        call.push(key)
        call.run(function, [key, value], step: 1)
    }

    static func foreachi(_ call: inout Call) throws(Failure) {
        let table = try call.table(0)
        let function = try call.functionValue(1)
        if !call.answer(0).isNil { return call.push(call.answer(0)) }
        let index = call.step == 0 ? 1 : Int(call.kept(0).asNumber) + 1
        if index > (call.step == 0 ? table.length : Int(call.kept(1).asNumber)) { return }
        let length = call.step == 0 ? Value(table.length) : call.kept(1)
        call.push(index)
        call.push(length)
        call.run(function, [Value(index), table.get(index)], step: 1)
    }
}
