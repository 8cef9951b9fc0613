/// How a native function fails. The machine makes an error value of it, with the position of the caller where Lua has one.
package enum Failure: Error {
    /// `error(value, 0)`: any value, as it is.
    case value(Value)
    /// A text: "user_script:3: text".
    case message(StaticString)
    /// An error of the machine itself: it has a position where an instruction made it, and none in a native function ("table
    /// index is nil").
    case machine(StaticString)
    /// A message built at run time (`Heap.makeString`).
    case text(Value)
    /// Something is wrong with an argument, counted from 0: "user_script:3: bad argument #1 to 'rep' (text)".
    case argument(Int, StaticString)
    /// Like `argument`, with a message built at run time.
    case argumentText(Int, Value)
    /// An argument has another type than expected: "… (number expected, got no value)".
    case argumentType(Int, expected: StaticString)
    /// The end of the run: `pcall` doesn't catch it.
    case limit(Limit)

    /// A limit of the run.
    package enum Limit: Sendable {
        case instructions
        case memory
    }

    /// A text made from parts. Not for hot paths.
    package static func text(_ text: String, _ heap: Heap) -> Failure { .text(Value(heap.makeString(text))) }
}
