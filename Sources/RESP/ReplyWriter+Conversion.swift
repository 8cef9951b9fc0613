import Base

// Converts stored replies from one RESP version to the other.
extension ReplyWriter {
    /// Writes complete replies that this server encoded in the RESP version `origin`. Numbers, nulls and aggregate types are
    /// converted to this writer's version. The nesting of elements is unchanged.
    package func replies(_ bytes: ByteView, from origin: RESPVersion) {
        if discards { return }
        if origin == version { return preformatted(bytes) }
        convert(bytes, hasTypeMarks: false)
    }

    /// Writes replies that were stored for both RESP versions (`init(versionNeutralIn:)`), in this writer's version.
    package func replies(shaped bytes: ByteView) {
        if !discards { convert(bytes, hasTypeMarks: true) }
    }

    private func convert(_ bytes: ByteView, hasTypeMarks: Bool) {
        var offset = 0
        // The remaining elements of an aggregate with a type mark (see `isVersionNeutral`). Marked aggregates don't nest.
        var parts = 0
        while offset < bytes.count {
            guard let end = bytes.firstIndex(of: ASCII.carriageReturn, from: offset) else {
                unreachable("every line of a reply is terminated")
            }
            let text = bytes.slice(offset + 1, end - offset - 1)
            let line = bytes.slice(offset, end + 2 - offset)
            let type = bytes[offset]
            offset = end + 2
            switch type {
            case UInt8(ascii: "$"), UInt8(ascii: "="):
                let count = length(text)
                if count < 0 {
                    null()
                    continue
                }
                let content = bytes.slice(offset, count)
                offset += count + 2
                if hasTypeMarks && version == .three {
                    preformatted(line)
                    preformatted(bytes.slice(offset - count - 2, count + 2))
                    continue
                }
                // A verbatim string begins with its format and a colon.
                bulk(type == UInt8(ascii: "=") ? content.dropFirst(min(4, content.count)) : content)
            case UInt8(ascii: "*"): length(text) < 0 ? nullArray() : array(length(text))
            case UInt8(ascii: "%") where parts > 0:
                parts -= 1
                keyed()
            case UInt8(ascii: ">") where parts > 0:
                parts -= 1
                pair()
            case UInt8(ascii: ">") where hasTypeMarks && length(text) == 2 && bytes[offset] == UInt8(ascii: "$"):
                let (two, three): (ByteView, ByteView) = (bulk(in: bytes, at: &offset), bulk(in: bytes, at: &offset))
                byVersion { $0.preformatted($0.version == .two ? two : three) }
            case UInt8(ascii: ">") where hasTypeMarks:
                parts = max(0, length(text))
                if offset < bytes.count && bytes[offset] == UInt8(ascii: "%") { keyed(parts) } else { pairs(parts) }
            case UInt8(ascii: "%"): map(max(0, length(text)))
            case UInt8(ascii: "~"): set(max(0, length(text)))
            case UInt8(ascii: ">"): push(max(0, length(text)))
            case UInt8(ascii: "_"): null()
            case UInt8(ascii: "#"): boolean(text.equals(ByteView("t")))
            case UInt8(ascii: ","), UInt8(ascii: "("): version == .two ? bulk(text) : preformatted(line)
            default: preformatted(line)
            }
        }
    }

    /// The content of the bulk string at `offset`, which moves past it. Empty if another reply is there.
    private func bulk(in bytes: ByteView, at offset: inout Int) -> ByteView {
        guard bytes[offset] == UInt8(ascii: "$"), let end = bytes.firstIndex(of: ASCII.carriageReturn, from: offset),
            case let count = length(bytes.slice(offset + 1, end - offset - 1)), count >= 0
        else { return .empty }
        offset = end + 2 + count + 2
        return bytes.slice(end + 2, count)
    }

    private func length(_ text: ByteView) -> Int {
        guard let length = parseInteger(text) else {
            unreachable("a reply's lengths are numbers")
        }
        return Int(length)
    }
}
