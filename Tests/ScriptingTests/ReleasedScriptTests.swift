import Base
import Commands
import Database
import Foundation
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

/// A script can store any reply that it gets, so replies are part of a log entry's semantics.
@Suite struct ReleasedScriptTests {
    /// Calls a command with 0 to 5 arguments, and returns all replies.
    private static let script = """
        local words, seen = {unpack(ARGV)}, {}
        for _, word in ipairs{'k', '1', '2', '3', '4', ''} do
            seen[#seen + 1] = {{redis.pcall(unpack(words))}, (pcall(redis.acl_check_cmd, unpack(words)))}
            words[#words + 1] = word
        end
        return seen
        """

    private static let file = repositoryURL("Tests/ScriptingTests/released-scripts.expected")

    private let machines = [LogDriver(version: .first), LogDriver(version: .second)]

    /// A checksum for each released version.
    private func answers(_ name: String) -> String {
        machines.map { machine in
            machine.call("FLUSHALL")
            let words = [ReleasedScriptTests.script, "0"] + name.split(separator: "|").map(String.init)
            // In the release, PFCOUNT's reply depended on what the node had executed before.
            let replies = (name == "pfcount" ? "" : machine.call(["EVAL_RO"] + words)) + machine.call(["EVAL"] + words)
            return Array(replies.utf8).withView {
                String(decoding: hexadecimalDigits(of: SHA1.hash($0)).prefix(8), as: UTF8.self)
            }
        }.joined(separator: " ")
    }

    /// The file was written by the release that it names. Never regenerate it: a change needs a new cluster version.
    @Test func everyCommandRepliesAsInTheRelease() throws {
        var released: [String: String] = [:]
        for line in try String(contentsOf: ReleasedScriptTests.file, encoding: .utf8).split(separator: "\n")
        where line.first != "#" {
            let parts = line.split(separator: " ", maxSplits: 1).map(String.init)
            released[parts[0]] = parts[1]
            expectEqual(answers(parts[0]), parts[1], "\(parts[0])")
        }
        for command in CommandTable.standard.commands {
            for one in [command] + command.subcommands where released[one.fullName] == nil {
                expectEqual(
                    answers(one.fullName), released["\(command.name)|nosuch"] ?? released["nosuch"], "\(one.fullName) is new")
            }
        }
    }
}
