import Base
import RESP

extension JSONNumber {
    /// Appends the number as Redis's JSON commands print it. A float has the fewest digits that read back the same, and always a
    /// point or an exponent: 15.0, 0.00001, 1e-6, 1.5e16.
    package func appendText(to output: ByteBuffer) {
        switch self {
        case .integer(let value): output.append(decimal: value)
        case .unsigned(let value): output.append(text: String(value))
        case .float(let value):
            if value.sign == .minus { output.append("-") }
            if value == 0 { return output.append("0.0") }
            // `withText` prints all digits of a large whole number, not the fewest.
            if value.magnitude < 0x1p53 { return withText(of: value.magnitude) { JSONNumber.layOut($0, output) } }
            Array(value.magnitude.description.utf8).withView { JSONNumber.layOut($0, output) }
        }
    }

    /// Rewrites the text of a positive number.
    private static func layOut(_ text: ByteView, _ output: ByteBuffer) {
        var digits: InlineArray<32, UInt8> = InlineArray(repeating: 0)
        var count: Int = 0
        // The value is 0.digits * 10^point.
        var point: Int = 0
        var isFraction: Bool = false
        var scanner: Scanner = Scanner(text, .text)
        while !scanner.isAtEnd && !scanner.take("e") {
            if scanner.take(".") { isFraction = true }
            if count > 0 || !scanner.isAt("0") {
                digits[count] = scanner.next
                count += 1
                if !isFraction { point += 1 }
            } else if isFraction {
                point -= 1
            }
            scanner.offset += 1
        }
        let sign: Int = !scanner.take("+") && scanner.take("-") ? -1 : 1
        point += sign * (scanner.digits() ?? 0)
        while digits[count - 1] == 0x30 { count -= 1 }

        func append(_ range: Range<Int>) {
            for index in range { output.append(byte: index >= 0 && index < count ? digits[index] : 0x30) }
        }
        if point > -5 && point <= 16 {
            append(min(0, point - 1)..<point)
            output.append(".")
            append(point..<max(count, point + 1))
        } else {
            append(0..<1)
            if count > 1 { output.append(".") }
            append(1..<count)
            output.append("e")
            output.append(decimal: Int64(point - 1))
        }
    }
}
