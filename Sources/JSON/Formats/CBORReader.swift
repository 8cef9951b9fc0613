import Base

/// Reads the part of CBOR (RFC 8949) that JSON can express, and typed arrays (RFC 8746). Redis 8.8 stores documents in this form.
struct CBORReader {
    /// Redis's tag for an array of little-endian bfloat16 numbers.
    private static let brainFloatTag: UInt64 = 65536

    private var reader: ByteReader
    private let builder: DocumentBuilder
    /// Gets each element of a typed array of floats.
    private let observer: ((Double, JSONFloatFormat) -> Void)?

    static func document(from bytes: ByteView, _ context: JSONContext, observer: ((Double, JSONFloatFormat) -> Void)? = nil)
        throws(JSONError) -> JSONDocument
    {
        try DocumentBuilder.build(context) { builder throws(JSONError) in
            var cbor: CBORReader = CBORReader(reader: ByteReader(bytes), builder: builder, observer: observer)
            try cbor.item()
            if cbor.reader.remaining > 0 { throw cbor.error("unexpected bytes after the value") }
        }
    }

    private func error(_ problem: String) -> JSONError { .invalid(.cbor, problem, offset: reader.offset) }

    private mutating func bytes(_ count: UInt64) throws(JSONError) -> ByteView {
        guard let bytes = reader.bytes(Int(clamping: count)) else { throw error("unexpected end") }
        return bytes
    }

    private static func unsigned(_ bytes: ByteView, isLittleEndian: Bool = false) -> UInt64 {
        var value: UInt64 = 0
        for offset in 0..<bytes.count { value = value << 8 | UInt64(bytes[isLittleEndian ? bytes.count - 1 - offset : offset]) }
        return value
    }

    /// Reads the head of an item. The argument is nil for an indefinite length.
    private mutating func head() throws(JSONError) -> (major: UInt8, minor: UInt8, argument: UInt64?) {
        let first: UInt8 = try bytes(1)[0]
        let major: UInt8 = first >> 5
        let minor: UInt8 = first & 31
        if minor < 24 { return (major, minor, UInt64(minor)) }
        if minor < 28 { return (major, minor, CBORReader.unsigned(try bytes(1 << UInt64(minor - 24)))) }
        if minor == 31 { return (major, minor, nil) }
        throw error("reserved length")
    }

    /// Skips the end of an item of indefinite length, if it comes next.
    private mutating func takeBreak() -> Bool {
        if reader.remaining == 0 || reader.view[reader.offset] != 0xFF { return false }
        reader.offset += 1
        return true
    }

    private mutating func item() throws(JSONError) {
        let (major, minor, argument): (UInt8, UInt8, UInt64?) = try head()
        if builder.expectsName && major != 3 { throw error("a name is not a string") }
        switch (major, argument) {
        case (0, let value?): try builder.add(JSONNumber(value))
        case (1, let value?):
            let magnitude: Double = value == .max ? 0x1p64 : Double(value + 1)
            try builder.add(value <= UInt64(Int64.max) ? .integer(~Int64(value)) : .float(-magnitude))
        case (3, let count?): try builder.add(string: text(count))
        case (3, nil): try chunkedString()
        case (4, _), (5, _): try container(major == 4 ? .array : .object, count: argument)
        case (6, let tag?): try typedArray(tag)
        case (7, _) where minor == 20: try builder.add(tag: Tag.falseValue)
        case (7, _) where minor == 21: try builder.add(tag: Tag.trueValue)
        case (7, _) where minor == 22: try builder.add(tag: Tag.null)
        case (7, let bits?) where minor >= 25: try add(float: bits, minor == 25 ? .half : minor == 26 ? .single : .double)
        default: throw error("an item that JSON can't express")
        }
    }

    private mutating func text(_ count: UInt64) throws(JSONError) -> ByteView {
        let text: ByteView = try bytes(count)
        if !UTF8Validator.isValid(text) { throw error("invalid UTF-8 in a string") }
        return text
    }

    private mutating func chunkedString() throws(JSONError) {
        try builder.begin(.string)
        while !takeBreak() {
            guard case (3, _, let count?) = try head() else { throw error("a part of a string is not a string") }
            try builder.append(toString: text(count))
        }
        try builder.end()
    }

    private mutating func container(_ layout: Layout, count: UInt64?) throws(JSONError) {
        try builder.begin(layout)
        var read: UInt64 = 0
        while count == nil ? !takeBreak() : read != count {
            if layout == .object { try item() }
            try item()
            read += 1
        }
        try builder.end()
    }

    private func add(float bits: UInt64, _ format: JSONFloatFormat) throws(JSONError) {
        let value: Double = format.value(bits: bits)
        if !value.isFinite { throw error("a number is not finite") }
        try builder.add(.float(value))
    }

    /// The low bits of a standard tag say: float, signed, little-endian, and two bits for the width.
    private mutating func typedArray(_ tag: UInt64) throws(JSONError) {
        let isBrainFloat: Bool = tag == CBORReader.brainFloatTag
        // 76 is reserved, and 83 and 87 are 128-bit floats.
        if !isBrainFloat && (tag < 64 || tag > 86 || tag == 76 || tag == 83) { throw error("unknown tag \(tag)") }
        let formats: [JSONFloatFormat] = [.half, .single, .double]
        let format: JSONFloatFormat? = isBrainFloat ? .brain : tag & 16 != 0 ? formats[Int(tag & 3)] : nil
        let width: Int = (format == nil ? 1 : 2) << Int(tag & 3)
        guard case (2, _, let count?) = try head(), count % UInt64(width) == 0 else { throw error("malformed typed array") }
        let numbers: ByteView = try bytes(count)
        try builder.begin(.array)
        for offset in stride(from: 0, to: numbers.count, by: width) {
            let bits: UInt64 = CBORReader.unsigned(numbers.slice(offset, width), isLittleEndian: isBrainFloat || tag & 4 != 0)
            if let format {
                try add(float: bits, format)
                observer?(format.value(bits: bits), format)
            } else {
                let unused: Int = 64 - 8 * width
                try builder.add(tag & 8 == 0 ? JSONNumber(bits) : .integer(Int64(bitPattern: bits << unused) >> unused))
            }
        }
        try builder.end()
    }
}

extension JSONDocument {
    /// Reads the string of a Redis module value with encoding version 4.
    package init(cbor: ByteView, _ context: JSONContext) throws(JSONError) { self = try CBORReader.document(from: cbor, context) }

    /// Redis prints an array of 16-bit or 32-bit floats with the fewest digits of that format, and a document prints their exact
    /// values. Returns the first element for which that differs.
    package static func firstNarrowFloat(inCBOR bytes: ByteView) -> (printed: Double, exact: Double)? {
        // The tag of every typed array begins with one of these bytes.
        if bytes.firstIndex(of: 0xD8) == nil && bytes.firstIndex(of: 0xDA) == nil { return nil }
        var first: (printed: Double, exact: Double)?
        _ = try? CBORReader.document(from: bytes, JSONContext(seed: 1)) { (value: Double, format: JSONFloatFormat) in
            if first == nil, case let printed = format.shortened(value), printed != value { first = (printed, value) }
        }
        return first
    }
}
