/// A JSON value (docs/reference/json.md).
package indirect enum Document: Equatable, Sendable {
    package struct Member: Equatable, Sendable {
        package var name: String
        package var value: Document

        package init(_ name: String, _ value: Document) {
            self.name = name
            self.value = value
        }
    }

    /// The positions of the children that lead from the root to a value.
    typealias Location = [Int]

    case null
    case boolean(Bool)
    /// It fits 64 bits, with or without a sign.
    case integer(Int128)
    case float(Double)
    case string(String)
    case array([Document])
    case object([Member])

    /// As JSON.TYPE names it.
    package var type: String {
        switch self {
        case .null: "null"
        case .boolean: "boolean"
        case .integer: "integer"
        case .float: "number"
        case .string: "string"
        case .array: "array"
        case .object: "object"
        }
    }

    package var number: Double? {
        switch self {
        case .integer(let value): Double(value)
        case .float(let value): value
        default: nil
        }
    }

    /// The elements, or the values of the members.
    package var children: [Document] {
        switch self {
        case .array(let elements): elements
        case .object(let members): members.map(\.value)
        default: []
        }
    }

    package var members: [Member] { if case .object(let members) = self { members } else { [] } }

    /// Changes the value at a location.
    mutating func edit<Result>(at location: ArraySlice<Int>, _ change: (inout Document) throws -> Result) rethrows -> Result {
        guard let position = location.first else { return try change(&self) }
        if case .array(var elements) = self {
            defer { self = .array(elements) }
            return try elements[position].edit(at: location.dropFirst(), change)
        }
        var members: [Member] = members
        defer { self = .object(members) }
        return try members[position].value.edit(at: location.dropFirst(), change)
    }

    /// In an object, the last member takes the place of the removed one.
    mutating func removeChild(at position: Int) {
        if case .array(var elements) = self {
            elements.remove(at: position)
            self = .array(elements)
        } else {
            var members: [Member] = members
            members.swapAt(position, members.count - 1)
            self = .object(members.dropLast())
        }
    }

    /// Applies a merge patch (RFC 7396).
    mutating func merge(_ patch: Document) {
        guard case .object(let changes) = patch else {
            self = patch
            return
        }
        self = .object(members)
        for change in changes {
            let position: Int? = members.firstIndex { $0.name == change.name }
            if change.value == .null {
                if let position { removeChild(at: position) }
                continue
            }
            if position == nil { self = .object(members + [Member(change.name, .null)]) }
            edit(at: [position ?? members.count - 1]) { $0.merge(change.value) }
        }
    }

    /// JSON.SET's option FPHA: every array that has only numbers gets floats.
    func roundingNumberArrays(_ round: (Double) throws -> Double) rethrows -> Document {
        switch self {
        case .array(let elements) where elements.allSatisfy({ $0.number != nil }):
            try .array(elements.compactMap(\.number).map { .float(try round($0)) })
        case .array(let elements): try .array(elements.map { try $0.roundingNumberArrays(round) })
        case .object(let members): try .object(members.map { Member($0.name, try $0.value.roundingNumberArrays(round)) })
        default: self
        }
    }

    // MARK: comparing

    /// Whether both have the same value. The order of members doesn't matter.
    ///
    /// - Parameter separatesNumberTypes: whether 1 differs from 1.0.
    func equals(_ other: Document, separatesNumberTypes: Bool = false) -> Bool {
        func same(_ first: Document, _ second: Document) -> Bool {
            first.equals(second, separatesNumberTypes: separatesNumberTypes)
        }
        switch (self, other) {
        case (.array(let first), .array(let second)): return first.elementsEqual(second, by: same)
        case (.object(let first), .object(let second)):
            return first.count == second.count
                && first.allSatisfy { member in second.contains { $0.name == member.name && same(member.value, $0.value) } }
        case (.integer(let integer), .float(let float)), (.float(let float), .integer(let integer)):
            return !separatesNumberTypes && Int128(exactly: float) == integer
        default: return self == other
        }
    }

    /// Only two numbers or two strings have an order.
    func precedes(_ other: Document) -> Bool {
        if case (.string(let first), .string(let second)) = (self, other) {
            return first.utf8.lexicographicallyPrecedes(second.utf8)
        }
        guard let first = number, let second = other.number else { return false }
        func whole(_ value: Document, _ number: Double) -> Int128 {
            if case .integer(let integer) = value { integer } else { Int128(exactly: number) ?? 0 }
        }
        // Different integers may round to the same double.
        return first < second || first == second && whole(self, first) < whole(other, second)
    }
}
