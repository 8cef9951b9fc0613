import Glibc
import Testing

extension Trait where Self == ConditionTrait {
    /// Marks a test that takes more than a few seconds in a debug build, so that `swift test` stays quick.
    ///
    /// `.ci/long-tests` runs only these tests, and `CORACLE_LONG_TESTS=1 swift test` runs them along with the others.
    static var long: Self {
        .enabled(if: getenv("CORACLE_LONG_TESTS").map { String(cString: $0) } == "1", "long: run with CORACLE_LONG_TESTS=1")
    }
}
