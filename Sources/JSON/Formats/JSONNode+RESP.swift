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

    /// Writes the value as FORMAT EXPAND returns it, in the types of RESP3.
    package func writeExpanded(to reply: ReplyWriter) {
        switch type {
        case .null, .string, .integer, .number: writeRESP(to: reply)
        case .boolean: reply.boolean(boolean == true)
        case .array:
            reply.array(count)
            for element in children { element.value.writeExpanded(to: reply) }
        case .object:
            reply.map(count)
            for member in children {
                member.name.writeRESP(to: reply)
                member.value.writeExpanded(to: reply)
            }
        }
    }

    /// Counts at least the bytes that `writeExpanded` writes as output, in either protocol.
    package func countExpandedBytes(_ context: JSONContext) throws(JSONError) {
        switch type {
        case .null, .boolean: try context.count(outputBytes: 5)
        case .integer, .number: try context.count(outputBytes: 32)
        case .string: try context.count(outputBytes: 16 + count)
        case .array, .object:
            try context.count(outputBytes: 16)
            for child in children {
                if layout == .object { try child.name.countExpandedBytes(context) }
                try child.value.countExpandedBytes(context)
            }
        }
    }
}
