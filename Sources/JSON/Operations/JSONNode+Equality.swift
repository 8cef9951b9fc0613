import Base

extension JSONNode {
    /// Whether both have the same value. The order of members does not matter.
    ///
    /// - Parameter separatesNumberTypes: whether an integer differs from every float, so that 1 is not 1.0.
    package func equals(_ other: JSONNode, separatesNumberTypes: Bool = false, _ context: JSONContext) throws(JSONError) -> Bool {
        try context.charge(2)
        if let first = number, let second = other.number {
            return first.compare(second) == 0 && (!separatesNumberTypes || type == other.type)
        }
        if type != other.type { return false }
        if type == .string {
            if count != other.count { return false }
            try context.charge(bytes: count)
            return other.withBytes(isString)
        }
        if !isContainer { return tag == other.tag }
        try context.chargeLookup(in: self)
        try context.chargeLookup(in: other)
        if count != other.count { return false }
        var others: JSONChildren = other.children
        for child in children {
            var counterpart: JSONChild? = others.next()
            if layout == .object, let candidate = counterpart, try !child.name.equals(candidate.name, context) {
                try context.chargeLookup(in: other)
                try context.charge(bytes: child.name.count)
                counterpart = other.member(child.name)
            }
            guard let counterpart, try child.value.equals(counterpart.value, separatesNumberTypes: separatesNumberTypes, context)
            else { return false }
        }
        return true
    }

    /// JSON.ARRINDEX: the first position of `value` in an array, or -1; nil if this is not an array.
    ///
    /// `stop` is exclusive, and 0 means the end. Negative bounds count from the end.
    package func firstIndex(of value: JSONNode, start: Int = 0, stop: Int = 0, _ context: JSONContext) throws(JSONError) -> Int? {
        if type != .array { return nil }
        try context.chargeLookup(in: self)
        let count: Int = count
        let end: Int = stop <= 0 ? count + stop : stop
        for element in children(from: nearestPosition(start, count: count)) {
            if element.position >= end { break }
            if try element.value.equals(value, separatesNumberTypes: true, context) { return element.position }
        }
        return -1
    }
}

/// The position that is nearest to `index`, which counts from the end if it is negative; 0 in an empty array.
func nearestPosition(_ index: Int, count: Int) -> Int { max(0, index < 0 ? count + index : min(index, count - 1)) }
