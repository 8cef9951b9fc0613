import Base

/// Writes replies into a connection's output, in the protocol version of the connection.
///
/// In RESP2, the RESP3-only types are written as Redis writes them: maps, sets and push messages as arrays, doubles and big
/// numbers as bulk strings, booleans as 0 and 1, nulls as a null bulk string.
///
/// This is a small value type, so pass it by value. Views passed to it must not point into the output buffer. The writer does not
/// retain the buffer, so the caller must keep that alive.
package struct ReplyWriter {
    /// The output buffer. A discarding writer uses a shared dummy buffer that stays empty.
    let buffer: ByteBuffer.End
    /// The RESP version to write.
    package let version: RESPVersion
    /// Whether the output is stored to be sent later in either RESP version (`replies(shaped:)`). It is then RESP3, with marks on
    /// the aggregates that the two versions nest differently.
    let isVersionNeutral: Bool
    /// Whether all replies are dropped instead of written (`CLIENT REPLY OFF` and `SKIP`).
    package var discards: Bool {
        didSet { check(discards || !oldValue, "a writer that discards never starts writing again") }
    }

    /// The dummy buffer of discarding writers. Nothing is ever written to it, so all threads can share it.
    nonisolated(unsafe) private static let nowhere = ByteBuffer(capacity: 16)

    /// Creates a writer that appends to `buffer`.
    package init(_ buffer: ByteBuffer, version: RESPVersion = .two, discards: Bool = false) {
        self.init(buffer.end, version: version, discards: discards)
    }

    /// The same without retaining the buffer for the call.
    package init(_ buffer: ByteBuffer.End, version: RESPVersion, discards: Bool) {
        self.buffer = discards ? ReplyWriter.nowhere.end : buffer
        self.version = version
        isVersionNeutral = false
        self.discards = discards
    }

    /// A writer for replies that are stored for both RESP versions.
    package init(versionNeutralIn buffer: ByteBuffer) {
        self.buffer = buffer.end
        version = .three
        isVersionNeutral = true
        discards = false
    }

    /// Allows `bytes` more than the buffer's growth limit (`ByteBuffer.limitGrowth`).
    package func raiseLimit(by bytes: Int) { if !discards { buffer.raiseLimit(by: bytes) } }

    /// Allocates the memory for a large reply at once. Growing step by step would briefly take twice as much.
    package func reserve(_ bytes: Int) { if bytes > 64 << 10 && !discards { _ = buffer.reserve(bytes + 4096) } }

    /// Whether everything written since the buffer's growth limit was set is still there.
    package var isWithinLimit: Bool { buffer.admits(0) }

    /// The bytes in the buffer, including earlier replies.
    package var bufferedBytes: Int { buffer.count }

    /// Removes what was written since `bufferedBytes` had this value.
    package func retract(to count: Int) { if !discards { buffer.retract(to: count) } }

    // MARK: strings and errors

    /// `+OK`.
    package func ok() { preformatted("+OK\r\n") }

    /// A simple string (status). The text must not contain CR or LF.
    package func simple(_ text: StaticString) { line(UInt8(ascii: "+"), ByteView(text)) }

    /// A simple string (status). Line ends become spaces.
    package func simple(_ text: ByteView) { line(UInt8(ascii: "+"), text) }

    /// An error. The text is an uppercase code, a space and a message, as in "ERR syntax error".
    package func error(_ text: StaticString) { line(UInt8(ascii: "-"), ByteView(text)) }

    /// An error from bytes. As in Redis, trailing CR and LF bytes are removed, and any others become spaces.
    package func error(_ text: ByteView) {
        var count = text.count
        while count > 0, text[count - 1] == ASCII.carriageReturn || text[count - 1] == ASCII.lineFeed { count -= 1 }
        line(UInt8(ascii: "-"), text.slice(0, count))
    }

    /// An error from a string built at run time; see `error(_:)`.
    package func error(text: String) {
        var copy = text
        copy.withUTF8 { error(ByteView(UnsafeRawBufferPointer($0))) }
    }

    /// A binary-safe bulk string.
    package func bulk(_ bytes: ByteView) {
        if discards { return }
        guard isIndex(bytes.count, below: 100) else { return longBulk(bytes) }
        let headerBytes = bytes.count < 10 ? 4 : 5
        let space = buffer.extend(by: headerBytes + bytes.count + 2)
        let (tens, ones) = UInt8(truncatingIfNeeded: bytes.count).quotientAndRemainder(dividingBy: 10)
        space.storeBytes(of: UInt8(ascii: "$"), as: UInt8.self)
        // For a one-digit length, the ones digit overwrites this byte.
        space.storeBytes(of: 0x30 | tens, toByteOffset: 1, as: UInt8.self)
        let content = space + headerBytes
        (content - 3).storeBytes(of: 0x30 | ones, as: UInt8.self)
        (content - 2).storeBytes(of: lineEnd.littleEndian, as: UInt16.self)
        (content + bytes.count).storeBytes(of: lineEnd.littleEndian, as: UInt16.self)
        content.copyMemory(from: bytes.start, byteCount: bytes.count)
    }

    @inline(never)
    private func longBulk(_ bytes: ByteView) {
        if !buffer.admits(bytes.count) { return }
        let space = buffer.reserve(bytes.count + 26)
        let start = header(space, 0, UInt8(ascii: "$"), UInt64(bytes.count))
        copy(bytes, to: space, at: start)
        space.storeBytes(of: lineEnd.littleEndian, toByteOffset: start + bytes.count, as: UInt16.self)
        buffer.commit(start + bytes.count + 2)
    }

    /// A bulk string from a literal.
    package func bulk(_ text: StaticString) { bulk(ByteView(text)) }

    /// A bulk string from a string built at run time. Not for hot paths.
    package func bulk(text: String) {
        var copy = text
        copy.withUTF8 { bulk(ByteView(UnsafeRawBufferPointer($0))) }
    }

    /// A bulk string that holds the decimal digits of `value`.
    package func bulk(decimal value: Int64) {
        if discards { return }
        let space = buffer.reserve(48)
        let digits = decimalDigitCount(value.magnitude) + (value < 0 ? 1 : 0)
        let start = header(space, 0, UInt8(ascii: "$"), UInt64(digits))
        let end = decimal(space, start, value)
        space.storeBytes(of: lineEnd.littleEndian, toByteOffset: end, as: UInt16.self)
        buffer.commit(end + 2)
    }

    /// A verbatim string with a three-letter format, such as "txt" or "mkd". In RESP2 it is a bulk string without the format.
    package func verbatim(_ text: ByteView, format: StaticString = "txt") {
        if version == .two { return bulk(text) }
        check(format.utf8CodeUnitCount == 3, "a verbatim string's format has three letters")
        if discards || !buffer.admits(text.count) { return }
        let space = buffer.reserve(text.count + 32)
        let start = header(space, 0, UInt8(ascii: "="), UInt64(text.count + 4))
        copy(ByteView(format), to: space, at: start)
        space.storeBytes(of: UInt8(ascii: ":"), toByteOffset: start + 3, as: UInt8.self)
        copy(text, to: space, at: start + 4)
        let end = start + 4 + text.count
        space.storeBytes(of: lineEnd.littleEndian, toByteOffset: end, as: UInt16.self)
        buffer.commit(end + 2)
    }

    // MARK: numbers

    /// An integer.
    package func integer(_ value: Int64) {
        if value == 0 { return preformatted(":0\r\n") }
        if value == 1 { return preformatted(":1\r\n") }
        if discards { return }
        let space = buffer.reserve(24)
        space.storeBytes(of: UInt8(ascii: ":"), toByteOffset: 0, as: UInt8.self)
        let end = decimal(space, 1, value)
        space.storeBytes(of: lineEnd.littleEndian, toByteOffset: end, as: UInt16.self)
        buffer.commit(end + 2)
    }

    /// An integer from a count.
    package func integer(_ value: Int) { integer(Int64(value)) }

    /// A floating-point number, formatted as in Redis. In RESP2 it is a bulk string.
    package func double(_ value: Double) {
        if discards { return }
        withText(of: value) { if version == .two { bulk($0) } else { line(UInt8(ascii: ","), $0) } }
    }

    /// True or false; 1 or 0 in RESP2.
    package func boolean(_ value: Bool) {
        if version == .two { return preformatted(value ? ":1\r\n" : ":0\r\n") }
        preformatted(value ? "#t\r\n" : "#f\r\n")
    }

    /// An integer of any size, from its decimal digits; a bulk string in RESP2.
    package func bigNumber(_ digits: ByteView) {
        if version == .two { bulk(digits) } else { line(UInt8(ascii: "("), digits) }
    }

    // MARK: nulls

    /// A missing value. In RESP2 it is a null bulk string.
    package func null() { if version == .two { preformatted("$-1\r\n") } else { preformatted("_\r\n") } }

    /// A missing list, as after a blocking command's timeout or an aborted EXEC. In RESP2 it is a null array.
    package func nullArray() {
        if version == .two || isVersionNeutral { preformatted("*-1\r\n") } else { preformatted("_\r\n") }
    }

    // MARK: aggregates: the header; the elements are written next

    /// The header of an array of `count` elements.
    package func array(_ count: Int) { aggregate(UInt8(ascii: "*"), count) }

    /// The header of a map of `pairs` pairs; an array of twice as many elements in RESP2.
    package func map(_ pairs: Int) {
        if version == .two { array(pairs * 2) } else { aggregate(UInt8(ascii: "%"), pairs) }
    }

    /// The header of a set; an array in RESP2.
    package func set(_ count: Int) { aggregate(UInt8(ascii: version == .two ? "*" : "~"), count) }

    /// The header of a push message; an array in RESP2.
    package func push(_ count: Int) { aggregate(UInt8(ascii: version == .two ? "*" : ">"), count) }

    /// The header of `count` pairs. Start each one with `pair()`. Pairs are nested arrays in RESP3 and flattened in RESP2.
    package func pairs(_ count: Int) {
        if version == .two { return array(count * 2) }
        aggregate(UInt8(ascii: isVersionNeutral ? ">" : "*"), count)
    }

    /// Begins one pair of `pairs(_:)`. Its two elements follow.
    package func pair() {
        if version == .three { aggregate(UInt8(ascii: isVersionNeutral ? ">" : "*"), 2) }
    }

    /// The header of a map with `count` entries. Start each one with `keyed()`. In RESP2 the map is an array of pairs.
    func keyed(_ count: Int) {
        aggregate(UInt8(ascii: isVersionNeutral ? ">" : version == .two ? "*" : "%"), count)
    }

    /// Begins one entry of `keyed(_:)`. Its key and value follow.
    package func keyed() {
        if isVersionNeutral { aggregate(UInt8(ascii: "%"), 1) } else if version == .two { array(2) }
    }

    /// Writes a reply whose structure depends on the RESP version. A version-neutral writer stores both forms, as two bulk strings
    /// under a mark. That needs cluster version 7.
    package func byVersion(_ write: (ReplyWriter) -> Void) {
        if !isVersionNeutral { return write(self) }
        aggregate(UInt8(ascii: ">"), 2)
        for version in [RESPVersion.two, .three] {
            let form: ByteBuffer = ByteBuffer()
            write(ReplyWriter(form, version: version))
            withExtendedLifetime(form) { bulk(form.view) }
        }
    }

    /// Appends a complete reply that is already encoded in the connection's RESP version.
    package func preformatted(_ reply: StaticString) {
        if discards { return }
        buffer.append(ByteView(reply))
    }

    /// Appends complete replies that are already encoded in the connection's RESP version.
    package func preformatted(_ replies: ByteView) {
        if discards || !buffer.admits(replies.count) { return }
        buffer.append(replies)
    }

    // MARK: helpers

    private func aggregate(_ marker: UInt8, _ count: Int) {
        check(count >= 0, "an aggregate has no negative length")
        if discards { return }
        if count < 10 { return buffer.extend(by: 4).storeBytes(of: shortHeader(marker, UInt32(count)), as: UInt32.self) }
        let space = buffer.reserve(24)
        buffer.commit(header(space, 0, marker, UInt64(count)))
    }

    /// Writes a marker, the text with line ends replaced by spaces, and a line end.
    private func line(_ marker: UInt8, _ text: ByteView) {
        if discards || !buffer.admits(text.count) { return }
        let space = buffer.reserve(text.count + 3)
        space.storeBytes(of: marker, toByteOffset: 0, as: UInt8.self)
        copy(text, to: space, at: 1)
        for index in 1..<text.count + 1 {
            let byte = space.load(fromByteOffset: index, as: UInt8.self)
            if byte == ASCII.carriageReturn || byte == ASCII.lineFeed {
                space.storeBytes(of: ASCII.space, toByteOffset: index, as: UInt8.self)
            }
        }
        space.storeBytes(of: lineEnd.littleEndian, toByteOffset: text.count + 1, as: UInt16.self)
        buffer.commit(text.count + 3)
    }
}

