/// A reply that the model predicts. It is independent of the protocol version, and may leave details open.
package indirect enum Answer: Equatable, Sendable {
    case status(String)
    /// An error that begins with this text.
    case error(String)
    case integer(Int)
    /// An integer in RESP2.
    case boolean(Bool)
    case text(String)
    /// A double in RESP3, a bulk string in RESP2.
    case double(String)
    /// A double with this value in any notation, or a bulk string with one in RESP2 and from a script.
    case number(Double, isText: Bool = false)
    case null
    case nullArray
    case array([Answer])
    /// An array in any order.
    case unordered([Answer])
    /// A flat array of alternating keys and values. The pairs may be in any order.
    case unorderedPairs([Answer])
    /// A set in RESP3, an array in RESP2; in any order.
    case set([Answer])
    /// Alternating keys and values; a map in RESP3, a flat array in RESP2. The pairs may be in any order.
    case map([Answer])
    /// Alternating first and second elements; an array of pairs in RESP3, a flat array in RESP2.
    case pairs([Answer])
    /// A push in RESP3, an array in RESP2.
    case push([Answer])
    /// A reply whose shape depends on the protocol version in another way.
    case byProtocol(two: Answer, three: Answer)
    /// An integer in this range.
    case between(ClosedRange<Int>)
    case oneOf([Answer])
    /// Any reply but an error.
    case any

    package static let ok: Answer = .status("OK")

    package static func texts(_ texts: some Sequence<String>) -> Answer { .array(texts.map(Answer.text)) }

    package var isError: Bool { if case .error = self { true } else { false } }
}
