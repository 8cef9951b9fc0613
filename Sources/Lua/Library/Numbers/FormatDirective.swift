import Base

/// A directive of C's `printf`, such as `%-08.3f`, with methods that format values accordingly.
struct FormatDirective {
    /// A buffer size that fits any formatted number, because width and precision have at most two digits.
    static let bytesMax = 512

    var isLeftAligned = false
    var hasPlus = false
    var hasBlank = false
    /// The `#` flag: adds a decimal point, "0x" or leading "0" that would otherwise be omitted.
    var isAlternative = false
    var hasZeros = false
    var width = 0
    /// The precision: a number of decimals, digits or bytes, depending on the conversion. Nil if the directive has none.
    var precision: Int?
    /// The conversion letter, such as `d` or `f`.
    var conversion: UInt8 = 0

    // MARK: integers

    /// Appends an integer as `%d` does.
    func append(signed value: Int64, to writer: inout RawWriter) {
        append(magnitude: value.magnitude, sign: sign(isNegative: value < 0), radix: 10, to: &writer)
    }

    /// Appends an integer as `%u`, `%o`, `%x` or `%X` does, depending on the letter.
    func append(unsigned value: UInt64, to writer: inout RawWriter) {
        switch conversion {
        case UInt8(ascii: "o"): append(magnitude: value, sign: "", radix: 8, to: &writer)
        case UInt8(ascii: "x"): append(magnitude: value, sign: isAlternative && value != 0 ? "0x" : "", radix: 16, to: &writer)
        case UInt8(ascii: "X"): append(magnitude: value, sign: isAlternative && value != 0 ? "0X" : "", radix: 16, to: &writer)
        default: append(magnitude: value, sign: "", radix: 10, to: &writer)
        }
    }

    private func sign(isNegative: Bool) -> StaticString { isNegative ? "-" : hasPlus ? "+" : hasBlank ? " " : "" }

    private func append(magnitude: UInt64, sign: StaticString, radix: UInt64, to writer: inout RawWriter) {
        withUnsafeTemporaryAllocation(byteCount: 24, alignment: 8) { space in
            let letters = conversion == UInt8(ascii: "X") ? UInt8(ascii: "A") - 10 : UInt8(ascii: "a") - 10
            var position = 24
            var rest = magnitude
            while rest > 0 {
                position -= 1
                let (quotient, remainder) = rest.quotientAndRemainder(dividingBy: radix)
                let digit = UInt8(truncatingIfNeeded: remainder)
                space[position] = digit < 10 ? UInt8(ascii: "0") + digit : letters + digit
                rest = quotient
            }
            let digits = ByteView(UnsafeRawBufferPointer(rebasing: space[position...]))
            var zeros = max(0, (precision ?? 1) - digits.count)
            if radix == 8 && isAlternative && zeros == 0 { zeros = 1 }
            // The `0` flag is ignored if a precision is given.
            let isFilled = hasZeros && !isLeftAligned && precision == nil
            if isFilled { zeros = max(zeros, width - sign.utf8CodeUnitCount - digits.count) }
            let blanks = width - sign.utf8CodeUnitCount - zeros - digits.count
            if !isLeftAligned { writer.append(UInt8(ascii: " "), count: blanks) }
            writer.append(sign)
            writer.append(UInt8(ascii: "0"), count: zeros)
            writer.append(digits)
            if isLeftAligned { writer.append(UInt8(ascii: " "), count: blanks) }
        }
    }

    // MARK: floating-point numbers

    /// Appends a number as `%e`, `%f` or `%g` does, depending on the letter; upper-case letters give upper-case output.
    func append(_ value: Double, to writer: inout RawWriter) {
        let isCapital = conversion < UInt8(ascii: "a")
        let start = writer.count
        // The sign of a NaN depends on the CPU; most print a minus.
        let sign = sign(isNegative: value.isNaN || value.sign == .minus)
        writer.append(sign)
        let positions = precision ?? 6
        if !value.isFinite {
            writer.append(ByteView(value.isNaN ? (isCapital ? "NAN" : "nan") : (isCapital ? "INF" : "inf")))
        } else {
            switch lowercased(conversion) {
            case UInt8(ascii: "f"): appendFixed(value.magnitude, decimals: positions, to: &writer)
            case UInt8(ascii: "e"): appendScientific(value.magnitude, decimals: positions, to: &writer)
            default:
                writer.append(
                    general: value.magnitude, precision: max(positions, 1), keepsZeros: isAlternative,
                    marker: isCapital ? UInt8(ascii: "E") : UInt8(ascii: "e"))
            }
        }
        let missing = width - (writer.count - start)
        if missing <= 0 { return }
        if isLeftAligned { return writer.append(UInt8(ascii: " "), count: missing) }
        let isFilled = hasZeros && value.isFinite
        let position = isFilled ? start + sign.utf8CodeUnitCount : start
        writer.insert(isFilled ? UInt8(ascii: "0") : UInt8(ascii: " "), count: missing, at: position)
    }

    private func appendFixed(_ value: Double, decimals: Int, to writer: inout RawWriter) {
        DecimalDigits.withFixed(value, decimals: decimals) { digits in
            let whole = digits.count - decimals
            if whole > 0 { writer.append(digits.slice(0, whole)) } else { writer.append(UInt8(ascii: "0")) }
            if decimals > 0 || isAlternative { writer.append(UInt8(ascii: ".")) }
            if whole < 0 { writer.append(UInt8(ascii: "0"), count: -whole) }
            writer.append(digits.dropFirst(max(whole, 0)))
        }
    }

    private func appendScientific(_ value: Double, decimals: Int, to writer: inout RawWriter) {
        if value == 0 {
            writer.append(UInt8(ascii: "0"))
            if decimals > 0 || isAlternative { writer.append(UInt8(ascii: ".")) }
            writer.append(UInt8(ascii: "0"), count: decimals)
            return writer.append(exponent: 0, marker: conversion)
        }
        DecimalDigits.withSignificant(value, count: decimals + 1) { digits, exponent in
            writer.append(digits.slice(0, 1))
            if decimals > 0 || isAlternative { writer.append(UInt8(ascii: ".")) }
            writer.append(digits.dropFirst(1))
            writer.append(exponent: exponent, marker: conversion)
        }
    }
}
