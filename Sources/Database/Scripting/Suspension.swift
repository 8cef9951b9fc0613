import Base

/// Whether a script is suspended, and the work that is left for when it has ended.
struct Suspension {
    typealias Continuation = () -> Void

    private(set) var isSuspended: Bool = false
    /// Innermost caller first.
    private var continuations: [Continuation] = []

    mutating func suspend() { isSuspended = true }

    /// The continuations stay until the script has ended: it may be suspended again.
    mutating func resume() { isSuspended = false }

    mutating func append(_ continuation: @escaping Continuation) {
        check(isSuspended, "a continuation follows a suspended script")
        continuations.append(continuation)
    }

    mutating func takeContinuations() -> [Continuation] {
        defer { continuations = [] }
        return continuations
    }
}
