import Base
import RESP

/// Reads the leading strings of a push in RESP2 form.
struct PushStrings {
    private var rest: ByteView

    init(_ message: ByteView) { rest = message.firstIndex(of: 0x0A).map { message.dropFirst($0 + 1) } ?? .empty }

    mutating func next() -> ByteView? {
        guard let end = rest.firstIndex(of: 0x0A), end > 2, rest[0] == UInt8(ascii: "$"),
            let length = parseInteger(rest.slice(1, end - 2)), length >= 0, length <= rest.count - end - 3
        else { return nil }
        defer { rest = rest.dropFirst(end + 3 + Int(length)) }
        return rest.slice(end + 1, Int(length))
    }
}
