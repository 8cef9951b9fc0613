import Base
import Database
import JSON
import RESP

// A script can store these texts, so each cluster version keeps its own. Those of version 8 follow Redis 8.8, because applications
// match them.
extension JSONCall {
    func refuse(_ error: JSONError) {
        let fixed: JSONLimits = JSONLimits()
        switch error {
        case .exceeded(.outputBytes, ..<fixed.outputBytesMax), .exceeded(.matches, ..<fixed.matchesMax),
            .exceeded(.steps, ..<fixed.stepsMax):
            execution.refuseTemporaryMemory()
        case .exceeded(.depth, let limit) where hasRedisReplies:
            reply.error(text: "ERR recursion limit exceeded: a JSON document may have \(limit) nesting levels")
        case .integerOverflow where hasRedisReplies: reply.error("ERR numeric overflow")
        case .notFinite where hasRedisReplies: reply.error("ERR result is not a number")
        default: execution.refuse(error)
        }
    }

    func missingKey() { reply.error("ERR could not perform this operation on a key that doesn't exist") }

    /// The error for a legacy path without a match, or without one of the given type.
    func missingPath(_ text: ByteView, orNot type: JSONType? = nil) {
        let (older, newer): (String, String) =
            switch type {
            case nil, .null: ("", "")
            case .array: (" or is not an array", " or not an array")
            case .object: (" or is not an object", " or not an object")
            case .string: (" or is not a string", " or not a string")
            case .boolean: (" or is not a Boolean", " or not a bool")
            case .integer, .number: (" or is not a number", " or does not contains a number")
            }
        reply.error(text: hasRedisReplies ? "ERR Path does not exist" + newer : JSONCall.doesNotExist(text) + older)
    }

    /// Redis has no error here, and one command has many paths, so the text always names the path.
    func missingParent(of text: ByteView) { reply.error(text: JSONCall.doesNotExist(text)) }

    private static func doesNotExist(_ path: ByteView) -> String {
        "ERR Path '\(path.slice(0, min(path.count, 128)).text)' does not exist"
    }
}
