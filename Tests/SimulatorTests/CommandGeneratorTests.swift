import Base
import Commands
import Database
import Testing

@testable import Simulator
@testable import TestSupport

@Suite struct CommandGeneratorTests {
    @Test func everyDataCommandIsGenerated() {
        let generator = CommandGenerator(random: RandomGenerator(seed: 1))
        let drawn = Set(generator.commands.map(\.fullName))
        let all = CommandTable.standard.commands.flatMap { $0.isContainer ? $0.subcommands : [$0] }
        for command in all where command.scope == .write && !command.flags.contains(.admin) && !command.flags.contains(.blocking)
        {
            if command.definition.group == .scripting { continue }
            #expect(
                drawn.contains(command.fullName) != CommandGenerator.leftOut.contains(command.fullName), "\(command.fullName)")
        }
        for name in CommandGenerator.forms.keys {
            #expect(drawn.contains(name), "a form must name an existing command: \(name)")
        }
    }

    @Test(.long) func everyGeneratedCommandSometimesSucceeds() {
        let drawn = DrawnCommands(seed: 3)
        var answered: Set<String> = []
        var errors: [String: String] = [:]
        let count = 20_000
        var failed = 0
        for _ in 0..<count {
            let (command, words, reply) = drawn.next()
            #expect(DrawnCommands.problem(reply) == nil, "\(words.map(abbreviated)): \(String(decoding: reply, as: UTF8.self))")
            if reply.first == UInt8(ascii: "-") {
                failed += 1
                errors[command.fullName] = "\(words.map(abbreviated).joined(separator: " ")) → \(abbreviated(reply))"
            } else {
                answered.insert(command.fullName)
            }
        }
        for command in CommandGenerator(random: RandomGenerator(seed: 1)).commands where !answered.contains(command.fullName) {
            // If this fails, the command probably needs a form in `CommandGenerator+Forms`.
            Issue.record("\(command.fullName) is only answered with errors: \(errors[command.fullName] ?? "it is never drawn")")
        }
        #expect(failed < count * 2 / 5, "\(failed)")
        expectEqual(drawn.replay().digest(), drawn.machine.digest())
    }

    @Test func sameSeedGeneratesTheSameCommands() {
        var one = CommandGenerator(random: RandomGenerator(seed: 9))
        var other = CommandGenerator(random: RandomGenerator(seed: 9))
        for _ in 0..<500 { expectEqual(one.draw(), other.draw()) }
    }
}
