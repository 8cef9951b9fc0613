import Base

/// Checks UTF-8 that may arrive in parts. It refuses overlong forms, surrogates and values above U+10FFFF.
struct UTF8Validator {
    /// The continuation bytes that must follow, and the range of the next one.
    private var missing: Int = 0
    private var lowest: UInt8 = 0x80
    private var highest: UInt8 = 0xBF

    static func isValid(_ bytes: ByteView) -> Bool {
        var validator: UTF8Validator = UTF8Validator()
        return validator.accepts(bytes) && validator.isComplete
    }

    /// The offset of the first sequence that is invalid or incomplete.
    static func firstError(in bytes: ByteView) -> Int? {
        var validator: UTF8Validator = UTF8Validator()
        var start: Int = 0
        for offset in 0..<bytes.count {
            if validator.isComplete {
                if bytes[offset] < 0x80 { continue }
                start = offset
            }
            if !validator.accepts(bytes.slice(offset, 1)) { return start }
        }
        return validator.isComplete ? nil : start
    }

    var isComplete: Bool { missing == 0 }

    mutating func accepts(_ bytes: ByteView) -> Bool {
        if missing == 0 && bytes.isASCII { return true }
        for offset in 0..<bytes.count {
            let byte: UInt8 = bytes[offset]
            if missing > 0 {
                if byte < lowest || byte > highest { return false }
                missing -= 1
            } else if byte >= 0x80 {
                if byte < 0xC2 || byte > 0xF4 { return false }
                missing = byte < 0xE0 ? 1 : byte < 0xF0 ? 2 : 3
                lowest = byte == 0xE0 ? 0xA0 : byte == 0xF0 ? 0x90 : 0x80
                highest = byte == 0xED ? 0x9F : byte == 0xF4 ? 0x8F : 0xBF
                continue
            }
            lowest = 0x80
            highest = 0xBF
        }
        return true
    }
}
