import Foundation
import Glibc
import Synchronization

/// An error of the test harness. The text says what was expected and what was observed.
struct TestFailure: Error, CustomStringConvertible {
    let description: String
    init(_ description: String) { self.description = description }

    /// A system call that failed.
    static func system(_ operation: String, _ code: Int32 = errno) -> TestFailure {
        TestFailure("can't \(operation): \(String(cString: strerror(code)))")
    }
}

/// Polls `condition` until it holds.
///
/// - Throws: `TestFailure` if it doesn't hold within `limit`. The message ends with the result of `seen`.
func eventually(
    _ what: String, within limit: Duration = .seconds(30), every pause: Duration = .milliseconds(5),
    seen: () -> String = { "" }, _ condition: () throws -> Bool
) throws {
    let deadline = ContinuousClock.now + limit
    while try !condition() {
        if ContinuousClock.now > deadline { throw TestFailure("timed out after \(limit) waiting until \(what). \(seen())") }
        _ = poll(nil, 0, Int32(max(1, pause.milliseconds)))
    }
}

extension Duration {
    /// Whole milliseconds.
    var milliseconds: Int { Int(components.seconds) * 1000 + Int(components.attoseconds / 1_000_000_000_000_000) }
}

/// Dedicated threads for blocking work, which would starve the test runner's small thread pool.
final class Workers {
    private let group = DispatchGroup()

    /// Runs `body` on a thread of its own.
    func start(_ body: @escaping @Sendable () -> Void) {
        group.enter()
        let group = group
        let thread = Thread {
            body()
            group.leave()
        }
        thread.stackSize = 1 << 20
        thread.start()
    }

    /// Waits for all of them.
    func join(within limit: Duration = .seconds(60)) throws {
        if group.wait(timeout: .now() + .milliseconds(limit.milliseconds)) == .timedOut {
            throw TestFailure("the test's worker threads did not finish within \(limit)")
        }
    }
}

/// A flag that threads share.
final class Flag: Sendable {
    private let value = Atomic<Bool>(false)
    var isRaised: Bool { value.load(ordering: .acquiring) }
    func raise() { value.store(true, ordering: .releasing) }
}
