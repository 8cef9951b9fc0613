import Base

/// Matches Lua's patterns by backtracking, with an explicit stack whose depth is bounded by the pattern's length. Every step is
/// charged to the run. A long match returns `paused`, and a new matcher continues it from `savedMatch`.
struct PatternMatcher {
    /// The maximum number of captures in a pattern.
    static let capturesMax = 32
    /// The step limit for one match if `Limits.pausesMatches` is off. That is a few tenths of a second, during which the machine
    /// can't pause.
    static let stepsMax = 1 << 23
    /// The result of a match that is not finished yet.
    static let paused: Int = -2

    /// A captured substring of the *subject*, the string being searched.
    struct Capture {
        /// The length that marks a capture that is not closed yet.
        static let open: Int32 = -1
        /// The length that marks a position capture, `()`.
        static let place: Int32 = -2

        var start: Int32 = 0
        var count: Int32 = 0
    }

    /// A backtracking point: what to do when the current attempt fails.
    private struct Alternative {
        enum Kind: UInt8 {
            /// Discard the newest capture.
            case unopen
            /// Reopen the capture whose index is in `subject`.
            case unclose
            /// Continue with `item` at position `subject`.
            case skip
            /// Retry with one repetition fewer than `count` from `subject`, then continue with `item`.
            case fewer
            /// Match one more byte with the non-greedy `item`.
            case more
        }

        var subject: Int32 = 0
        var count: Int32 = 0
        var item: Int32 = 0
        var kind: Kind
    }

    private let machine: Machine
    private let stepsMax: Int
    /// A match pauses at its first backtracking point after this many steps.
    private let stepsPerPause: Int
    /// The positions in the subject and the pattern at which a paused match continues.
    private var resumption: (place: Int, item: Int)?
    let subject: ByteView
    let pattern: ByteView
    /// The byte that every match begins with, or -1.
    private let firstByte: Int
    /// If `firstByte` is -1: a bitmap of the bytes that a match can begin with, once it has been computed.
    private var firstBytes: InlineArray<4, UInt64>?
    /// The number of start positions tried without `firstBytes`.
    private var blindAttempts = 0
    /// After this many attempts, computing `firstBytes` pays off.
    private static let blindAttemptsMax = 32
    /// The total steps of all matches by this matcher.
    private(set) var stepsTotal = 0
    private var steps = 0
    private var stepsLimit = 0
    /// The captures of the last match.
    private(set) var captures = InlineArray<32, Capture>(repeating: Capture())
    private(set) var captureCount = 0
    private var alternatives: UnsafeMutablePointer<Alternative>?
    private var alternativeCount = 0
    private var alternativeCapacity = 0

    /// `pattern` must not include the `^` anchor, and ends at its first zero byte. Call `free` when the matcher is no longer
    /// needed.
    init(_ machine: Machine, subject: ByteView, pattern: ByteView) {
        self.machine = machine
        let pauses: Bool = machine.heap.state.pointee.limits.pausesMatches
        stepsMax = pauses ? .max : PatternMatcher.stepsMax
        stepsPerPause = pauses ? StringLibrary.stepsPerPauseCheck : .max
        self.subject = subject
        self.pattern = pattern.slice(0, pattern.firstIndex(of: 0) ?? pattern.count)
        firstByte = PatternMatcher.firstByte(self.pattern)
        machine.heap.charge(bytes: pattern.count)
    }

    /// The bytes matched by the pattern's first item, if that is a mandatory class or set. A malformed item gives nil here and an
    /// error later.
    private static func firstBytes(_ pattern: ByteView, _ heap: Heap) -> InlineArray<4, UInt64>? {
        if pattern.isEmpty { return nil }
        if pattern[0] == UInt8(ascii: "%") {
            if pattern.count < 2 || !ASCIIClass.isLetter(pattern[1]) { return nil }
            if pattern[1] == UInt8(ascii: "b") || pattern[1] == UInt8(ascii: "f") { return nil }
        } else if pattern[0] != UInt8(ascii: "[") {
            return nil
        }
        guard let item = try? PatternItem(pattern, at: 0), item.setCost < 8 else { return nil }
        heap.charge(steps: 256 * (1 + item.setCost))
        switch item.end < pattern.count ? pattern[item.end] : 0 {
        case UInt8(ascii: "*"), UInt8(ascii: "?"), UInt8(ascii: "-"): return nil
        default: return item.members
        }
    }

