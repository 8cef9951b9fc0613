import Base
import RESP

/// How a command accesses a key, named as in COMMAND GETKEYSANDFLAGS.
package struct KeyFlags: OptionSet, Sendable {
    package let rawValue: UInt16
    package init(rawValue: UInt16) { self.rawValue = rawValue }
    /// Not inlined, for the same reason as in `CommandFlags`.
    @inline(never) package init(arrayLiteral elements: KeyFlags...) { rawValue = elements.reduce(0) { $0 | $1.rawValue } }

    /// Reads and changes the value.
    package static let readWrite = KeyFlags(rawValue: 1 << 0)
    /// Reads the value.
    package static let readOnly = KeyFlags(rawValue: 1 << 1)
    /// Overwrites the value.
    package static let overwrite = KeyFlags(rawValue: 1 << 2)
    /// Removes the key.
    package static let removes = KeyFlags(rawValue: 1 << 3)
    /// Returns, copies or uses the content.
    package static let access = KeyFlags(rawValue: 1 << 4)
    /// Changes the content.
    package static let update = KeyFlags(rawValue: 1 << 5)
    /// Adds content.
    package static let insert = KeyFlags(rawValue: 1 << 6)
    /// Deletes content.
    package static let delete = KeyFlags(rawValue: 1 << 7)
    /// Not a key, but treated as one.
    package static let notKey = KeyFlags(rawValue: 1 << 8)
    /// The specification may miss keys.
    package static let incomplete = KeyFlags(rawValue: 1 << 9)
    /// The access flags depend on the arguments.
    package static let variableFlags = KeyFlags(rawValue: 1 << 10)

    /// The flag names, in the order in which Redis lists them.
    static let names: [(KeyFlags, StaticString)] = [
        (.readWrite, "RW"), (.readOnly, "RO"), (.overwrite, "OW"), (.removes, "RM"), (.access, "access"),
        (.update, "update"), (.insert, "insert"), (.delete, "delete"), (.notKey, "not_key"), (.incomplete, "incomplete"),
        (.variableFlags, "variable_flags"),
    ]
}

/// Describes where some of a command's keys are among its arguments (a Redis 7 key specification).
package struct KeySpecification: Sendable {
    /// Where the search for keys begins (`begin_search` in Redis).
    package enum Begin: Sendable, Equatable {
        /// At an index; the command's name is at 0.
        case index(Int)
        /// After a keyword, which is searched for from an index (negative: from the end, backwards).
        case keyword(String, from: Int)
        /// For keys that the other forms can't describe: the key after the last occurrence of an option. The search starts at
        /// index 2 and skips the values of other options (given as lower-case names with their value counts). Nil when the keys
        /// come from the data.
        case unknown(option: String?, values: [String: Int])
    }
    /// How keys are found from that position (`find_keys` in Redis).
    package enum Find: Sendable, Equatable {
        /// Every `step`th argument from the first to `last`, which is relative to the first or, if negative, to the end of the
        /// arguments. A `limit` of n uses only the first 1/n of the remaining arguments.
        case range(last: Int, step: Int, limit: Int)
        /// A key count followed by keys. `at` and `first` give the positions of the count and the first key, relative to `Begin`.
        case count(at: Int, first: Int, step: Int)
    }
    package var flags: KeyFlags
    package var begin: Begin
    package var find: Find

    package init(_ flags: KeyFlags, begin: Begin, find: Find) {
        self.flags = flags
        self.begin = begin
        self.find = find
    }

    /// One key at an index.
    @inline(never)
    package static func key(_ index: Int, _ flags: KeyFlags) -> KeySpecification {
        KeySpecification(flags, begin: .index(index), find: .range(last: 0, step: 1, limit: 0))
    }

    /// Keys from an index to `last`, which counts from the end of the arguments when it is negative (-1 is the last one).
    @inline(never)
    package static func keys(from index: Int, to last: Int = -1, step: Int = 1, _ flags: KeyFlags) -> KeySpecification {
        let relative = last < 0 ? last : last - index
        return KeySpecification(flags, begin: .index(index), find: .range(last: relative, step: step, limit: 0))
    }

    /// A key count at an index, followed by that many keys.
    @inline(never)
    package static func counted(_ index: Int, _ flags: KeyFlags) -> KeySpecification {
        KeySpecification(flags, begin: .index(index), find: .count(at: 0, first: 1, step: 1))
    }

    /// The distance between the keys, if they run from the first argument to the end.
    var stepThroughAllArguments: Int? {
        if begin == .index(1), case .range(last: -1, let step, limit: 0) = find { step } else { nil }
    }

    /// How many arguments follow the keys, if all others are keys.
    var argumentsAfterKeys: Int? {
        if begin == .index(1), case .range(let last, step: 1, limit: 0) = find, last < 0 { -1 - last } else { nil }
    }

    /// Appends the indexes of this specification's keys. False when the arguments don't fit it.
    func appendKeys(of arguments: Arguments, to indexes: inout [(index: Int, flags: KeyFlags)]) -> Bool {
        if case .unknown(let option, let values) = begin {
            if let option, let index = lastValue(of: option, values, arguments) { indexes.append((index, flags)) }
            return true
        }
        guard let first = firstIndex(arguments) else { return true }
        switch find {
        case .range(let last, let step, let limit):
            var end = last >= 0 ? first + last : arguments.count + last
            if last < 0, limit > 1 { end = first + ((arguments.count - first) / limit + last) }
            if end >= arguments.count || end < first { return false }
            var index = first
            while index <= end {
                indexes.append((index, flags))
                index += step
            }
        case .count(let position, let start, let step):
            guard first + position < arguments.count, let count = parseInteger(arguments[first + position]), count > 0,
                count <= Int64(arguments.count)
            else { return false }
            let begin = first + start
            if begin + (Int(count) - 1) * step >= arguments.count { return false }
            for number in 0..<Int(count) { indexes.append((begin + number * step, flags)) }
        }
        return true
    }

    private func firstIndex(_ arguments: Arguments) -> Int? {
        switch begin {
        case .index(let index):
            return index
        case .keyword(let word, let from):
            var index = from > 0 ? from : arguments.count + from
            let step = from > 0 ? 1 : -1
            while index > 0, index < arguments.count {
                if isSameKeyword(arguments[index], word), index + 1 < arguments.count { return index + 1 }
                index += step
            }
            return nil
        case .unknown: return nil
        }
    }

    private func lastValue(of option: String, _ values: [String: Int], _ arguments: Arguments) -> Int? {
        var found: Int?
        var index = 2
        while index < arguments.count {
            if let skipped = values[arguments[index].text.lowercased()] {
                index += skipped
            } else if isSameKeyword(arguments[index], option), index + 1 < arguments.count {
                found = index + 1
            }
            index += 1
        }
        return found
    }

    private func isSameKeyword(_ view: ByteView, _ word: String) -> Bool {
        let bytes = word.utf8
        if bytes.count != view.count { return false }
        var index = 0
        for byte in bytes {
            if lowercased(byte) != lowercased(view[index]) { return false }
            index += 1
        }
        return true
    }
}
