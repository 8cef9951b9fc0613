import Base

/// Compiles a regular expression. The syntax is that of Rust's `regex` crate, which Redis documents for `=~`.
struct PatternParser {
    typealias Program = [RegularExpression.Instruction]

    private struct Flags {
        var ignoresCase: Bool = false
        var isMultiline: Bool = false
        var dotMatchesNewline: Bool = false
    }

    private var scanner: Scanner
    private let context: JSONContext
    private var flags: Flags = Flags()
    private var depth: Int = 0
    private(set) var sets: [CharacterSet] = []

    init(_ pattern: ByteView, _ context: JSONContext) {
        scanner = Scanner(pattern, .pattern)
        self.context = context
    }

    mutating func program() throws(JSONError) -> Program {
        let program: Program = try alternatives()
        if !scanner.isAtEnd { throw scanner.error("unmatched ')'") }
        return program
    }

    private func append(_ part: Program, to program: inout Program) throws(JSONError) {
        if program.count + part.count > JSONLimits.patternInstructionsMax {
            throw .exceeded(.patternInstructions, JSONLimits.patternInstructionsMax)
        }
        try context.charge(1 + part.count / 4)
        program += part
    }

    // MARK: Structure

    private mutating func alternatives() throws(JSONError) -> Program {
        var program: Program = []
        var jumps: [Int] = []
        while true {
            var sequence: Program = []
            while !scanner.isAtEnd && !scanner.isAt("|") && !scanner.isAt(")") {
                if let atom = try atom() { try append(repetitions(of: atom), to: &sequence) }
            }
            if !scanner.take("|") {
                try append(sequence, to: &program)
                for jump in jumps { program[jump] = .jump(program.count - jump) }
                return program
            }
            try append([.fork(sequence.count + 2)] + sequence + [.jump(0)], to: &program)
            jumps.append(program.count - 1)
        }
    }

    /// Applies the quantifiers that follow an atom.
    private mutating func repetitions(of atom: Program) throws(JSONError) -> Program {
        var body: Program = atom
        while let (least, most) = try quantifier() {
            // A lazy quantifier changes where a match ends, but not whether there is one.
            _ = scanner.take("?")
            if body.isEmpty { continue }
            var repeated: Program = []
            for _ in 0..<least { try append(body, to: &repeated) }
            if let most {
                for _ in least..<most { try append([.fork(body.count + 1)] + body, to: &repeated) }
            } else if least > 0 {
                try append([.fork(-body.count)], to: &repeated)
            } else {
                try append([.fork(body.count + 2)] + body + [.jump(-body.count - 1)], to: &repeated)
            }
            body = repeated
        }
        return body
    }

    private mutating func quantifier() throws(JSONError) -> (least: Int, most: Int?)? {
        if scanner.take("*") { return (0, nil) }
        if scanner.take("+") { return (1, nil) }
        if scanner.take("?") { return (0, 1) }
        if !scanner.take("{") { return nil }
        guard let least = scanner.digits() else { throw scanner.error("expected a count") }
        let most: Int? = scanner.take(",") ? scanner.digits() : least
        try scanner.expect("}")
        if let most, most < least { throw scanner.error("the counts are in the wrong order") }
        return (least, most)
    }

    /// Returns nil for a group that only sets flags.
    private mutating func atom() throws(JSONError) -> Program? {
        if scanner.take("(") { return try group() }
        if scanner.take("[") { return try bracketedSet() }
        if scanner.take(".") { return set(flags.dotMatchesNewline ? [] : [0x0A...0x0A], isNegated: true) }
        if scanner.take("^") { return [.assertion(flags.isMultiline ? .lineStart : .textStart)] }
        if scanner.take("$") { return [.assertion(flags.isMultiline ? .lineEnd : .textEnd)] }
        if scanner.take(word: "\\A") { return [.assertion(.textStart)] }
        if scanner.take(word: "\\z") { return [.assertion(.textEnd)] }
        if scanner.take(word: "\\B") { return [.assertion(.noWordBoundary)] }
        if scanner.take(word: "\\b{") || scanner.take(word: "\\<") || scanner.take(word: "\\>") {
            throw .unsupportedPattern("one-sided word boundaries")
        }
        if scanner.take(word: "\\b") { return [.assertion(.wordBoundary)] }
        if let ranges = try escapedClass() { return set(ranges, isNegated: false) }
        if try quantifier() != nil { throw scanner.error("nothing to repeat") }
        let literal: UInt32 = try character()
        return [.character(literal, flags.ignoresCase ? CharacterSet.otherCase(literal) : literal)]
    }

