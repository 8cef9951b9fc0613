import Base
import Database
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// When a connection is resumed, polled and closed, and how much memory it holds.
@Suite struct ConnectionFlowTests: ClientSuite {
    let bench: Bench

    @Test func onlyAStalledClientWithoutAnotherReasonToWaitIsResumed() {
        let setups: [Setup] = [
            { _ in }, clients.endStall, { clients.stall($0, .mustWaitForClientRead) }, { $0.addRequests(.read) },
            { clients.setPaused($0, true) },
        ]
        for setup in setups {
            let connection: ClientConnection = client { $0.addRequests(.read) }
            clients.stall(connection, .mustWait)
            setup(connection)
            connection.requests.beginWait(for: .node, after: .read)
            parts.clients.responder.endWait(of: connection.id) { _ in }
        }
        expectEqual(clients.activeDeadline, after(0))
        context.lifecycle.isStopping = true
        expectEqual(clients.activeDeadline, .never)
        expectEqual(clients.leak, "clients that wait to continue")
        expectEqual(takeResumed(), [1])
        expectEqual(clients.leak, "a client that is owed something")
        expectEqual(send("PING", client()), "")
        clients.resumeAll()
        expectEqual(takeResumed(), [6])
    }

    @Test func aDrainedSlowReaderWakesTheNodeAndKeepsAtMost16MiB() {
        for (capacity, kept): (Int, Int) in [(16 << 20, 16 << 20), (32 << 20, 64 << 10)] {
            let connection: ClientConnection = client(clients.markSlow)
            _ = connection.output.reserve(capacity)
            send("ECHO \(filler(2_000))", connection)
            bench.takeTurnRequest()
            parts.commands.connections.outputSent(connection.id)
            expectEqual(connection.output.capacity, kept)
            expectEqual(bench.takeTurnRequest(), true)
            parts.commands.dispatcher.resumeClients()
            expectEqual(connection.input.capacity, 1_024)
            expectEqual(connection.flow.awaitsReader, false)
        }
    }

    @Test func aClosingConnectionReleasesItsInput() throws {
        let quitting: ClientConnection = client { parts.commands.dispatcher.bytesArrived($0.id, ByteView("QU")) }
        expectEqual(send("IT;\(filler(5_000))", quitting), "+OK")
        expectEqual(quitting.input.capacity, 16)
        bench.context.account.limitBytes = 2 << 20
        let setups: [Setup] = [{ _ in }, { $0.addRequests(.read) }, clients.markSlow, markClosing]
        for connection in setups.map({ client($0) }) {
            connection.input.append([UInt8](repeating: 0, count: 2 << 20))
            clients.regulateReading(connection)
        }
        expectEqual(takeCloses(), "1 2 3! 4!")
        expectEqual(clients[2]?.input.capacity, 16)
    }

    @Test func inputIsSplitOnlyIfMoreThan4096BytesFollowTheIncompleteCommand() {
        let connection: ClientConnection = client { $0.expectInput(3) }
        func split(_ count: Int) -> Int? { Array(filler(count).utf8).withView { connection.bytesToComplete(from: $0) } }
        expectEqual(split(5_000), nil)
        connection.input.append(text: "ab")
        expectEqual([4_097, 4_098].map(split), [nil, 1])
        connection.expectInput(2)
        expectEqual(split(5_000), nil)
        connection.expectInput(100)
        clients.stall(connection, .mustWait)
        expectEqual(split(5_000), nil)
    }

    @Test func theRecentReplySizeDecaysByAnEighthDownTo16KiB() {
        let connection: ClientConnection = client()
        for (bytes, recent): (Int, Int) in [(16_383, 0), (16_384, 16_384), (24_000, 24_000), (1, 21_000), (1, 18_375), (1, 0)] {
            connection.recentReply.note(bytes)
            expectEqual(connection.recentReply.bytes, recent)
        }
    }

    @Test func noReplyFollowsAnUnknownOutcome() {
        let connection: ClientConnection = client()
        send("INCR n;PING", connection)
        for _ in 0..<2 { clients.closeForUnknownOutcome(connection) }
        expectEqual(connection.requests.replyBytes, 0)
        applyProposals()
        expectEqual([bench.takeOutput(of: connection), takeCloses()], ["", "1"])
        expectEqual(context.statistics.clientsClosedForUnknownOutcome, 1)
    }

