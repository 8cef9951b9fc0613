import Base
import JSON
import RESP

/// The option FORMAT of JSON.GET and JSON.ARRPOP.
///
/// Redis refuses it in RESP2. Here it works in both protocols, because KV.ONCE and transactions across shards execute a command once
/// for both.
enum JSONReplyFormat {
    case text
    /// EXPAND1: null, Booleans and numbers have their RESP types, and other values are text.
    case expandedScalars
    /// EXPAND: all values have their RESP types.
    case expanded

    /// A value whose size has been admitted.
    enum Value {
        case absent
        /// Its place in the text of the reply.
        case text(Range<Int>)
        /// Valid as long as its document.
        case expanded(JSONNode)

        var isPresent: Bool { if case .absent = self { false } else { true } }

        func write(to reply: ReplyWriter, text: ByteBuffer) {
            switch self {
            case .absent: reply.null()
            case .text(let place): reply.bulk(place, in: text)
            case .expanded(let node): if !reply.discards { node.writeExpanded(to: reply) }
            }
        }
    }

    /// Returns nil after replying with an error.
    ///
    /// - Parameter textName: the command's name for `text`.
    init?(_ name: ByteView, textName: StaticString, _ call: JSONCall) {
        if name.equalsIgnoringCase(textName) {
            self = .text
        } else if !call.hasRedisReplies {
            call.reply.error("ERR only FORMAT STRING is supported; use JSON.RESP, or parse the JSON text")
            return nil
        } else if name.equalsIgnoringCase("expand1") {
            self = .expandedScalars
        } else if name.equalsIgnoringCase("expand") {
            self = .expanded
        } else {
            call.reply.error("ERR wrong reply format")
            return nil
        }
    }

    /// Does all that can fail, so that the reply can follow without an error.
    func prepare(_ node: JSONNode, style: JSONTextStyle = JSONTextStyle(), text: ByteBuffer, _ call: JSONCall) throws(JSONError)
        -> Value
    {
        if self == .text || self == .expandedScalars && (node.isContainer || node.type == .string) {
            return .text(try call.append(.value(node), style: style, to: text))
        }
        try node.countExpandedBytes(call.context)
        return .expanded(node)
    }
}
