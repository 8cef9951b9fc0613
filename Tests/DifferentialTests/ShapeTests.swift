import Base
import Database
import Differential
import RESP
import Testing

@testable import TestSupport

@Suite struct ShapeTests {
    @Test func everyDataCommandHasAShapeOrAnExclusion() {
        #expect(
            ShapeTable.uncovered(.standard).isEmpty,
            "add shapes in Simulations/Differential/Shapes, or an exclusion with its reason")
    }

    @Test func shapesAndExclusionsNameExistingCommands() {
        #expect(ShapeTable.unknownCommands(.standard).isEmpty)
        let shaped = Set(ShapeTable.families.flatMap { $0.shapes.map(\.fullName) })
        for (command, reason) in ShapeTable.exclusions { #expect(!shaped.contains(command) && !reason.isEmpty, "\(command)") }
    }

    @Test(arguments: NewerPeer.allCases) func newerCommandsAreGeneratedOnlyOnRequest(peer: NewerPeer) {
        func names(_ options: SequenceOptions) -> Set<String> {
            Set((0..<30).flatMap { CommandSequence(options, number: $0).steps.map(\.name) })
        }
        let redisCommands = CommandTable.standard.commands.filter { $0.definition.group != .coracle }
        let newer = Set(redisCommands.filter { $0.definition.version == .fifth }.map(\.name))
        var options = SequenceOptions()
        #expect(names(options).isDisjoint(with: newer))
        options.newerPeer = peer
        expectEqual(names(options).intersection(newer), peer == .valkey ? ["delifeq", "hsetex"] : newer.subtracting(["delifeq"]))
    }

    /// Shows that the coverage check detects a missing shape.
    @Test func commandWithoutAShapeIsDetected() {
        let planted = CommandDefinition(
            "planted", arity: 1, [.readonly], sharding: .placed(.anyShard), group: .generic, since: "1", complexity: "",
            summary: "",
            body: .read({ $0.reply.ok() }, reply: .replicated, work: .argumentsAndReply))
        expectEqual(ShapeTable.uncovered(CommandTable(families: [[planted]])), ["planted"])
    }

    @Test func sequenceIsDeterminedBySeedAndNumber() {
        var options = SequenceOptions()
        expectEqual(CommandSequence(options, number: 5), CommandSequence(options, number: 5))
        #expect(CommandSequence(options, number: 5).steps != CommandSequence(options, number: 6).steps)
        expectEqual(CommandSequence(options, number: 5).steps.count, 201)
        expectEqual(CommandSequence(options, number: 5).steps.last?.isReload, true)
        let before = CommandSequence(options, number: 5).steps
        options.seed = 2
        #expect(CommandSequence(options, number: 5).steps != before)
    }

    @Test func everyShapeIsGenerated() {
        var drawn: Set<String> = []
        for number in 0..<400 {
            var options = SequenceOptions()
            if number >= 300 { options.family = "script" }
            for step in CommandSequence(options, number: number).steps {
                drawn.insert(step.name)
                if step.words.count > 1 { drawn.insert("\(step.name) \(step.words[1].lowercasedText)") }
            }
        }
        for family in ShapeTable.families { for shape in family.shapes { #expect(drawn.contains(shape.name), "\(shape.name)") } }
    }

    @Test func fieldTTLCommandsAreGeneratedOnRequest() {
        func names(_ options: SequenceOptions) -> Set<String> {
            Set((0..<20).flatMap { CommandSequence(options, number: $0).steps.map(\.name) })
        }
        let wanted: Set = [
            "hexpire", "hpexpire", "hexpireat", "hpexpireat", "hpersist", "httl", "hpttl", "hexpiretime", "hpexpiretime",
        ]
        var options = SequenceOptions()
        options.family = "hash"
        #expect(names(options).isDisjoint(with: wanted))
        options.includesFieldDeadlines = true
        #expect(names(options).isSuperset(of: wanted))
    }

    @Test func familyOptionExcludesOtherFamilies() {
        var options = SequenceOptions()
        options.family = "hash"
        let names = Set(CommandSequence(options, number: 1).steps.map(\.name))
        #expect(names.contains("hset") && !names.contains("zadd") && !names.contains("lpush"))
    }

    /// Each TTL argument is far in the future, long past, or followed by a pause, so no reply depends on the machine's speed.
    @Test(.long) func noKeyExpiresBetweenTwoCommands() {
        let places = ["pexpire": 2, "expire": 2, "psetex": 2, "setex": 2, "restore": 2]
        for number in 0..<2000 {
            var options = SequenceOptions()
            options.family = number % 2 == 0 ? "string" : "sort"
            for step in CommandSequence(options, number: number).steps where !step.pauses {
                var deadlines: [Word] = []
                let needed = step.name.hasSuffix("expire") ? 3 : 4
                if let place = places[step.name], step.words.count >= needed { deadlines.append(step.words[place]) }
                for (index, word) in step.words.enumerated().dropFirst(2)
                where ["ex", "px"].contains(word.lowercasedText) && index + 1 < step.words.count
                    && ["set", "getex"].contains(step.name)
                {
                    deadlines.append(step.words[index + 1])
                }
                for text in deadlines {
                    let number = text.withView { parseInteger($0) } ?? 0
                    #expect(number <= 0 || number >= 100_000, "\(step.line)")
                }
            }
        }
    }

    @Test func linesAreWrittenForRedisCLI() {
        expectEqual(Step(["set".word, [], [0, 0x22, 0x41, 0xFF], "a b".word, "x".word]).line, #"set "" "\x00\"A\xff" "a b" x"#)
    }
}

extension String {
    var word: Word { Word(utf8) }
}
