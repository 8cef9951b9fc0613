import Base

/// `gsub`.
extension StringLibrary {
    /// The values of `call.step` with which `gsub` resumes.
    private enum Step {
        static let afterPause = 1
        static let afterCall = 2
        static let insideMatch = 3
    }

    static func gsub(_ call: inout Call) throws(Failure) {
        let subject = try call.string(0).view
        let pattern = try call.string(1).view
        let kind = call[2].kind
        let maximum = call[3].isNil ? subject.count + 1 : Int(Int32(truncatingIfNeeded: try call.integer(3)))
        if kind != .string && kind != .number && kind != .table && kind != .function {
            throw .argument(2, "string/function/table expected")
        }
        let isAnchored = !pattern.isEmpty && pattern[0] == UInt8(ascii: "^")
        let text =
            call.step == 0
            ? try TextBuilder(call.heap, isKept: kind == .function)
            : TextBuilder(call.heap, kept: call.kept(0), count: Int(call.kept(1).asNumber))
        var state = Substitution(
            replacement: kind == .number ? Value(try call.string(2)) : call[2], isAnchored: isAnchored, most: maximum,
            matcher: PatternMatcher(call.machine, subject: subject, pattern: isAnchored ? pattern.dropFirst(1) : pattern),
            text: text)
        defer { state.matcher.free() }
        if call.step > 0 {
            state.place = Int(call.kept(2).asNumber)
            state.matches = Int(call.kept(3).asNumber)
            state.end = Int(call.kept(4).asNumber)
        }
        do {
            if call.step == Step.insideMatch { try state.matcher.resume(call.kept(5)) }
            if call.step == Step.afterCall {
                try state.append(call.answer(0))
                if isAnchored { return try state.finish(&call) }
            }
            try substitute(&call, &state)
        } catch {
            state.text.free()
            throw error
        }
    }

    private static func substitute(_ call: inout Call, _ state: inout Substitution) throws(Failure) {
        let subject = state.matcher.subject
        let left = call.heap.instructionsLeft
        while state.matches < state.most {
            guard let next = state.isAnchored ? state.place : state.matcher.nextStart(state.place) else { break }
            if next > state.place {
                try state.text.append(subject.slice(state.place, next - state.place))
                state.place = next
            }
            state.end = try state.matcher.match(at: next)
            if state.end == PatternMatcher.paused {
                let saved: Value = try state.matcher.savedMatch()
                state.keep(&call)
                call.push(saved)
                return call.pause(step: Step.insideMatch)
            }
            if state.end >= 0 {
                state.matches += 1
                guard let value = try replacement(&call, &state) else { return }
                try state.append(value)
            } else if next < subject.count {
                try state.text.append(subject[next])
                state.place = next + 1
            } else {
                break
            }
            if state.isAnchored || state.place > subject.count { break }
            if call.heap.shouldPause(since: left) {
                state.keep(&call)
                return call.pause(step: Step.afterPause)
            }
        }
        try state.finish(&call)
    }

    /// The replacement for the match. `.true` if it is already appended; nil if a Lua function must be called first.
    private static func replacement(_ call: inout Call, _ state: inout Substitution) throws(Failure) -> Value? {
        let (start, end) = (state.place, state.end)
        if state.replacement.isString {
            try state.appendTemplate(ByteString(state.replacement.address).view)
            return .true
        }
        guard var table = state.replacement.table else {
            var captures: [Value] = []
            for index in 0..<max(state.matcher.captureCount, 1) {
                captures.append(try state.matcher.capture(index, from: start, to: end, call.heap))
            }
            state.keep(&call)
            call.run(state.replacement, captures, step: Step.afterCall)
            return nil
        }
        let key = try state.matcher.capture(0, from: start, to: end, call.heap)
        // Follow `__index` for a missing key, like an ordinary Lua table access.
        for _ in 0..<100 {
            let value = table.get(key, call.heap)
            guard value.isNil, let metatable = table.metatable else { return value }
            try call.charge(1)
            let handler = metatable.get(call.heap.makeString("__index"), call.heap)
            if handler.isNil { return value }
            guard let next = handler.table else {
                state.keep(&call)
                call.run(handler, [Value(table), key], step: Step.afterCall)
                return nil
            }
            table = next
        }
        throw .message("loop in gettable")
    }
}

/// A substitution in progress. Its state is saved on the Lua stack while a replacement function runs.
private struct Substitution {
    let replacement: Value
    let isAnchored: Bool
    /// The maximum number of matches to replace.
    let most: Int
    var matcher: PatternMatcher
    var text: TextBuilder
    /// The position at which the next search starts.
    var place = 0
    /// The number of matches so far.
    var matches = 0
    /// The end of the match that is being replaced.
    var end = 0

    /// Saves the state on the Lua stack.
    mutating func keep(_ call: inout Call) {
        let count = text.count
        call.push(text.keep())
        call.push(count)
        call.push(place)
        call.push(matches)
        call.push(end)
    }

    /// Appends a replacement (nil and false keep the match itself) and advances past the match.
    mutating func append(_ value: Value) throws(Failure) {
        let subject = matcher.subject
        if let string = value.string {
            try text.append(string.view)
        } else if let number = value.number {
            try text.append(number: number)
        } else if !value.isTruthy {
            try text.append(subject.slice(place, end - place))
        } else if !(value.bits == Value.true.bits && replacement.isString) {
            let name = ByteView(value.kind.name).text
            throw .text("invalid replacement value (a \(name))", text.heap)
        }
        if end > place {
            place = end
        } else {
            // After an empty match, copy one byte unchanged.
            if place < subject.count { try text.append(subject[place]) }
            place += 1
        }
    }

    /// Appends a replacement string, expanding "%1" to "%9" to the captures and "%0" to the whole match.
    mutating func appendTemplate(_ template: ByteView) throws(Failure) {
        // Charge for reading the template, which happens for every match even if the output is empty.
        text.heap.charge(bytes: template.count * 4)
        try text.heap.requireInstructions()
        var start = 0
        while let percent = template.firstIndex(of: UInt8(ascii: "%"), from: start) {
            try text.append(template.slice(start, percent - start))
            start = min(percent + 2, template.count)
            // After a trailing "%", Lua reads the string's terminating zero byte.
            let byte = percent + 1 < template.count ? template[percent + 1] : 0
            if !ASCIIClass.isDigit(byte) {
                try text.append(byte)
            } else if byte == UInt8(ascii: "0") {
                try text.append(matcher.subject.slice(place, end - place))
            } else {
                try appendCapture(Int(byte) - 0x31)
            }
        }
        try text.append(template.dropFirst(start))
    }

    private mutating func appendCapture(_ index: Int) throws(Failure) {
        if index < matcher.captureCount, matcher.captures[index].count >= 0 {
            let capture = matcher.captures[index]
            return try text.append(matcher.subject.slice(Int(capture.start), Int(capture.count)))
        }
        let value = try matcher.capture(index, from: place, to: end, text.heap)
        if let number = value.number {
            try text.append(number: number)
        } else {
            try text.append(matcher.subject.slice(place, end - place))
        }
    }

    /// Appends the rest of the subject and pushes the results.
    mutating func finish(_ call: inout Call) throws(Failure) {
        if place < matcher.subject.count { try text.append(matcher.subject.dropFirst(place)) }
        let string = try text.finish()
        call.push(Value(string))
        call.push(matches)
    }
}
