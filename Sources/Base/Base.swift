// Base: the foundation of every other module.
//
// Owns byte views and buffers, identifiers, the checksum (CRC32C), the seeded hash and the seeded random
// generator, and `check`, the assertion that stays on in release builds.
//
// It never does I/O, never reads a clock, never asks the system for randomness and never depends on anything
// that differs from one process to the next (`Hasher`, `Dictionary` order, pointers): two nodes that run it with
// the same input do the same thing.
//
// Start with `ByteView` (unowned, bounds-checked bytes) and `ByteBuffer` (the growing buffer that everything is
// parsed from and written to), then `Identifiers`.
//
// Most accessors here are `@inlinable`: without it a byte access from another module costs a function call (measured at 3.5x for
// generic containers). Other modules, such as `RESP` and `Database`, use it on their hot paths too.

/// Crashes if `condition` is false. It is enabled in every build, because a node recovers from a crash but not from a violated
/// invariant. (`precondition` under `-O` traps without its text.)
///
/// - Parameters:
///   - condition: the invariant.
///   - message: the invariant in words, as it must hold ("a vote is given at most once in a term").
@inlinable @inline(__always)
package func check(_ condition: Bool, _ message: StaticString, file: StaticString = #fileID, line: UInt = #line) {
    if !condition { checkFailed(message, file: file, line: line) }
}

/// `check` with a computed message. Literals use the other overload, because each inlined copy of this one makes the optimizer
/// process a `String` construction.
@inlinable @inline(__always) @_disfavoredOverload
package func check(
    _ condition: @autoclosure () -> Bool,
    _ message: @autoclosure () -> String,
    file: StaticString = #fileID,
    line: UInt = #line
) {
    if !condition() { checkFailed(message(), file: file, line: line) }
}

/// Stops the process at a point that correct code never reaches. `message` states the invariant, as for `check`.
@inlinable @inline(__always)
package func unreachable(_ message: StaticString, file: StaticString = #fileID, line: UInt = #line) -> Never {
    checkFailed(message, file: file, line: line)
}

/// `unreachable` with an interpolated message.
@inlinable @inline(__always) @_disfavoredOverload
package func unreachable(_ message: String, file: StaticString = #fileID, line: UInt = #line) -> Never {
    checkFailed(message, file: file, line: line)
}

/// The cold path of `check`, kept out of line so that the hot path is one compare and one jump.
@inline(never) @usableFromInline
func checkFailed(_ message: String, file: StaticString, line: UInt) -> Never {
    fatalError("invariant does not hold: \(message)", file: file, line: line)
}

@inline(never) @usableFromInline
func checkFailed(_ message: StaticString, file: StaticString, line: UInt) -> Never {
    checkFailed(message.description, file: file, line: line)
}
