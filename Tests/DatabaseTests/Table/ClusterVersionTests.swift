import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Behaviour that depends on the cluster version.
@Suite struct ClusterVersionTests {
    private func definition(
        _ name: String, version: UInt8, arity: Int = 1, subcommands: [CommandDefinition] = []
    ) -> CommandDefinition {
        let body: CommandBody = .read({ $0.reply.ok() }, reply: .replicated, work: .argumentsAndReply)
        return CommandDefinition(
            name, arity: arity, [.readonly], sharding: .placed(.anyShard), group: .generic, since: "1", complexity: "O(1)",
            summary: "",
            version: ClusterVersion(rawValue: version), subcommands: subcommands,
            body: subcommands.isEmpty ? body : nil)
    }

    @Test func commandIsAvailableFromItsVersion() {
        let all = CommandTable(families: [
            [
                definition("old", version: 1), definition("new", version: 2),
                definition(
                    "both", version: 1, arity: -2,
                    subcommands: [definition("one", version: 1, arity: 2), definition("two", version: 2, arity: 2)]),
            ]
        ])
        func answer(_ words: String, at version: UInt8) -> String {
            let (arguments, output) = (Arguments(), ByteBuffer())
            let bytes = ByteBuffer()
            bytes.append(text: words)
            arguments.removeAll(over: bytes.view)
            var offset = 0
            for word in words.split(separator: " ") {
                arguments.append(offset: offset, count: word.utf8.count)
                offset += word.utf8.count + 1
            }
            let table = all.at(ClusterVersion(rawValue: version))
            table.replyError(table.resolve(arguments), arguments, ReplyWriter(output, version: .two, discards: false))
            return output.view.text
        }
        #expect(answer("old", at: 1) == "" && answer("new", at: 2) == "" && answer("both two", at: 2) == "")
        #expect(answer("new", at: 1).hasPrefix("-ERR this command can be used when all nodes run a release that has it"))
        expectEqual(answer("both one", at: 1), "")
        #expect(answer("both two", at: 1).hasPrefix("-ERR unknown subcommand"))
        #expect(answer("none", at: 1).hasPrefix("-ERR unknown command"))
        // The cluster upgrades to the next version.
        let raised = all.at(.first).at(.second)
        for words in [["new"], ["both", "two"]] {
            let arguments = Arguments()
            arguments.replace(with: words.map { Array($0.utf8) })
            guard case .command = raised.resolve(arguments) else {
                Issue.record("\(words) must be available from version 2")
                continue
            }
        }
        #expect(all.semantics(at: .first) != all.semantics(at: ClusterVersion(rawValue: 2)))
    }

    @Test func theVersionIsPartOfTheState() throws {
        let machine = StateMachine(seed: 3, version: .first)
        let before = machine.digest()
        machine.raiseVersion(to: 9)
        #expect(machine.clusterVersion.rawValue == 9 && machine.digest() != before)
        machine.raiseVersion(to: 4)
        machine.raiseVersion(to: 1000)
        expectEqual(machine.clusterVersion.rawValue, 9, "the version never decreases")
        let loaded = try EncodedState.load(try EncodedState.bytes(of: machine)).get()
        #expect(loaded.clusterVersion.rawValue == 9 && loaded.digest() == machine.digest())
    }

    /// Releases that disagree on a version's semantics refuse to connect, so new behaviour needs a new version
    /// (docs/contributing.md).
    @Test func semanticsOfReleasedVersionsNeverChange() {
        expectEqual(CommandTable.standard.semantics(at: .first), 8_169_089_066_842_342_856)
        expectEqual(CommandTable.standard.semantics(at: .second), 13_187_619_697_572_718_487)
        expectEqual(CommandTable.standard.semantics(at: .third), 5_007_589_814_547_709_262)
        expectEqual(CommandTable.standard.semantics(at: .fourth), 12_219_590_053_894_540_003)
        expectEqual(CommandTable.standard.semantics(at: .fifth), 12_551_024_584_473_129_372)
        expectEqual(CommandTable.standard.semantics(at: .sixth), 13_842_264_545_536_331_248)
        expectEqual(CommandTable.standard.semantics(at: .seventh), 9_185_181_733_365_357_892)
        expectEqual(CommandTable.standard.semantics(at: .eighth), 6_101_813_950_388_200_530)
    }
}
