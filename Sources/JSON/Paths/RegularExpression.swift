import Base

/// A regular expression for the operator `=~`. A search follows all alternatives at once (Thompson, 1968), so its work is at most
/// the length of the text times that of the program.
struct RegularExpression {
    /// Offsets are relative, so a part of a program can be copied. The end of the program is a match.
    enum Instruction {
        /// Consumes one of two characters, which may be the same.
        case character(UInt32, UInt32)
        /// Consumes a character of `sets[index]`.
        case set(index: Int)
        /// Continues both with the next instruction and at the offset.
        case fork(Int)
        case jump(Int)
        case assertion(Assertion)
    }

    enum Assertion {
        case textStart, textEnd, lineStart, lineEnd, wordBoundary, noWordBoundary

        /// The characters are nil at the ends of the text.
        func holds(between previous: UInt32?, and next: UInt32?) -> Bool {
            switch self {
            case .textStart: previous == nil
            case .textEnd: next == nil
            case .lineStart: previous == nil || previous == 0x0A
            case .lineEnd: next == nil || next == 0x0A
            case .wordBoundary: CharacterSet.isWord(previous) != CharacterSet.isWord(next)
            case .noWordBoundary: CharacterSet.isWord(previous) == CharacterSet.isWord(next)
            }
        }
    }

    private let program: [Instruction]
    private let sets: [CharacterSet]

    var instructionCount: Int { program.count }

    /// Compiles a pattern in valid UTF-8. It is nil if the pattern is malformed, which in Redis just matches nothing.
    init?(_ pattern: ByteView, _ context: JSONContext) throws(JSONError) {
        if pattern.count > JSONLimits.pathBytesMax { throw .exceeded(.pathBytes, JSONLimits.pathBytesMax) }
        try context.charge(32 + 8 * pattern.count)
        var parser: PatternParser = PatternParser(pattern, context)
        do throws(JSONError) {
            program = try parser.program()
            sets = parser.sets
        } catch {
            if case .invalid = error { return nil }
            throw error
        }
    }

    /// Whether some part of `text`, which is valid UTF-8, matches.
    func isFound(in text: ByteView, _ context: JSONContext) throws(JSONError) -> Bool {
        try context.charge(24 + program.count / 8)
        var scanner: Scanner = Scanner(text, .text)
        // For each instruction, the offset in the text at which it ran last.
        var visited: [Int] = [Int](repeating: -1, count: program.count)
        var pending: [Int] = []
        var following: [Int] = []
        var previous: UInt32?
        while true {
            let offset: Int = scanner.offset
            let next: UInt32? = scanner.scalar()
            var steps: Int = 1
            // A match may begin at any character.
            pending.append(0)
            while let counter = pending.popLast() {
                if counter == program.count {
                    try context.charge(steps)
                    return true
                }
                if visited[counter] == offset { continue }
                visited[counter] = offset
                steps += 1
                switch program[counter] {
                case .character(let first, let second):
                    if next == first || next == second { following.append(counter + 1) }
                case .set(let index):
                    steps += sets[index].ranges.count / 4
                    if let next, sets[index].contains(next) { following.append(counter + 1) }
                case .fork(let distance):
                    pending.append(counter + 1)
                    pending.append(counter + distance)
                case .jump(let distance):
                    pending.append(counter + distance)
                case .assertion(let assertion):
                    if assertion.holds(between: previous, and: next) { pending.append(counter + 1) }
                }
            }
            try context.charge(steps)
            if next == nil { return false }
            previous = next
            swap(&pending, &following)
        }
    }
}