    private static func firstByte(_ pattern: ByteView) -> Int {
        if pattern.isEmpty { return -1 }
        switch pattern[0] {
        case UInt8(ascii: "("), UInt8(ascii: ")"), UInt8(ascii: "%"), UInt8(ascii: "["), UInt8(ascii: "."), UInt8(ascii: "$"):
            return -1
        default: break
        }
        if pattern.count > 1,
            pattern[1] == UInt8(ascii: "*") || pattern[1] == UInt8(ascii: "?") || pattern[1] == UInt8(ascii: "-")
        {
            return -1
        }
        return Int(pattern[0])
    }

    /// The first position at or after `start` where a match can begin; nil if there is none.
    @inline(__always)
    mutating func nextStart(_ start: Int) -> Int? {
        if start > subject.count { return nil }
        if firstByte < 0 {
            blindAttempts += 1
            if blindAttempts == PatternMatcher.blindAttemptsMax { firstBytes = PatternMatcher.firstBytes(pattern, machine.heap) }
            guard let firstBytes else { return start }
            var position = start
            while position < subject.count, !PatternItem.contains(firstBytes, subject[position]) { position += 1 }
            machine.heap.charge(bytes: (position - start) * 4)
            return position < subject.count ? position : nil
        }
        let found = subject.firstIndex(of: UInt8(truncatingIfNeeded: firstByte), from: start)
        machine.heap.charge(bytes: (found ?? subject.count) - start)
        return found
    }

    /// Frees the backtracking stack.
    func free() {
        guard let alternatives else { return }
        machine.heap.state.pointee.allocator.deallocate(
            alternatives, alternativeCapacity * MemoryLayout<Alternative>.stride)
    }

    /// Matches the pattern against the subject at `start`. Returns the end of the match, -1 if it fails, or `paused`.
    mutating func match(at start: Int) throws(Failure) -> Int {
        steps = 0
        stepsLimit = min(machine.heap.instructionsLeft, stepsMax)
        defer {
            machine.heap.state.pointee.allocator.budget -= steps
            stepsTotal += steps
        }
        var position = start
        var item = 0
        if let resumption {
            (position, item) = resumption
            self.resumption = nil
        } else {
            captureCount = 0
            alternativeCount = 0
        }
        while item < pattern.count {
            let byte = pattern[item]
            let fits: Bool
            try spend(1)
            switch byte {
            case UInt8(ascii: "("): fits = try openCapture(position, &item)
            case UInt8(ascii: ")"): fits = try closeCapture(position, &item)
            case UInt8(ascii: "$") where item + 1 == pattern.count:
                item += 1
                fits = position == subject.count
            case UInt8(ascii: "%") where item + 1 < pattern.count:
                switch pattern[item + 1] {
                case UInt8(ascii: "b"): fits = try matchBalanced(&position, &item)
                case UInt8(ascii: "f"): fits = try matchFrontier(position, &item)
                case UInt8(ascii: "0")...UInt8(ascii: "9"): fits = try matchCapture(&position, &item)
                default: fits = try matchSingle(&position, &item)
                }
            default: fits = try matchSingle(&position, &item)
            }
            if fits { continue }
            if !(try backtrack(&position, &item)) { return -1 }
            if steps > stepsPerPause {
                resumption = (position, item)
                return PatternMatcher.paused
            }
        }
        return position
    }

    /// The state of a paused match as a string, which can stay on the Lua stack.
    @inline(never)
    func savedMatch() throws(Failure) -> Value {
        guard let resumption else { unreachable("only a paused match is saved") }
        let byteCount: Int = 4 * (3 + 2 * captureCount + 4 * alternativeCount)
        try machine.heap.requireMemory(forString: byteCount)
        let bytes = ByteBuffer(capacity: byteCount)
        for number in [resumption.place, resumption.item, captureCount] { bytes.append(integer: Int32(number)) }
        for index in 0..<captureCount {
            bytes.append(integer: captures[index].start)
            bytes.append(integer: captures[index].count)
        }
        for index in 0..<alternativeCount {
            let one: Alternative = alternatives.unsafelyUnwrapped[index]
            for number in [one.subject, one.count, one.item, Int32(one.kind.rawValue)] { bytes.append(integer: number) }
        }
        return withExtendedLifetime(bytes) { Value(machine.heap.makeString(bytes.view)) }
    }

