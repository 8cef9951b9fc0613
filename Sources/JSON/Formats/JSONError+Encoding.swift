import Base

extension JSONError {
    /// Explains why JSON text could not be parsed, if its encoding is the cause. Editors and Windows APIs produce such text, and
    /// the parser's error would point at a character that looks correct.
    package init?(encodingOf text: ByteView) {
        let head: [UInt8] = text.slice(0, min(text.count, 4)).array
        if head.starts(with: [0xEF, 0xBB, 0xBF]) {
            self = .invalid(.text, "the text begins with a byte order mark; send UTF-8 without one", offset: 0)
        } else if let name = JSONError.wideEncoding(head: head, count: text.count) {
            self = .notUTF8("the JSON text is in \(name); send it in UTF-8")
        } else if let offset = UTF8Validator.firstError(in: text) {
            self = .notUTF8("the JSON text has an invalid byte sequence at offset \(offset)")
        } else {
            return nil
        }
    }

    /// JSON begins with an ASCII character, so without a byte order mark the zero bytes show the width.
    private static func wideEncoding(head: [UInt8], count: Int) -> String? {
        let zeros: [Bool] = head.map { $0 == 0 }
        if head == [0xFF, 0xFE, 0, 0] || head == [0, 0, 0xFE, 0xFF] { return "UTF-32" }
        if head.starts(with: [0xFF, 0xFE]) || head.starts(with: [0xFE, 0xFF]) { return "UTF-16" }
        if count % 4 == 0 && (zeros == [false, true, true, true] || zeros == [true, true, true, false]) { return "UTF-32" }
        return count % 2 == 0 && count > 0 && zeros[0] != zeros[1] ? "UTF-16" : nil
    }
}