/// Packs a type marker, one digit, CR and LF into a word, so that a single store writes the header.
@inline(__always)
private func shortHeader(_ marker: UInt8, _ digit: UInt32) -> UInt32 {
    (UInt32(marker) | (0x30 + digit) << 8 | UInt32(lineEnd) << 16).littleEndian
}

/// Writes a marker, a length and a line end at `offset` (at most 23 bytes); returns the offset after them.
@inline(__always)
func header(_ room: UnsafeMutableRawBufferPointer, _ offset: Int, _ marker: UInt8, _ length: UInt64) -> Int {
    check(room.count - offset >= 23, "the header fits the reserved space")
    if length < 10 {
        room.storeBytes(of: shortHeader(marker, UInt32(length)), toByteOffset: offset, as: UInt32.self)
        return offset + 4
    }
    room.storeBytes(of: marker, toByteOffset: offset, as: UInt8.self)
    let end = decimal(room, offset + 1, magnitude: length)
    room.storeBytes(of: lineEnd.littleEndian, toByteOffset: end, as: UInt16.self)
    return end + 2
}

/// Writes decimal digits at `offset` (at most 20 bytes); returns the offset after them.
@inline(__always)
func decimal(_ room: UnsafeMutableRawBufferPointer, _ offset: Int, _ value: Int64) -> Int {
    if value >= 0 { return decimal(room, offset, magnitude: UInt64(value)) }
    room.storeBytes(of: ASCII.minus, toByteOffset: offset, as: UInt8.self)
    return decimal(room, offset + 1, magnitude: value.magnitude)
}

