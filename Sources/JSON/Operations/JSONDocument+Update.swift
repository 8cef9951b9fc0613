import Base

// These operations change all matches of one type. They return a result for each match, which is nil for another type. For a
// legacy path, Redis replies with the last result that is not nil.

extension JSONDocument {
    /// The result of JSON.ARRPOP for one array.
    package enum Popped {
        case element(JSONDocument)
        case empty
    }

    /// JSON.TOGGLE. Returns the new values.
    package mutating func toggle(_ path: JSONPath, _ context: JSONContext) throws(JSONError) -> [Bool?] {
        try update(path, context) { node, _ in node.boolean.map { (context.editor.boolean(!$0), !$0) } }
    }

    /// JSON.NUMINCRBY, JSON.NUMMULTBY and JSON.NUMPOWBY. Returns the new values.
    package mutating func calculate(_ path: JSONPath, _ arithmetic: JSONArithmetic, _ operand: JSONNumber, _ context: JSONContext)
        throws(JSONError) -> [JSONNumber?]
    {
        try update(path, context) { node, _ throws(JSONError) in
            guard let number = node.number else { return nil }
            let result: JSONNumber = try arithmetic.apply(number, operand)
            return (context.editor.number(result), result)
        }
    }

    /// JSON.STRAPPEND. Returns the new lengths in bytes.
    package mutating func appendString(_ path: JSONPath, _ suffix: JSONDocument, _ context: JSONContext) throws(JSONError)
        -> [Int?]
    {
        if suffix.root.type != .string { throw .invalid(.text, "expected a string", offset: 0) }
        return try suffix.root.withBytes { bytes throws(JSONError) in
            try update(path, context) { node, _ throws(JSONError) in
                if node.type != .string { return nil }
                try context.charge(bytes: bytes.count)
                return (bytes.isEmpty ? nil : context.editor.appending(bytes, to: node), node.count + bytes.count)
            }
        }
    }

    /// JSON.ARRINSERT or, without an `index`, JSON.ARRAPPEND. A negative index counts from the end. Returns the new lengths.
    package mutating func insert(_ path: JSONPath, _ values: [JSONDocument], at index: Int? = nil, _ context: JSONContext)
        throws(JSONError) -> [Int?]
    {
        // The entries refer to the pages of large values.
        let entries: ByteBuffer = ByteBuffer()
        defer { withExtendedLifetime(values) {} }
        var encodedBytes: Int = 0
        var valueDepth: Int = 0
        for value in values {
            entries.append(value.root.stored)
            encodedBytes += value.encodedBytes
            valueDepth = max(valueDepth, value.root.depth)
        }
        try context.admit(documentBytes: encodedBytes)
        return try update(path, context) { node, depth throws(JSONError) in
            if node.type != .array { return nil }
            let count: Int = node.count
            let position: Int = index.map { $0 < 0 ? count + $0 : $0 } ?? count
            if position < 0 || position > count { throw .indexOutOfRange }
            try context.admit(depth: depth + 1 + valueDepth)
            try context.charge(values.count + entries.count / 32)
            return (context.editor.replacing(position..<position, of: node, by: entries.view), count + values.count)
        }
    }

    /// JSON.ARRPOP. A negative index counts from the end, and one that is out of range means the nearest end.
    package mutating func pop(_ path: JSONPath, at index: Int = -1, _ context: JSONContext) throws(JSONError) -> [Popped?] {
        try update(path, context) { node, _ in
            if node.type != .array { return nil }
            if node.contentBytes == 0 { return (nil, .empty) }
            let element: JSONChild = node.child(at: nearestPosition(index, count: node.count))
            return (context.editor.removing(at: element.position, from: node), .element(JSONDocument(element.value)))
        }
    }

    /// JSON.ARRTRIM: keeps the elements from `start` to `stop`, inclusive. Negative bounds count from the end. Returns the new
    /// lengths.
    package mutating func trim(_ path: JSONPath, start: Int, stop: Int, _ context: JSONContext) throws(JSONError) -> [Int?] {
        try update(path, context) { node, _ in
            if node.type != .array { return nil }
            let count: Int = node.count
            let first: Int = nearestPosition(start, count: count)
            let end: Int = nearestPosition(stop, count: count) + 1
            if count == 0 || start >= count || first >= end { return (count == 0 ? nil : context.editor.empty(.array), 0) }
            if end - first == count { return (nil, count) }
            let front: JSONNode = context.editor.replacing(end..<count, of: node, by: .empty)
            return (context.editor.replacing(0..<first, of: front, by: .empty), end - first)
        }
    }
}
