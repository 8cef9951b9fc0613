import Base
import Commands
import Differential
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// A command that fails has no effect, so the client can safely retry it.
@Suite struct FailedCommandTests {
    /// Runs sequences of commands of all families, some with invalid arguments.
    @Test(arguments: 0..<8) func anErrorChangesNothing(part: Int) {
        var refused: Set<String> = []
        for number in 0..<4 {
            let machine = LogDriver()
            var digest = machine.call("DEBUG DIGEST")
            for step in CommandSequence(SequenceOptions(), number: 4 * part + number).steps
            where FailedCommandTests.isDataCommand(step) {
                let reply = machine.call(bytes: step.words)
                let now = machine.call("DEBUG DIGEST")
                if reply.first == UInt8(ascii: "-") {
                    expectEqual(now, digest, "\(step.line): \(String(decoding: reply, as: UTF8.self))")
                    refused.insert(step.name)
                }
                digest = now
            }
        }
        #expect(refused.count > 30, "many different commands must fail: \(refused.sorted())")
    }

    /// Whether the state machine executes the step.
    private static func isDataCommand(_ step: Step) -> Bool {
        var isDataCommand = false
        withArguments(step.words) { arguments in
            guard case .command(let command) = CommandTable.standard.resolve(arguments) else { return }
            // A script keeps the writes that it made before its error.
            isDataCommand = command.scope(of: arguments) != .local && !command.categories.contains(.scripting)
        }
        return isDataCommand
    }
}
