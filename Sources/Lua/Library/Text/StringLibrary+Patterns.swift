import Base

/// `find`, `match` and `gmatch`.
///
/// A long search is split into steps, between which the machine may pause.
extension StringLibrary {
    /// The number of matching steps after which the machine gets a chance to pause.
    static let stepsPerPauseCheck = 1 << 20
    /// The value of `call.step` with which a search resumes inside a match. Step 1 resumes between two matches.
    private static let insideMatch: Int = 2

    static func find(_ call: inout Call) throws(Failure) { try search(&call, isFind: true) }

    static func match(_ call: inout Call) throws(Failure) { try search(&call, isFind: false) }

    private static func search(_ call: inout Call, isFind: Bool) throws(Failure) {
        let subject = try call.string(0).view
        let pattern = try call.string(1).view
        var start = min(max(place(try call.integer(2, default: 1), in: subject.count) - 1, 0), subject.count)
        if isFind && (call[3].isTruthy || !hasSpecials(pattern)) {
            call.heap.charge(bytes: subject.count - start + pattern.count)
            guard let found = try TextSearch.firstIndex(of: pattern, in: subject, from: start, call.heap) else {
                return call.push(Value.nil)
            }
            call.push(found + 1)
            return call.push(found + pattern.count)
        }
        if call.step > 0 { start = Int(call.kept(0).asNumber) }
        let isAnchored = !pattern.isEmpty && pattern[0] == UInt8(ascii: "^")
        var matcher = PatternMatcher(call.machine, subject: subject, pattern: isAnchored ? pattern.dropFirst(1) : pattern)
        defer { matcher.free() }
        if call.step == insideMatch { try matcher.resume(call.kept(1)) }
        while let place = isAnchored ? start : matcher.nextStart(start) {
            let end = try matcher.match(at: place)
            if end == PatternMatcher.paused {
                let saved: Value = try matcher.savedMatch()
                call.push(place)
                call.push(saved)
                return call.pause(step: insideMatch)
            }
            if end >= 0 {
                if isFind {
                    call.push(place + 1)
                    call.push(end)
                }
                return try matcher.pushCaptures(&call, from: place, to: end, wholeIfNone: !isFind)
            }
            start = place + 1
            if isAnchored || start > subject.count { break }
            if matcher.stepsTotal > stepsPerPauseCheck {
                call.push(start)
                return call.pause(step: 1)
            }
        }
        call.push(Value.nil)
    }

    /// Whether a pattern has special characters before its first zero byte, which ends a pattern.
    private static func hasSpecials(_ pattern: ByteView) -> Bool {
        for index in 0..<pattern.count {
            switch pattern[index] {
            case UInt8(ascii: "^"), UInt8(ascii: "$"), UInt8(ascii: "*"), UInt8(ascii: "+"), UInt8(ascii: "?"), UInt8(ascii: "."),
                UInt8(ascii: "("), UInt8(ascii: "["), UInt8(ascii: "%"), UInt8(ascii: "-"):
                return true
            case 0: return false
            default: continue
            }
        }
        return false
    }

    /// `string.gmatch`. The iterator is a closure of this same function that captures the subject, the pattern and the current
    /// position.
    static func gmatch(_ call: inout Call) throws(Failure) {
        if call.capturedCount == 3 { return try nextMatch(&call) }
        let subject = try call.string(0)
        let pattern = try call.string(1)
        call.push(call.closure(capturing: [Value(subject), Value(pattern), Value(0)]))
    }

    private static func nextMatch(_ call: inout Call) throws(Failure) {
        let subject = ByteString(call[captured: 0].address).view
        let pattern = ByteString(call[captured: 1].address).view
        var start = Int(call[captured: 2].asNumber)
        var matcher = PatternMatcher(call.machine, subject: subject, pattern: pattern)
        defer { matcher.free() }
        if call.step == insideMatch { try matcher.resume(call.kept(0)) }
        while let position = matcher.nextStart(start) {
            let end = try matcher.match(at: position)
            if end == PatternMatcher.paused {
                call[captured: 2] = Value(position)
                call.push(try matcher.savedMatch())
                return call.pause(step: insideMatch)
            }
            if end >= 0 {
                call[captured: 2] = Value(end == position ? end + 1 : end)
                return try matcher.pushCaptures(&call, from: position, to: end, wholeIfNone: true)
            }
            start = position + 1
            if matcher.stepsTotal > stepsPerPauseCheck {
                call[captured: 2] = Value(start)
                return call.pause(step: 1)
            }
        }
        // Record that the end was reached, so that further calls also find nothing.
        call[captured: 2] = Value(subject.count + 1)
    }
}

extension Call {
    /// Gives the machine a chance to pause or collect garbage, then calls this native function again with `step`. Pushed values
    /// are kept.
    mutating func pause(step: Int) { run(machine.state.pointee.rest, [], step: step) }
}

extension PatternMatcher {
    /// The value of a capture. If the pattern has no captures, index 0 is the whole match.
    func capture(_ index: Int, from start: Int, to end: Int, _ heap: Heap) throws(Failure) -> Value {
        if index >= captureCount {
            if index != 0 { throw .message("invalid capture index") }
            return try part(start, end - start, heap)
        }
        let capture = captures[index]
        if capture.count == Capture.place { return Value(Int(capture.start) + 1) }
        if capture.count == Capture.open { throw .message("unfinished capture") }
        return try part(Int(capture.start), Int(capture.count), heap)
    }

    /// Copies part of the subject into a string. It checks the limits, because there may be many captures, each as long as the
    /// subject.
    private func part(_ start: Int, _ count: Int, _ heap: Heap) throws(Failure) -> Value {
        if count > 4096 { try heap.requireMemory(forString: count) }
        let string = heap.makeString(subject.slice(start, count))
        try heap.requireInstructions()
        return Value(string)
    }

    /// Pushes the captures as results. If the pattern has none and `wholeIfNone` is set, pushes the whole match.
    func pushCaptures(_ call: inout Call, from start: Int, to end: Int, wholeIfNone: Bool) throws(Failure) {
        for index in 0..<(captureCount == 0 && wholeIfNone ? 1 : captureCount) {
            call.push(try capture(index, from: start, to: end, call.heap))
        }
    }
}
