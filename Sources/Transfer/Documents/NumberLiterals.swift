import Base
import Glibc
import JSON
import RESP

/// The numbers in JSON text. It doesn't validate the text, because RESTORE does.
struct NumberLiterals {
    private let text: ByteView
    private var offset: Int = 0

    init(_ text: ByteView) { self.text = text }

    mutating func next() -> NumberLiteral? {
        var isInString: Bool = false
        while offset < text.count {
            let start: Int = offset
            offset += 1
            switch Unicode.Scalar(text[start]) {
            case "\\": offset += 1
            case "\"": isInString.toggle()
            case "-" where !isInString, "0"..."9" where !isInString:
                while offset < text.count && NumberLiterals.isInNumber(text[offset]) { offset += 1 }
                return NumberLiteral(text: text.slice(start, offset - start))
            default: break
            }
        }
        return nil
    }

    private static func isInNumber(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "0"..."9", ".", "e", "E", "+", "-": true
        default: false
        }
    }
}

struct NumberLiteral {
    /// A double keeps every decimal number of this many digits.
    private static let safeDigits: Int = 15
    /// Programs print a double with up to this many digits: Valkey's 6.4000000000000004 stands for 6.4.
    private static let printedDigitsMax: Int = 18
    private static let shownBytesMax: Int = 60

    let text: ByteView

    /// How the number that Coracle returns relates to this one.
    var stored: JSONComparison {
        let hasExponent: Bool = text.firstIndex(of: UInt8(ascii: "e")) != nil || text.firstIndex(of: UInt8(ascii: "E")) != nil
        if text.count <= NumberLiteral.safeDigits && !hasExponent { return .equal }
        let isInteger: Bool = !hasExponent && text.firstIndex(of: UInt8(ascii: ".")) == nil
        if isInteger && (parseInteger(text) != nil || parseUnsigned(text) != nil) { return .equal }
        // A number that is too small becomes 0. RESTORE refuses one that is too large.
        let value: Double? = parseDouble(text)
        let printed: String = value.map { JSONNumber.float($0).text } ?? "0 or an error"
        let digits: [UInt8] = NumberLiteral.digits(of: text.array)
        // Both texts stand for the same double, so equal digits mean an equal exponent.
        if !isInteger && value != nil && digits == NumberLiteral.digits(of: printed.utf8) { return .equal }
        let shown: String = text.slice(0, min(text.count, NumberLiteral.shownBytesMax)).text
        let change: JSONComparison.Change = .init(before: shown + (shown.utf8.count < text.count ? "…" : ""), after: printed)
        guard !isInteger, let value, digits.count <= NumberLiteral.printedDigitsMax,
            digits == NumberLiteral.digits(of: value, count: digits.count)
        else { return .shortened(change) }
        return .rounded(change)
    }

    /// The significant digits, without zeros at either end.
    private static func digits(of text: some Sequence<UInt8>) -> [UInt8] {
        let zero: UInt8 = UInt8(ascii: "0")
        var digits: [UInt8] = []
        for byte in text {
            if lowercased(byte) == UInt8(ascii: "e") { break }
            if byte > zero || byte == zero && !digits.isEmpty { digits.append(byte) }
        }
        while digits.last == zero { digits.removeLast() }
        return digits
    }

    private static func digits(of value: Double, count: Int) -> [UInt8] {
        var buffer: [CChar] = Array(repeating: 0, count: 64)
        let length: Int32 = withVaList([Int32(count - 1), value]) { vsnprintf(&buffer, 64, "%.*e", $0) }
        return digits(of: buffer.prefix(Int(length)).map(UInt8.init(bitPattern:)))
    }
}