    private mutating func group() throws(JSONError) -> Program? {
        let outer: Flags = flags
        if scanner.take(word: "?P<") || scanner.take(word: "?<") {
            if !CharacterSet.isWord(UInt32(scanner.next)) { throw scanner.error("expected a name") }
            while !scanner.isAtEnd && !scanner.isAt(">") { scanner.offset += 1 }
            try scanner.expect(">")
        } else if scanner.take("?") {
            try readFlags()
            // These flags last until the end of the enclosing group.
            if scanner.take(")") { return nil }
            try scanner.expect(":")
        }
        depth += 1
        if depth > JSONLimits.pathDepthMax { throw .exceeded(.pathDepth, JSONLimits.pathDepthMax) }
        let program: Program = try alternatives()
        try scanner.expect(")")
        depth -= 1
        flags = outer
        return program
    }

    private mutating func readFlags() throws(JSONError) {
        var isOn: Bool = true
        while true {
            switch Unicode.Scalar(scanner.next) {
            case "-" where isOn: isOn = false
            case "i": flags.ignoresCase = isOn
            case "m": flags.isMultiline = isOn
            case "s": flags.dotMatchesNewline = isOn
            case "u", "U": break
            case "x", "R": throw .unsupportedPattern("the flags x and R")
            default: return
            }
            scanner.offset += 1
        }
    }

    // MARK: Characters

    private mutating func set(_ ranges: CharacterSet.Ranges, isNegated: Bool) -> Program {
        sets.append(CharacterSet(ranges: ranges, isNegated: isNegated, ignoresCase: flags.ignoresCase))
        return [.set(index: sets.count - 1)]
    }

    private mutating func bracketedSet() throws(JSONError) -> Program {
        let isNegated: Bool = scanner.take("^")
        var ranges: CharacterSet.Ranges = []
        // A bracket at the start stands for itself.
        while ranges.isEmpty || !scanner.take("]") {
            if let named = scanner.isAt("[") ? try posixClass() : try escapedClass() {
                ranges += named
                continue
            }
            if scanner.take("[") || scanner.take(word: "&&") || scanner.take(word: "~~") || scanner.take(word: "--") {
                throw .unsupportedPattern("nested classes and set operations")
            }
            let first: UInt32 = try character()
            var last: UInt32 = first
            if scanner.take("-") {
                if scanner.isAt("]") || scanner.isAt("-") { scanner.offset -= 1 } else { last = try character() }
            }
            if last < first { throw scanner.error("a range is in the wrong order") }
            ranges.append(first...last)
        }
        return set(ranges, isNegated: isNegated)
    }

    /// Reads a class such as `[:alpha:]`.
    private mutating func posixClass() throws(JSONError) -> CharacterSet.Ranges? {
        if !scanner.take(word: "[:") { return nil }
        let isNegated: Bool = scanner.take("^")
        let start: Int = scanner.offset
        while CharacterSet.isWord(UInt32(scanner.next)) { scanner.offset += 1 }
        let name: String = scanner.text.slice(start, scanner.offset - start).text
        guard scanner.take(word: ":]"), let ranges = CharacterSet.named(name, isNegated: isNegated) else {
            throw .unsupportedPattern("nested classes and set operations")
        }
        return ranges
    }

    /// Reads a class such as `\d`.
    private mutating func escapedClass() throws(JSONError) -> CharacterSet.Ranges? {
        if !scanner.take("\\") { return nil }
        let name: String
        switch Unicode.Scalar(lowercased(scanner.next)) {
        case "d": name = "digit"
        case "s": name = "space"
        case "w": name = "word"
        case "p": throw .unsupportedPattern("Unicode classes")
        default:
            scanner.offset -= 1
            return nil
        }
        defer { scanner.offset += 1 }
        return CharacterSet.named(name, isNegated: scanner.next < 0x61)
    }

    /// Reads a literal or escaped character.
    private mutating func character() throws(JSONError) -> UInt32 {
        let isEscaped: Bool = scanner.take("\\")
        guard let value = scanner.scalar() else { throw scanner.error("unexpected end") }
        if !isEscaped { return value }
        switch Unicode.Scalar(value) {
        case "a": return 0x07
        case "t": return 0x09
        case "n": return 0x0A
        case "v": return 0x0B
        case "f": return 0x0C
        case "r": return 0x0D
        case "x": return try codePoint(digits: 2)
        case "u": return try codePoint(digits: 4)
        case "U": return try codePoint(digits: 8)
        default:
            if value >= 0x80 || (CharacterSet.isWord(value) && value != 0x5F) { throw scanner.error("unknown escape") }
            return value
        }
    }

    /// Reads so many hexadecimal digits, or any number of them in braces.
    private mutating func codePoint(digits: Int) throws(JSONError) -> UInt32 {
        let hasBraces: Bool = scanner.take("{")
        var value: UInt32 = try scanner.hexDigits(hasBraces ? 1 : digits)
        if hasBraces {
            while value <= 0x10FFFF, let digit = scanner.hexDigit() { value = value << 4 | digit }
            try scanner.expect("}")
        }
        if Unicode.Scalar(value) == nil { throw scanner.error("not a character") }
        return value
    }
}
