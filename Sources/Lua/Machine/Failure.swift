/// An error thrown by a native function. The machine converts it to a Lua error value, and adds the caller's position in the
/// cases where Lua does.
package enum Failure: Error {
    /// Any value, raised unchanged, like `error(value, 0)`.
    case value(Value)
    /// A fixed message, raised with a position: "user_script:3: text".
    case message(StaticString)
    /// An error of the VM itself, such as "table index is nil". It has a position if an instruction raised it, and none if a
    /// native function did.
    case machine(StaticString)
    /// A message built at run time (`Heap.makeString`).
    case text(Value)
    /// An invalid argument, whose index counts from 0: "user_script:3: bad argument #1 to 'rep' (text)".
    case argument(Int, StaticString)
    /// Like `argument`, with a message built at run time.
    case argumentText(Int, Value)
    /// An argument of the wrong type: "… (number expected, got no value)".
    case argumentType(Int, expected: StaticString)
    /// A resource limit was exceeded. This ends the run; `pcall` doesn't catch it.
    case limit(Limit)

    /// A limit of the run.
    package enum Limit: Sendable {
        case instructions
        case memory
    }

    /// A failure with a message built from a Swift string. Not for hot paths.
    package static func text(_ text: String, _ heap: Heap) -> Failure { .text(Value(heap.makeString(text))) }
}
