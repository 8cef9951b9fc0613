import Base
import Database
import Simulator

/// Fuzzes a state machine with sequences of commands of all families, generated from the command table.
///
/// Checks: nothing crashes; every command gets one well-formed reply; applying the same entries again gives the same state.
struct DatabaseFuzz: FuzzTarget {
    init() {}

    mutating func run(_ random: inout RandomGenerator) -> FuzzVerdict {
        let drawn = DrawnCommands(seed: random.next())
        for _ in 0...random.index(below: 400) {
            let (_, words, reply) = drawn.next()
            if let problem = DrawnCommands.problem(reply) {
                let text = words.map { escaped($0) }.joined(separator: " ")
                return .failed("\(problem), after \(text)", input: reply)
            }
        }
        let again = drawn.replay()
        return again.digest() == drawn.machine.digest()
            ? .passed : .failed("replaying the same entries gave a different state", input: [])
    }
}
