/// The lower-case digit for a number below 16.
@inlinable package func hexadecimalDigit(_ number: UInt8) -> UInt8 { number < 10 ? 0x30 + number : 0x57 + number }

/// Two lower-case digits for each byte.
package func hexadecimalDigits(of bytes: [UInt8]) -> [UInt8] {
    var digits: [UInt8] = []
    digits.reserveCapacity(2 * bytes.count)
    for byte in bytes {
        digits.append(hexadecimalDigit(byte >> 4))
        digits.append(hexadecimalDigit(byte & 15))
    }
    return digits
}

/// The value of a digit of either case; nil for any other byte.
@inlinable package func hexadecimalValue(_ digit: UInt8) -> UInt8? {
    switch lowercased(digit) {
    case 0x30...0x39: digit - 0x30
    case 0x61...0x66: lowercased(digit) - 0x57
    default: nil
    }
}

extension String {
    /// A number in lower-case hexadecimal, padded with zeros to at least `digits` digits.
    package init(hexadecimal number: some UnsignedInteger, digits: Int) {
        let text = String(number, radix: 16)
        self = String(repeating: "0", count: Swift.max(0, digits - text.utf8.count)) + text
    }
}
