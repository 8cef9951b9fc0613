import Base

/// Reads numbers as C's `strtod` and `strtoul` do in the "C" locale: the longest prefix of a text that is a number.
enum NumberScanner {
    /// The number of digits that can affect rounding. Any non-zero digits after them count as one sticky digit.
    private static let digitsMax = 800

    /// Parses the number at the start of `text`, after any spaces. Returns its value and end offset, or nil if there is no
    /// number.
    static func double(_ text: ByteView) -> (value: Double, end: Int)? {
        var position = 0
        while position < text.count, ASCIIClass.isSpace(text[position]) { position += 1 }
        var isNegative = false
        if position < text.count, text[position] == UInt8(ascii: "-") || text[position] == UInt8(ascii: "+") {
            isNegative = text[position] == UInt8(ascii: "-")
            position += 1
        }
        let rest = text.dropFirst(position)
        guard let (magnitude, end) = hexadecimal(rest) ?? decimal(rest) ?? word(rest) else { return nil }
        return (isNegative ? -magnitude : magnitude, position + end)
    }

    /// Parses "inf", "infinity", "nan" and "nan(…)", ignoring case.
    private static func word(_ text: ByteView) -> (Double, Int)? {
        if text.count < 3 { return nil }
        if text.slice(0, 3).equalsIgnoringCase("inf") {
            return (.infinity, text.count >= 8 && text.slice(0, 8).equalsIgnoringCase("infinity") ? 8 : 3)
        }
        if !text.slice(0, 3).equalsIgnoringCase("nan") { return nil }
        var end = 3
        if end < text.count, text[end] == UInt8(ascii: "(") {
            end += 1
            while end < text.count, ASCIIClass.isAlphanumeric(text[end]) || text[end] == UInt8(ascii: "_") { end += 1 }
            if end < text.count, text[end] == UInt8(ascii: ")") { return (.nan, end + 1) }
        }
        return (.nan, 3)
    }

    /// Parses an exponent with its marker letter, saturating far beyond a double's range. Without valid digits, the letter stays
    /// unread.
    private static func exponent(_ text: ByteView, at start: Int, marker: UInt8) -> (value: Int, end: Int) {
        guard start < text.count, lowercased(text[start]) == marker else { return (0, start) }
        var position = start + 1
        let isNegative = position < text.count && text[position] == UInt8(ascii: "-")
        if isNegative || (position < text.count && text[position] == UInt8(ascii: "+")) { position += 1 }
        guard position < text.count, ASCIIClass.isDigit(text[position]) else { return (0, start) }
        var value = 0
        while position < text.count, ASCIIClass.isDigit(text[position]) {
            value = min(value * 10 + Int(text[position] - 0x30), 1 << 40)
            position += 1
        }
        return (isNegative ? -value : value, position)
    }

    // MARK: base 16

    private static func hexadecimal(_ text: ByteView) -> (Double, Int)? {
        guard text.count > 2, text[0] == UInt8(ascii: "0"), lowercased(text[1]) == UInt8(ascii: "x") else { return nil }
        var bits: UInt128 = 0
        var isInexact = false
        var scale = 0
        var hasDigits = false
        var hasPoint = false
        var position = 2
        while position < text.count {
            if text[position] == UInt8(ascii: "."), !hasPoint {
                hasPoint = true
            } else if let digit = ASCIIClass.digitValue(text[position]), digit < 16 {
                hasDigits = true
                if bits >> 120 == 0 {
                    bits = bits << 4 | UInt128(digit)
                    if hasPoint { scale -= 4 }
                } else {
                    if digit != 0 { isInexact = true }
                    if !hasPoint { scale += 4 }
                }
            } else {
                break
            }
            position += 1
        }
        // "0x" alone is a zero followed by a letter.
        if !hasDigits { return nil }
        let (written, end) = exponent(text, at: position, marker: UInt8(ascii: "p"))
        let power = scale + written
        if bits == 0 || power < -2000 { return (0, end) }
        return (power > 2000 ? .infinity : Double(rounding: bits, exponent: power, isInexact: isInexact), end)
    }

    // MARK: base 10

    /// Whether rounding this unsigned number needs more than 128 bits. Such a number takes a hundred times as long to parse.
    static func isLong(_ text: ByteView) -> Bool { decimal(text) { _, _, _ in .nan }?.0.isNaN ?? false }

