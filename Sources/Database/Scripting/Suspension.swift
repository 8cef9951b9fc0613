import Base

/// Whether a script is suspended, and the continuations to run when it finishes.
@usableFromInline struct Suspension {
    typealias Continuation = () -> Void

    @usableFromInline private(set) var isSuspended: Bool = false
    /// The callers' remaining work, innermost caller first.
    private var continuations: [Continuation] = []

    mutating func suspend() { isSuspended = true }

    /// Clears the suspended flag. The continuations stay until the script finishes, because it may be suspended again.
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
