import Base
import RESP

extension JSONNode {
    /// Writes the value as JSON.RESP returns it. An array or object is a RESP array that begins with its opening bracket.
    package func writeRESP(to reply: ReplyWriter) {
        switch type {
        case .null: reply.null()
        case .boolean: reply.simple(boolean == true ? ByteView("true") : ByteView("false"))
        case .string: withBytes { reply.bulk($0) }
        case .integer, .number:
            if case .integer(let value) = number { reply.integer(value) } else if let number { reply.double(number.double) }
        case .array:
            reply.array(1 + count)
            reply.simple("[")
            for element in children { element.value.writeRESP(to: reply) }
        case .object:
            reply.array(1 + 2 * count)
            reply.simple("{")
            for member in children {
                member.name.writeRESP(to: reply)
                member.value.writeRESP(to: reply)
            }
        }
    }
}