    /// Makes the next call of `match` continue a saved match.
    @inline(never)
    mutating func resume(_ saved: Value) throws(Failure) {
        let bytes: ByteView = ByteString(saved.address).view
        var offset: Int = 0
        func next() -> Int32 {
            defer { offset += 4 }
            return bytes.integer(at: offset, as: Int32.self)
        }
        resumption = (Int(next()), Int(next()))
        captureCount = Int(next())
        for index in 0..<captureCount { captures[index] = Capture(start: next(), count: next()) }
        while offset < bytes.count {
            let (subject, count, item) = (next(), next(), next())
            guard let kind = Alternative.Kind(rawValue: UInt8(next())) else { unreachable("a saved match can be decoded") }
            try push(Alternative(subject: subject, count: count, item: item, kind: kind))
        }
    }

    @inline(__always)
    private mutating func spend(_ count: Int) throws(Failure) {
        steps += count
        if steps > stepsLimit { throw exhausted }
    }

    private var exhausted: Failure {
        stepsLimit < stepsMax ? .limit(.instructions) : .message("pattern too complex")
    }

    @inline(__always)
    private mutating func push(_ alternative: Alternative) throws(Failure) {
        if alternativeCount == alternativeCapacity { try growAlternatives() }
        alternatives.unsafelyUnwrapped[alternativeCount] = alternative
        alternativeCount += 1
    }

    @inline(never)
    private mutating func growAlternatives() throws(Failure) {
        let stride = MemoryLayout<Alternative>.stride
        let larger = max(32, alternativeCapacity * 2)
        if larger > 4096 { try machine.heap.requireMemory(forString: larger * stride) }
        let fresh = machine.heap.state.pointee.allocator.allocate(larger * stride).bindMemory(
            to: Alternative.self, capacity: larger)
        if let alternatives { fresh.update(from: alternatives, count: alternativeCount) }
        free()
        alternatives = fresh
        alternativeCapacity = larger
    }

    // MARK: captures

    private mutating func openCapture(_ position: Int, _ item: inout Int) throws(Failure) -> Bool {
        let isPositionCapture = item + 1 < pattern.count && pattern[item + 1] == UInt8(ascii: ")")
        if captureCount == PatternMatcher.capturesMax { throw .message("too many captures") }
        captures[captureCount] = Capture(start: Int32(position), count: isPositionCapture ? Capture.place : Capture.open)
        captureCount += 1
        try push(Alternative(kind: .unopen))
        item += isPositionCapture ? 2 : 1
        return true
    }

    private mutating func closeCapture(_ position: Int, _ item: inout Int) throws(Failure) -> Bool {
        var last = captureCount - 1
        while last >= 0, captures[last].count != Capture.open { last -= 1 }
        if last < 0 { throw .message("invalid pattern capture") }
        captures[last].count = Int32(position) - captures[last].start
        try push(Alternative(subject: Int32(last), kind: .unclose))
        item += 1
        return true
    }

    // MARK: items

    /// Matches a single-byte item with its optional quantifier: `*`, `+`, `-` or `?`.
    @inline(__always)
    private mutating func matchSingle(_ position: inout Int, _ start: inout Int) throws(Failure) -> Bool {
        let item = try PatternItem(pattern, at: start)
        if item.setCost > 0 { try spend(item.setCost) }
        switch item.end < pattern.count ? pattern[item.end] : 0 {
        case UInt8(ascii: "*"): return try matchMost(item, least: 0, &position, &start)
        case UInt8(ascii: "+"): return try matchMost(item, least: 1, &position, &start)
        case UInt8(ascii: "-"):
            try push(Alternative(subject: Int32(position), item: Int32(start), kind: .more))
            start = item.end + 1
            return true
        case UInt8(ascii: "?"):
            start = item.end + 1
            if position < subject.count, item.matches(subject[position]) {
                try push(Alternative(subject: Int32(position), item: Int32(start), kind: .skip))
                position += 1
            }
            return true
        default:
            if position == subject.count || !item.matches(subject[position]) { return false }
            position += 1
            start = item.end
            return true
        }
    }

