import Base
import Commands
import Differential
import RESP
import Testing

@testable import Database

/// Who is answered with an error may send the command again, or go another way: nothing has happened.
@Suite struct RefusalTests {
    /// Sequences of commands of all families, with wrong words among them.
    @Test(arguments: 0..<8) func anErrorChangesNothing(part: Int) {
        var refused: Set<String> = []
        for number in 0..<4 {
            let machine = TestMachine()
            var digest = machine.run("DEBUG DIGEST")
            for step in CommandSequence(SequenceOptions(), number: 4 * part + number).steps where RefusalTests.isOfData(step) {
                let reply = machine.run(bytes: step.words)
                let now = machine.run("DEBUG DIGEST")
                if reply.first == UInt8(ascii: "-") {
                    #expect(now == digest, "\(step.line): \(String(decoding: reply, as: UTF8.self))")
                    refused.insert(step.name)
                }
                digest = now
            }
        }
        #expect(refused.count > 30, "commands of many kinds are refused: \(refused.sorted())")
    }

    /// Whether the state machine carries it out.
    private static func isOfData(_ step: Step) -> Bool {
        var isOfData = false
        withArguments(step.words) { arguments in
            guard case .command(let command) = CommandTable.standard.resolve(arguments) else { return }
            // What a script had done before its error stays.
            isOfData = command.scope(of: arguments) != .local && !command.categories.contains(.scripting)
        }
        return isOfData
    }
}
