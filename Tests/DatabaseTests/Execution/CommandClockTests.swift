import Base
import Forms
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct CommandClockTests {
    private static let script: [String] = ["EVAL", "return redis.call('time')", "0"]

    /// The microseconds in a sequence of TIME replies.
    private func microseconds(_ replies: String) -> [Int] {
        replies.split(separator: "\r\n").compactMap { Int($0) }.filter { $0 < 1_000_000 }
    }

    /// Applies one entry with these commands.
    private func apply(_ commands: [[String]], first: UInt64, to machine: LogDriver) -> [Int] {
        let output = ByteBuffer()
        let items = commands.map { (database: 0, words: $0.map { Array($0.utf8) }) }
        machine.apply(machine.payload([machine.segment(items, first: first)]), reply: ReplyWriter(output))
        return microseconds(output.view.text)
    }

    @Test func commandsOfOneEntryAndOfEntriesWithOneTimestampGetIncreasingTimes() {
        let machine = LogDriver()
        expectEqual(apply([Self.script, ["TIME"], Self.script], first: 1, to: machine), [0, 1, 2])
        expectEqual(apply([Self.script], first: 4, to: machine), [3])
        machine.pass(milliseconds: 1)
        expectEqual(apply([Self.script], first: 5, to: machine), [1000])
        expectEqual(machine.machine.time, machine.now, "expiry doesn't follow TIME")
    }

    @Test func timeIsConstantWithinAnEntryBeforeVersion4() {
        expectEqual(apply([Self.script, ["TIME"], Self.script], first: 1, to: LogDriver(version: .third)), [0, 0, 0])
    }

    @Test func timeIsConstantWithinAScript() {
        let twice = ["EVAL", "return {redis.call('time'), redis.call('time')}", "0"]
        expectEqual(apply([twice, twice], first: 1, to: LogDriver()), [0, 0, 1, 1])
    }

    @Test func aStateFileContinuesTheSequence() throws {
        let machine = LogDriver()
        expectEqual(apply([Self.script, Self.script], first: 1, to: machine), [0, 1])
        let copy = LogDriver(try machine.machine.readBack().machine, like: machine)
        expectEqual(apply([Self.script], first: 3, to: copy), [2])
    }

    @Test func readsGetIncreasingTimesAndLeaveTheStateAlone() {
        let machine = LogDriver()
        expectEqual(apply([Self.script], first: 1, to: machine), [0])
        let digest = machine.machine.digest()
        let output = ByteBuffer()
        for words in [["TIME"], ["EVAL_RO", Self.script[1], "0"], ["TIME"]] {
            withArguments(words.map { Array($0.utf8) }) { arguments in
                guard case .command(let command) = machine.machine.table.resolve(arguments) else { return }
                machine.machine.read(
                    command, arguments: arguments, database: 0, readTime: machine.now, random: 1, reply: ReplyWriter(output))
            }
        }
        expectEqual(microseconds(output.view.text), [1, 2, 3])
        expectEqual(machine.machine.digest(), digest)
    }
}