    private mutating func matchMost(
        _ item: PatternItem, least: Int, _ position: inout Int, _ start: inout Int
    ) throws(Failure) -> Bool {
        let end = item.end(of: subject, from: position)
        try spend((end - position) >> 3 + min(end - position, PatternItem.testsMax) * item.setCost)
        if end - position < least { return false }
        start = item.end + 1
        if end - position > least && start < pattern.count {
            try push(
                Alternative(
                    subject: Int32(position + least), count: Int32(end - position - least), item: Int32(start), kind: .fewer))
        }
        position = end
        return true
    }

    /// Backtracks to the most recent untried alternative. Returns false if none is left.
    private mutating func backtrack(_ position: inout Int, _ item: inout Int) throws(Failure) -> Bool {
        while alternativeCount > 0 {
            alternativeCount -= 1
            let last = alternatives.unsafelyUnwrapped + alternativeCount
            let subjectOffset = Int(last.pointee.subject)
            switch last.pointee.kind {
            case .unopen: captureCount -= 1
            case .unclose: captures[subjectOffset].count = Capture.open
            case .skip:
                (position, item) = (subjectOffset, Int(last.pointee.item))
                return true
            case .fewer:
                try spend(1)
                let count = Int(last.pointee.count) - 1
                (position, item) = (subjectOffset + count, Int(last.pointee.item))
                if count > 0 {
                    last.pointee.count = Int32(count)
                    alternativeCount += 1
                }
                return true
            case .more:
                try spend(1)
                let single = try PatternItem(pattern, at: Int(last.pointee.item))
                if single.setCost > 0 { try spend(single.setCost) }
                if subjectOffset == subject.count || !single.matches(subject[subjectOffset]) { continue }
                last.pointee.subject += 1
                alternativeCount += 1
                (position, item) = (subjectOffset + 1, single.end + 1)
                return true
            }
        }
        return false
    }

    /// `%bxy`: matches from an x to the y that balances it.
    private mutating func matchBalanced(_ position: inout Int, _ item: inout Int) throws(Failure) -> Bool {
        if item + 3 >= pattern.count { throw .message("unbalanced pattern") }
        let (open, close) = (pattern[item + 2], pattern[item + 3])
        if position == subject.count || subject[position] != open { return false }
        var depth = 1
        var end = position + 1
        while end < subject.count {
            let byte = subject[end]
            end += 1
            if byte == close {
                depth -= 1
                if depth == 0 { break }
            } else if byte == open {
                depth += 1
            }
        }
        try spend((end - position) >> 2)
        if depth > 0 { return false }
        position = end
        item += 4
        return true
    }

    /// `%f[set]`: matches between a byte outside the set and a byte in it. Both ends of the subject count as a zero byte.
    private mutating func matchFrontier(_ position: Int, _ item: inout Int) throws(Failure) -> Bool {
        if item + 2 >= pattern.count || pattern[item + 2] != UInt8(ascii: "[") {
            throw .message("missing '[' after '%f' in pattern")
        }
        let set = try PatternItem(pattern, at: item + 2)
        try spend(2 * set.setCost)
        item = set.end
        return !set.matches(position == 0 ? 0 : subject[position - 1])
            && set.matches(position < subject.count ? subject[position] : 0)
    }

    /// `%1` to `%9`: a back-reference, which matches the text of an earlier capture.
    private mutating func matchCapture(_ position: inout Int, _ item: inout Int) throws(Failure) -> Bool {
        let index = Int(pattern[item + 1]) - 0x31
        if index < 0 || index >= captureCount || captures[index].count == Capture.open {
            throw .message("invalid capture index")
        }
        let (start, count) = (Int(captures[index].start), Int(captures[index].count))
        // A position capture has no bytes to match.
        if count < 0 || subject.count - position < count { return false }
        try spend(count >> 4)
        if !subject.slice(start, count).equals(subject.slice(position, count)) { return false }
        position += count
        item += 2
        return true
    }
}
