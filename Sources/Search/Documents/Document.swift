import Base

/// An unowned view of the values that an index takes from one key.
///
///     UInt64 version, or 0 | UInt32 size | UInt32 words in its text fields | UInt32 length, key | UInt32 offset of each field, and the end
///
/// An invalid document ends after its key. A missing field is empty. Any other begins with the value that it sorts by (varint length,
/// bytes), which only a SORTABLE tag or text has. Its values follow:
///
///     TAG      varint length, tag
///     TEXT     varint length, word | varint length, stem if that differs
///     NUMERIC  Double
///     GEO      Double longitude | Double latitude
///     VECTOR   see `VectorFormat`
struct Document {
    static let headerBytes: Int = 20

    let start: UnsafeRawPointer

    var version: UInt64 { start.loadUnaligned(as: UInt64.self) }
    var bytes: ByteView { ByteView(start: start, count: Int(start.loadUnaligned(fromByteOffset: 8, as: UInt32.self))) }
    var wordCount: Int { number(at: 12) }
    var key: ByteView { bytes.slice(Document.headerBytes, number(at: 16)) }
    /// False if a value doesn't suit its field. No query finds such a key.
    var isValid: Bool { bytes.count > Document.headerBytes + number(at: 16) }

    private func number(at offset: Int) -> Int { Int(bytes.integer(at: offset, as: UInt32.self)) }

    private func content(of field: Int) -> ByteReader {
        let entry: Int = Document.headerBytes + number(at: 16) + 4 * field
        return ByteReader(bytes.slice(number(at: entry), number(at: entry + 4) - number(at: entry)))
    }

    func has(_ field: Int) -> Bool { content(of: field).remaining > 0 }

    func sortText(of field: Int) -> ByteView? {
        var reader: ByteReader = content(of: field)
        return reader.word()
    }

    func values(of field: Int) -> ByteReader {
        var reader: ByteReader = content(of: field)
        _ = reader.word()
        return reader
    }
}

/// A word of a text field.
struct Token {
    /// The stem of the empty word that stands between two values, so that no phrase spans them.
    static let boundary: [UInt8] = [0]

    let word: ByteView
    /// Empty if it is the word.
    let stem: ByteView

    init?(_ reader: inout ByteReader) {
        guard let word = reader.word(), let stem = reader.word() else { return nil }
        self.word = word
        self.stem = stem
    }

    var isBoundary: Bool { word.isEmpty && !stem.isEmpty }
}
