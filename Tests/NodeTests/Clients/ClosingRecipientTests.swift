import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// A close can take long, for a slow reader or during a strict snapshot. Commands in flight may be executed meanwhile.
@Suite struct ClosingRecipientTests: ClientSuite {
    let bench: Bench

    /// The confirmation's offset would make the client resume after the message that it never got.
    @Test(arguments: ["nothing", "message", "invalidation", "state file"]) func noReplyFollowsAMissedPush(missed: String) throws {
        let connection = client()
        send("HELLO 3;SUBSCRIBE c", connection)
        applyProposals()
        send("KV.SUBSCRIBE c", connection)
        clients.close(connection, .afterOutput)
        switch missed {
        case "message": parts.clients.subscribers.push(ByteView("*0\r\n"), to: connection.id.rawValue)
        case "invalidation": parts.clients.subscribers.pushInvalidation(ByteView("*0\r\n"), to: connection)
        case "state file": parts.commands.replies.stateMachineReplaced(parts.replication.replica.machine)
        default: break
        }
        applyProposals()
        expectEqual(bench.takeOutput(of: connection).isEmpty, missed != "nothing")
    }

    /// The client would take a later reply for one of those that were dropped.
    @Test(arguments: ["INCR n", "MULTI;INCR n;CLIENT REPLY ON;EXEC"]) func noReplyFollowsDroppedOutput(commands: String) {
        let connection = client()
        send(commands, connection)
        clients.closeForOutputLimit(connection)
        applyProposals()
        expectEqual(connection.output.view.text, "")
    }

    @Test(arguments: [false, true]) func noReplyFollowsAGapInAnotherShardsMessages(wasClosing: Bool) throws {
        let guest = try GuestBench()
        let connection = guest.client("HELLO 3", "SSUBSCRIBE a")
        guest.resume()
        guest.cluster.run(milliseconds: 5)
        if wasClosing { guest.components.clients.table.close(connection, .afterOutput) }
        guest.feed(applied: guest.last, gap: true)
        expectEqual([connection.isClosing, connection.writer.discards], [true, true])
    }

    @Test func anElementIsPutBackIfItsReplyIsDropped() throws {
        let (connection, other) = (client(), client())
        send("RPUSH jobs job", other)
        applyProposals()
        send("BLPOP jobs 0", connection)
        clients.closeForUnknownOutcome(connection)
        applyProposals()
        expectEqual(bench.takeOutput(of: connection), "")
        parts.commands.connections.closed(connection.id)
        send("LPOP jobs", other)
        applyProposals()
        expectEqual(bench.takeOutput(of: other), "job")
    }
}
