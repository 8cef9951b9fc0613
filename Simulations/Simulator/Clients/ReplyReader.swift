import Base

/// Parses RESP2 and RESP3 replies from arbitrary chunks of bytes. RESP3 types are mapped to their RESP2 equivalents, so a reply
/// has the same form in both protocols.
struct ReplyReader {
    /// What was found at the front of the input.
    enum Outcome: Equatable {
        case reply(Reply)
        /// More bytes are needed.
        case incomplete
        /// Not a reply, and why.
        case malformed(String)
    }

    private let input = ByteBuffer(capacity: 512)
    /// The first byte of each part of the last reply, depth first.
    let types: ByteBuffer = ByteBuffer(capacity: 16)

    /// Appends bytes to the unread input.
    func append(_ view: ByteView) { input.append(view) }

    /// Number of bytes not yet read.
    var unread: Int { input.count }

    /// Takes the next whole reply out of the input.
    func next() -> Outcome {
        var cursor = Cursor(view: input.view)
        types.removeAll()
        let outcome = cursor.value(depth: 0, types)
        if case .reply = outcome { input.consume(cursor.offset) }
        return outcome
    }

    /// A read position. The input is consumed only once a reply is complete.
    private struct Cursor {
        let view: ByteView
        var offset = 0

        mutating func line() -> ByteView? {
            var end = offset
            while end + 1 < view.count {
                if view[end] == 0x0D, view[end + 1] == 0x0A {
                    let line = view.slice(offset, end - offset)
                    offset = end + 2
                    return line
                }
                end += 1
            }
            return nil
        }

        mutating func value(depth: Int, _ types: ByteBuffer) -> Outcome {
            if depth > 16 { return .malformed("a reply is nested too deeply") }
            guard let line = line() else { return .incomplete }
            if line.isEmpty { return .malformed("an empty line") }
            let rest = line.dropFirst(1)
            types.append(byte: line[0])
            switch line[0] {
            case UInt8(ascii: "+"): return .reply(.simple(rest.array))
            case UInt8(ascii: "-"): return .reply(.error(rest.array))
            case UInt8(ascii: ":"):
                guard let number = decimal(rest) else { return .malformed("not an integer") }
                return .reply(.integer(number))
            case UInt8(ascii: "_"): return .reply(.null)
            // Doubles and big numbers become bulk strings, as in RESP2.
            case UInt8(ascii: ","), UInt8(ascii: "("): return .reply(.bulk(rest.array))
            case UInt8(ascii: "#"): return .reply(.integer(rest.count == 1 && rest[0] == UInt8(ascii: "t") ? 1 : 0))
            case UInt8(ascii: "$"), UInt8(ascii: "="): return bulk(decimal(rest))
            case UInt8(ascii: "*"), UInt8(ascii: "~"), UInt8(ascii: ">"): return array(decimal(rest), depth: depth, types)
            case UInt8(ascii: "%"): return array(decimal(rest).map { $0 * 2 }, depth: depth, types)
            default: return .malformed("a reply begins with byte \(line[0])")
            }
        }

        private mutating func bulk(_ count: Int64?) -> Outcome {
            guard let count, count >= -1, count < 1 << 30 else { return .malformed("not a length") }
            if count < 0 { return .reply(.null) }
            let size = Int(count)
            if view.count - offset < size + 2 { return .incomplete }
            let bytes = view.slice(offset, size).array
            if view[offset + size] != 0x0D || view[offset + size + 1] != 0x0A {
                return .malformed("a bulk string does not end with CRLF")
            }
            offset += size + 2
            return .reply(.bulk(bytes))
        }

        private mutating func array(_ count: Int64?, depth: Int, _ types: ByteBuffer) -> Outcome {
            guard let count, count >= -1, count < 1 << 20 else { return .malformed("not a number of elements") }
            if count < 0 { return .reply(.null) }
            var elements: [Reply] = []
            for _ in 0..<count {
                switch value(depth: depth + 1, types) {
                case .reply(let element): elements.append(element)
                case let other: return other
                }
            }
            return .reply(.array(elements))
        }

        private func decimal(_ digits: ByteView) -> Int64? {
            if digits.isEmpty || digits.count > 20 { return nil }
            return Int64(String(decoding: digits.rawBuffer, as: UTF8.self))
        }
    }
}