/// Writes decimal digits at `offset` (at most 20 bytes); returns the offset after them.
@inline(__always)
func decimal(_ room: UnsafeMutableRawBufferPointer, _ offset: Int, magnitude: UInt64) -> Int {
    let end = offset + decimalDigitCount(magnitude)
    check(end <= room.count, "the digits fit the reserved space")
    var rest = magnitude
    var position = end
    // Two digits at a time.
    while rest >= 10 {
        position -= 2
        let (quotient, pair) = rest.quotientAndRemainder(dividingBy: 100)
        let (tens, ones) = pair.quotientAndRemainder(dividingBy: 10)
        let digits = 0x3030 + UInt16(truncatingIfNeeded: tens) + UInt16(truncatingIfNeeded: ones) << 8
        room.storeBytes(of: digits.littleEndian, toByteOffset: position, as: UInt16.self)
        rest = quotient
    }
    // One digit remains if the digit count is odd, which includes the number zero.
    if position > offset {
        room.storeBytes(of: 0x30 + UInt8(truncatingIfNeeded: rest), toByteOffset: position - 1, as: UInt8.self)
    }
    return end
}

/// Copies `bytes` to `offset`. The destination must be large enough.
@inline(__always)
func copy(_ bytes: ByteView, to room: UnsafeMutableRawBufferPointer, at offset: Int) {
    check(offset >= 0 && offset <= room.count - bytes.count, "the copied bytes fit the reserved space")
    if bytes.isEmpty { return }
    UnsafeMutableRawBufferPointer(rebasing: room[offset..<(offset + bytes.count)]).copyMemory(from: bytes.rawBuffer)
}
