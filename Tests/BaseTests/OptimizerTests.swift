import Base
import Testing

@Suite struct OptimizerTests {
    /// `Base` is optimized in debug builds too.
    @Test func assignmentsInALoopAreKept() { #expect(OptimizerCheck.passes) }
}
