/// A line of a password or secret file. Editors add bytes that the user can't see, and earlier releases took those as part of the
/// secret. A cluster may depend on either reading, so this has both.
package struct SecretLine: Sendable {
    package static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]

    package let raw: [UInt8]
    /// The line without a byte order mark and without blanks at its ends; `raw` if nothing else is left.
    package let visible: [UInt8]

    /// Splits a file into lines. Empty lines are left out, and so are lines of blanks unless the file has no others.
    package static func split(_ bytes: ArraySlice<UInt8>) -> [[UInt8]] {
        let lines: [[UInt8]] = bytes.split { $0 == 0x0A || $0 == 0x0D }.map { Array($0) }
        let filled: [[UInt8]] = lines.filter { line in line.contains { $0 != 0x20 && $0 != 0x09 } }
        return filled.isEmpty ? lines : filled
    }

    package init(_ raw: [UInt8]) {
        self.raw = raw
        // A no-break space comes from copying the secret out of a web page.
        let blanks: [[UInt8]] = [[0x20], [0x09], [0xC2, 0xA0]]
        var rest: ArraySlice<UInt8> = raw.dropFirst(raw.starts(with: Self.byteOrderMark) ? 3 : 0)
        while let blank = blanks.first(where: { rest.starts(with: $0) }) { rest.removeFirst(blank.count) }
        while let blank = blanks.first(where: { rest.suffix($0.count).elementsEqual($0) }) { rest.removeLast(blank.count) }
        visible = rest.isEmpty ? raw : Array(rest)
    }

    /// Names the bytes by which the two readings differ; nil if they are the same.
    package var invisiblePart: String? {
        if raw == visible { return nil }
        if raw == Self.byteOrderMark + visible { return "a byte order mark" }
        return (raw.starts(with: Self.byteOrderMark) ? "a byte order mark and " : "") + "a leading or trailing blank"
    }

    /// Whether the line starts with the byte order mark of UTF-16.
    package var isUTF16: Bool { raw.starts(with: [0xFF, 0xFE]) || raw.starts(with: [0xFE, 0xFF]) }
}
