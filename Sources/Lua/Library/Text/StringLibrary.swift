import Base

extension Library {
    /// The `string` library.
    package static let string = Library(
        "string",
        [
            ("byte", StringLibrary.byte), ("char", StringLibrary.char), ("dump", StringLibrary.dump),
            ("find", StringLibrary.find), ("format", StringLibrary.format),
            ("gmatch", StringLibrary.gmatch), ("gsub", StringLibrary.gsub), ("len", StringLibrary.len),
            ("lower", StringLibrary.lower), ("match", StringLibrary.match), ("rep", StringLibrary.rep),
            ("reverse", StringLibrary.reverse), ("sub", StringLibrary.sub), ("upper", StringLibrary.upper),
        ])
}

/// The string functions. This file has those that use no patterns.
enum StringLibrary {
    /// Converts a Lua string index, which counts from the end if it is negative, to a position that counts from 1.
    static func place(_ place: Int, in count: Int) -> Int { place >= 0 ? place : max(0, place &+ count + 1) }

    static func len(_ call: inout Call) throws(Failure) { call.push(try call.string(0).count) }

    static func sub(_ call: inout Call) throws(Failure) {
        let text = try call.string(0)
        let first = max(1, place(try call.integer(1), in: text.count))
        let last = min(text.count, place(try call.integer(2, default: -1), in: text.count))
        if first > last { return call.push(ByteView.empty) }
        if first == 1 && last == text.count { return call.push(Value(text)) }
        call.push(text.view.slice(first - 1, last - first + 1))
    }

    static func reverse(_ call: inout Call) throws(Failure) {
        try transform(&call) { from, to, count in
            for index in 0..<count { to[index] = from[count - 1 - index] }
        }
    }

    static func lower(_ call: inout Call) throws(Failure) {
        try transform(&call) { from, to, count in
            for index in 0..<count { to[index] = from[index] | (from[index] &- 0x41 < 26 ? 0x20 : 0) }
        }
    }

    static func upper(_ call: inout Call) throws(Failure) {
        try transform(&call) { from, to, count in
            for index in 0..<count { to[index] = from[index] & (from[index] &- 0x61 < 26 ? 0xDF : 0xFF) }
        }
    }

    /// Pushes a new string with the same length as the argument. `body` fills it in.
    @inline(__always)
    private static func transform(
        _ call: inout Call, _ body: (UnsafePointer<UInt8>, UnsafeMutablePointer<UInt8>, Int) -> Void
    ) throws(Failure) {
        let text = try call.string(0)
        if text.count > 4096 { try call.heap.requireMemory(forString: text.count) }
        call.heap.charge(bytes: text.count)
        let result = call.heap.makeString(count: text.count)
        body(
            (text.object + ByteString.bytesOffset).assumingMemoryBound(to: UInt8.self),
            (result.object + ByteString.bytesOffset).assumingMemoryBound(to: UInt8.self), text.count)
        call.push(Value(result))
    }

    static func rep(_ call: inout Call) throws(Failure) {
        let text = try call.string(0)
        let times = try call.integer(1)
        if times <= 0 || text.count == 0 { return call.push(ByteView.empty) }
        let (bytes, isTooLong) = text.count.multipliedReportingOverflow(by: times)
        try call.heap.requireMemory(forString: isTooLong ? .max : bytes)
        call.heap.charge(bytes: bytes)
        let result = call.heap.makeString(count: bytes)
        let start = result.object + ByteString.bytesOffset
        start.copyMemory(from: text.view.start, byteCount: text.count)
        // Double the filled part each time.
        var done = text.count
        while done < bytes {
            let more = min(done, bytes - done)
            (start + done).copyMemory(from: start, byteCount: more)
            done += more
        }
        call.push(Value(result))
    }

    /// The maximum number of stack values of a native function.
    private static let valuesMax = 8000

    static func byte(_ call: inout Call) throws(Failure) {
        let text = try call.string(0)
        let first = place(try call.integer(1, default: 1), in: text.count)
        let last = min(text.count, place(try call.integer(2, default: first), in: text.count))
        if last - max(first, 1) + 1 + call.count > valuesMax { throw .message("stack overflow (string slice too long)") }
        var index = max(first, 1)
        while index <= last {
            call.push(Int(text.view[index - 1]))
            index += 1
        }
    }

    static func char(_ call: inout Call) throws(Failure) {
        let result = call.heap.makeString(count: call.count)
        let bytes = (result.object + ByteString.bytesOffset).assumingMemoryBound(to: UInt8.self)
        for index in 0..<call.count {
            // If an argument is invalid, the partly filled string is never seen.
            bytes[index] = 0
            let code = Int32(truncatingIfNeeded: try call.integer(index))
            guard let byte = UInt8(exactly: code) else { throw .argument(index, "invalid value") }
            bytes[index] = byte
        }
        call.push(Value(result))
    }

    /// `string.dump` always fails, because the engine can't load binary chunks.
    static func dump(_ call: inout Call) throws(Failure) {
        _ = try call.functionValue(0)
        throw .message("unable to dump given function")
    }
}
