import Base
import Foundation
import RESP
import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// Runs the example of each page in docs/reference/commands on a new node, and compares the replies in redis-cli's format.
@Suite struct CommandExampleTests {
    private static let folder = repositoryURL("docs/reference/commands")

    @Test(arguments: try FileManager.default.contentsOfDirectory(atPath: folder.path).sorted())
    func examplesMatchActualReplies(_ page: String) throws {
        let text = try String(contentsOf: CommandExampleTests.folder.appending(path: page), encoding: .utf8)
        let parts = text.components(separatedBy: "```\n")
        let example = try #require(parts.count == 3 ? parts[1] : nil, "one example between lines of ```")
        let cluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        let client = cluster.connect(machine)
        var shown = ""
        for line in example.components(separatedBy: "\n") where line.hasPrefix("> ") {
            cluster.send(line.dropFirst(2) + "\r\n", client, machine)
            cluster.run(milliseconds: 5)
            shown += line + "\n"
            var parser = ReplyParser()
            Array(cluster.take(client, machine).utf8).withView {
                guard case .reply(let reply, _) = parser.next(in: $0) else { return }
                shown += CommandExampleTests.text(of: reply, indentation: 0)
            }
        }
        expectEqual(shown, example)
    }

    /// Formats a RESP2 reply as redis-cli does.
    private static func text(of reply: Reply, indentation: Int) -> String {
        switch reply {
        case .error: return "(error) \(reply.text ?? "")\n"
        case .integer(let value): return "(integer) \(value)\n"
        case .null: return "(nil)\n"
        case .bulk: return "\"\(reply.text ?? "")\"\n"
        case .array(let elements):
            if elements.isEmpty { return "(empty array)\n" }
            let blanks = String(repeating: " ", count: indentation)
            return elements.enumerated().map { index, element in
                (index == 0 ? "" : blanks) + "\(index + 1)) " + text(of: element, indentation: indentation + 3)
            }.joined()
        default: return (reply.text ?? "\(reply)") + "\n"
        }
    }
}
