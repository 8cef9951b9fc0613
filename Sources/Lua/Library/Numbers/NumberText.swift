import Base

/// Converts numbers to text (`%.14g`) and text to numbers, as Lua 5.1 does.
package enum NumberText {
    /// The number of significant digits that `tostring` and `..` produce.
    static let precision = 14
    /// A buffer size that fits 99 digits, the largest precision, with sign, point and exponent.
    static let bytesMax = 120

    /// Formats a number as a Lua string, and charges the run for it.
    package static func string(_ number: Double, _ heap: Heap) -> ByteString {
        heap.charge(conversionOf: number)
        return withText(number) { heap.makeString($0) }
    }

    /// Like `parse(_:)`, but charges the run for the work.
    static func parse(_ text: ByteView, _ heap: Heap) -> Double? {
        heap.charge(bytes: text.count)
        guard let number = parse(text) else { return nil }
        if text.count > 15 || number.magnitude > 1e15 || number.magnitude < 1e-15 {
            heap.charge(conversionOf: number, digits: text.count)
        }
        return number
    }

    /// Appends the text of a number, with `precision` significant digits at most.
    static func append(_ number: Double, precision: Int = precision, to buffer: ByteBuffer) {
        buffer.commit(write(number, precision: precision, to: buffer.reserve(bytesMax)))
    }

    /// Calls `body` with the text of a number, which is valid during the call.
    @inline(__always)
    static func withText<Result>(_ number: Double, _ body: (ByteView) -> Result) -> Result {
        withUnsafeTemporaryAllocation(byteCount: bytesMax, alignment: 16) { space in
            let count = write(number, precision: precision, to: space)
            return body(ByteView(UnsafeRawBufferPointer(rebasing: space[..<count])))
        }
    }

    /// Writes the text of a number as `%.<precision>g` gives it; returns the number of bytes.
    static func write(_ number: Double, precision: Int, to space: UnsafeMutableRawBufferPointer) -> Int {
        var writer = RawWriter(space)
        // Fast path: most numbers are short integers, which need no exponent. The round trip through `Int64` detects a fraction.
        if number.magnitude < 1e14 && precision >= 14 {
            let integer = Int64(number)
            if Double(integer) == number {
                if number.sign == .minus { writer.append(UInt8(ascii: "-")) }
                writer.append(decimal: integer.magnitude)
                return writer.count
            }
        }
        // The sign of a NaN depends on the CPU; most print a minus for 0/0.
        if number.sign == .minus || number.isNaN { writer.append(UInt8(ascii: "-")) }
        if number.isFinite {
            writer.append(general: number.magnitude, precision: precision, keepsZeros: false, marker: UInt8(ascii: "e"))
        } else {
            writer.append(ByteView(number.isNaN ? "nan" : "inf"))
        }
        return writer.count
    }

    /// Parses the whole text as a number, as Lua converts strings: surrounding spaces are allowed, "0x" starts a hexadecimal
    /// number, and a zero byte ends the text. Returns nil for anything else.
    package static func parse(_ text: ByteView) -> Double? {
        if let value = parseDigits(text) { return value }
        let text = text.slice(0, text.firstIndex(of: 0) ?? text.count)
        guard let (value, end) = NumberScanner.double(text) else { return nil }
        return isBlank(text.dropFirst(end)) ? value : nil
    }

    /// Reads a whole text as an integer in a base from 2 to 36, as `tonumber` does. nil for anything else.
    package static func parse(_ text: ByteView, radix: Int) -> Double? {
        let text = text.slice(0, text.firstIndex(of: 0) ?? text.count)
        guard let (value, end) = NumberScanner.unsigned(text, radix: radix) else { return nil }
        return isBlank(text.dropFirst(end)) ? Double(value) : nil
    }

    /// Fast path for the most common input: up to 15 digits and nothing else.
    private static func parseDigits(_ text: ByteView) -> Double? {
        if text.isEmpty || text.count > 15 { return nil }
        var value: Int64 = 0
        for index in 0..<text.count {
            if !ASCIIClass.isDigit(text[index]) { return nil }
            value = value &* 10 &+ Int64(text[index] & 15)
        }
        return Double(value)
    }

    private static func isBlank(_ text: ByteView) -> Bool {
        for index in 0..<text.count where !ASCIIClass.isSpace(text[index]) { return false }
        return true
    }
}

extension Heap {
    /// Charges for converting between a number and text. Short numbers of ordinary size are free. The others need big integers,
    /// which cost thousands of instructions.
    func charge(conversionOf number: Double, digits: Int = 0) {
        if number == 0 || !number.isFinite { return }
        if digits > 17 || number.exponent < -36 || number.exponent > 100 { charge(bytes: 1 << 16) }
    }
}
