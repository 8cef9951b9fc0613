import Base

/// Finds where replies end without building them, for load generators and proxies. It accepts the same types as `ReplyParser`,
/// but validates less and keeps only two fields of state between calls.
package struct ReplyScanner {
    /// The number of values that the current reply still lacks. 0 between replies.
    private var pending = 0
    /// Whether the current reply is an error.
    private var beganAsError = false

    /// What was found at the front of the input.
    package enum Outcome: Equatable, Sendable {
        /// A reply ends here. `isError` is true only for a top-level error, not for one inside an aggregate.
        case reply(consumed: Int, isError: Bool)
        /// The reply is incomplete. The caller drops `consumed` bytes and calls again with more.
        case incomplete(consumed: Int)
        /// The input is not a valid reply.
        case failure(ReplyError)
    }

    /// A scanner at the start of a connection.
    package init() {}

    /// Reads to the end of the reply that is at the front of `input`.
    package mutating func next(in input: ByteView) -> Outcome {
        var position = 0
        while true {
            if input.count - position < 3 { return .incomplete(consumed: position) }
            let type = input[position]
            guard let end = input.firstIndex(of: ASCII.carriageReturn, from: position + 1), end + 2 <= input.count else {
                return .incomplete(consumed: position)
            }
            if pending == 0 {
                pending = 1
                beganAsError = type == UInt8(ascii: "-") || type == UInt8(ascii: "!")
            }
            var nextOffset = end + 2
            switch type {
            case UInt8(ascii: "$"), UInt8(ascii: "="), UInt8(ascii: "!"):
                guard let count = parseInteger(input.slice(position + 1, end - position - 1)), count <= Int64(Int32.max) else {
                    return .failure(.invalidLength)
                }
                if count >= 0 { nextOffset += Int(count) + 2 }
                if nextOffset > input.count { return .incomplete(consumed: position) }
            case UInt8(ascii: "*"), UInt8(ascii: "%"), UInt8(ascii: "~"), UInt8(ascii: ">"), UInt8(ascii: "|"):
                guard let count = parseInteger(input.slice(position + 1, end - position - 1)), count <= Int64(Int32.max) else {
                    return .failure(.invalidLength)
                }
                let pairs = type == UInt8(ascii: "%") || type == UInt8(ascii: "|")
                if count > 0 { pending += pairs ? Int(count) * 2 : Int(count) }
                // Attributes precede a value and don't count as one.
                if type == UInt8(ascii: "|") { pending += 1 }
            case UInt8(ascii: "+"), UInt8(ascii: "-"), UInt8(ascii: ":"), UInt8(ascii: "_"), UInt8(ascii: ","),
                UInt8(ascii: "#"), UInt8(ascii: "("):
                break
            default: return .failure(.unknownType(type))
            }
            position = nextOffset
            pending -= 1
            if pending == 0 { return .reply(consumed: position, isError: beganAsError) }
        }
    }
}
