extension ByteBuffer {
    /// Appends the escape sequence that stands for a UTF-16 code unit in a JSON string.
    @inlinable package func append(jsonEscapeOf unit: UInt16) {
        switch unit {
        case 0x22: append("\\\"")
        case 0x5C: append("\\\\")
        case 0x08: append("\\b")
        case 0x09: append("\\t")
        case 0x0A: append("\\n")
        case 0x0C: append("\\f")
        case 0x0D: append("\\r")
        default:
            append("\\u")
            for shift in stride(from: 12, through: 0, by: -4) { append(byte: hexadecimalDigit(UInt8(unit >> shift & 0xF))) }
        }
    }
}

extension String {
    /// The text as a JSON string. With `inASCII`, it has only printable ASCII, and no character that is special in HTML.
    package func quotedAsJSON(inASCII: Bool = false) -> String {
        let output = ByteBuffer()
        for scalar in unicodeScalars {
            let isUnsafe: Bool = inASCII && (scalar > "~" || scalar == "<" || scalar == ">" || scalar == "&")
            if isUnsafe || scalar < " " || scalar == "\"" || scalar == "\\" {
                for unit in scalar.utf16 { output.append(jsonEscapeOf: unit) }
            } else {
                for byte in scalar.utf8 { output.append(byte: byte) }
            }
        }
        return "\"\(output.view.text)\""
    }
}