    @Test func anOutageClosesAndRetriesClientsOnce() {
        let setups: [Setup] = [
            { $0.requests.beginWait(for: .scriptKill) }, { $0.addRequests(.logged) },
        ]
        beginOutage()
        for _ in 0..<2 {
            for setup in setups { client(setup) }
            markClosing(client { $0.addRequests(.logged) })
            clients.waitForCapacity(client { $0.requests.beginWait(for: .node) }.id)
            parts.clients.outage.afterProposing()
        }
        expectEqual(takeCloses(), "1 2")
        expectEqual(takeResumed(), [4])
        expectLines(bench.takeLog(), "warning: closed 2 client connections…")
    }

    @Test func theIdleTimeRestartsAfterInputAndAfterAWait() throws {
        try set("timeout", "2")
        expectEqual(parts.commands.connections.activeDeadline, .never)
        let (typing, waiting) = (client(), client())
        clients.stall(client(clients.markSlow), .mustWait)
        clients.stall(client(), .mustWait)
        for (second, closes) in ["", "", "3", "1", "2"].enumerated() {
            typing.bytesIn = second == 0 ? 0 : 1
            if second == 1 { waiting.addRequests(.read) }
            if second == 2 { parts.clients.responder.completeFirst(of: waiting) }
            parts.commands.connections.afterProposing()
            expectEqual(takeCloses(), closes)
            expectEqual(parts.commands.connections.activeDeadline, after(1_000))
            bench.pass(milliseconds: 1_000)
        }
    }

    @Test func theGateReleasesEachRemainingClientOnceAndDoesNotHoldALeavingOne() {
        let all: [ClientConnection] = (0..<3).map { _ in client { $0.writer.ok() } } + [client()]
        clients.close(all[0], .afterOutput)
        clients.finishTurn()
        _ = takeCloses()
        parts.clients.gate.hold()
        expectEqual(parts.clients.gate.leak, "held replies")
        for _ in 0..<2 { expectEqual(all.map { parts.clients.gate.output(of: $0.id)?.count }, [5, 0, 0, 0]) }
        for connection in all[1...2] { clients.close(connection, .afterOutput) }
        parts.clients.gate.finishTurn()
        parts.commands.connections.closed(all[2].id)
        parts.clients.gate.release()
        expectEqual(context.effects.clientOutput, [all[1].id])
        expectEqual(takeCloses(), "2")
    }

    @Test func pausesAndSleepsResumeEachClientOnce() {
        let (pause, connection) = (parts.clients.pause, client())
        for _ in 0..<2 {
            pause.begin(until: after(0), holdsReads: true)
            pause.begin(until: after(10), holdsReads: false)
            expectEqual(send("PING", connection), "+PONG")
            expectEqual(pause.deadline, .never)
            for _ in 0..<2 { _ = pause.wait(connection) }
            bench.takeTurnRequest()
            pause.end()
            expectEqual(bench.takeTurnRequest(), true)
            pause.prepareTurn()
            expectEqual(takeResumed(), [1])
        }
        send("MULTI;DEBUG SLEEP 3600;DEBUG SLEEP 1;EXEC", connection)
        for commands in ["DEBUG SLEEP 1", "MULTI;DEBUG SLEEP 1;EXEC"] { send(commands, client()) }
        for other in clients.ordered.dropFirst() {
            clients.close(other, .atOnce)
            parts.commands.connections.closed(other.id)
        }
        pause.prepareTurn()
        expectEqual(pause.deadline, after(3_600_000))
        send("DEBUG SLEEP 3600;PING", client())
        bench.pass(milliseconds: 3_600_000)
        pause.prepareTurn()
        expectEqual(takeResumed(), [1, 2])
        expectEqual(pause.sleeping.count, 0)
        expectEqual(pause.deadline, .never)
    }

    @Test func httpWarningsAreExactlyAMinuteApart() {
        for (pause, lines): (UInt64, Int) in [(0, 1), (59_999, 0), (1, 1)] {
            bench.pass(milliseconds: pause)
            send("POST /", client())
            expectEqual(bench.takeLog().count, lines)
        }
    }
}