    private static func decimal(_ text: ByteView, long: (ByteView, Int, Int) -> Double = long) -> (Double, Int)? {
        var significand: UInt64 = 0
        var first = -1
        var significant = 0
        var scale = 0
        var hasDigits = false
        var hasPoint = false
        var position = 0
        while position < text.count {
            let digit = text[position] &- 0x30
            if digit <= 9 {
                hasDigits = true
                if hasPoint { scale -= 1 }
                if digit != 0 || significant > 0 {
                    if significant == 0 { first = position }
                    significant += 1
                    // This overflows after 19 digits, but `significand` is not used in that case.
                    significand = significand &* 10 &+ UInt64(digit)
                }
            } else if text[position] == UInt8(ascii: "."), !hasPoint {
                hasPoint = true
            } else {
                break
            }
            position += 1
        }
        if !hasDigits { return nil }
        let (written, end) = exponent(text, at: position, marker: UInt8(ascii: "e"))
        if significant == 0 { return (0, end) }
        let power = written + scale
        if significant <= 19, let value = short(significand, power: power) { return (value, end) }
        return (long(text.slice(first, position - first), significant, power), end)
    }

    /// `significand * 10^power`, or nil if rounding it needs more than 128 bits.
    private static func short(_ significand: UInt64, power: Int) -> Double? {
        if power == 0 { return Double(significand) }
        if power > 0 {
            if power > 19 { return nil }
            return Double(rounding: UInt128(significand) * UInt128(DecimalDigits.powersOfTen[power]), exponent: 0)
        }
        if power < -19 { return nil }
        let divisor = DecimalDigits.powersOfTen[-power]
        // Both operands are exact, so one correctly rounded division gives the correctly rounded result (Clinger, 1990).
        if significand <= 1 << 53 { return Double(significand) / Double(divisor) }
        let (up, upDivisor) = (significand.leadingZeroBitCount, divisor.leadingZeroBitCount)
        let (high, by) = (significand << UInt64(up), divisor << UInt64(upDivisor))
        let (quotient, rest) = by.dividingFullWidth((high >> 1, high << 63))
        return Double(rounding: UInt128(quotient), exponent: upDivisor - up - 63, isInexact: rest != 0)
    }

    /// The double nearest to a long sequence of digits. The first digit is not zero, the text may contain a decimal point, and
    /// the last digit has the weight `10^power`.
    private static func long(_ text: ByteView, count: Int, power: Int) -> Double {
        if count + power > 310 { return .infinity }
        if count + power < -330 { return 0 }
        var integer = LargeInteger(0)
        var read = 0
        var position = 0
        while read < min(count, digitsMax) {
            if text[position] != UInt8(ascii: ".") {
                integer.multiply(by: 10, adding: UInt32(text[position] - 0x30))
                read += 1
            }
            position += 1
        }
        var rest = power + count - read
        for index in position..<text.count where text[index] != UInt8(ascii: ".") && text[index] != UInt8(ascii: "0") {
            integer.multiply(by: 10, adding: 1)
            rest -= 1
            break
        }
        if rest >= 0 {
            integer.multiply(byPowerOfTen: rest)
            let top = integer.top
            return Double(rounding: top.bits, exponent: top.exponent, isInexact: !top.isExact)
        }
        var divisor = LargeInteger(1)
        divisor.multiply(byPowerOfTen: -rest)
        // Shift so that the quotient has 67 or 68 bits. Together with the remainder, that is enough for correct rounding.
        let shift = 67 - (integer.bitCount - divisor.bitCount)
        if shift > 0 { integer = integer.shifted(left: shift) } else { divisor = divisor.shifted(left: -shift) }
        let (quotient, isExact) = integer.divided(by: divisor, bits: 69)
        return Double(rounding: quotient, exponent: -shift, isInexact: !isExact)
    }

    // MARK: integers

    /// Parses the integer at the start of `text` like `strtoul`. It accepts leading spaces, a sign, and "0x" in base 16. Overflow
    /// saturates, and a negative number wraps modulo 2^64.
    static func unsigned(_ text: ByteView, radix: Int) -> (value: UInt64, end: Int)? {
        var position = 0
        while position < text.count, ASCIIClass.isSpace(text[position]) { position += 1 }
        var isNegative = false
        if position < text.count, text[position] == UInt8(ascii: "-") || text[position] == UInt8(ascii: "+") {
            isNegative = text[position] == UInt8(ascii: "-")
            position += 1
        }
        if radix == 16, text.count - position > 2, text[position] == UInt8(ascii: "0"),
            lowercased(text[position + 1]) == UInt8(ascii: "x"),
            let digit = ASCIIClass.digitValue(text[position + 2]), digit < 16
        {
            position += 2
        }
        let start = position
        var value: UInt64 = 0
        var isTooLarge = false
        while position < text.count, let digit = ASCIIClass.digitValue(text[position]), Int(digit) < radix {
            let (product, overflow) = value.multipliedReportingOverflow(by: UInt64(radix))
            let (sum, carry) = product.addingReportingOverflow(UInt64(digit))
            isTooLarge = isTooLarge || overflow || carry
            value = sum
            position += 1
        }
        if position == start { return nil }
        return (isTooLarge ? .max : isNegative ? 0 &- value : value, position)
    }
}
