import Base
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ClientTableTests {
    @Test func aQueuedReplyWaitsForTheProposalBeforeIt() throws {
        let bench = try Bench()
        let connection = bench.connect()
        let responder: Responder = bench.components.clients.responder
        connection.addRequests(.read, count: 2)
        connection.requests.advance(from: .read, to: .logged, in: .first)
        _ = responder.reply(to: connection) { $0.ok() }
        responder.completeFirst(of: connection)
        expectEqual([connection.output.count, connection.requests.replyBytes], [0, 5])
        responder.completeFirst(of: connection)
        #expect(connection.output.view.text == "+OK\r\n" && connection.requests.replyBytes == 0)
    }

    @Test func readingPausesOnlyForAWaitThatEndsByItself() throws {
        let bench = try Bench { ($0.limits.clientWaitingBytesMax, $0.limits.clientAheadBytesMax) = (4, 4) }
        let connection = bench.connect()
        connection.input.append(text: "GET key\r\n")
        bench.clients.stall(connection, .mustWait)
        bench.clients.regulateReading(connection)
        #expect(connection.flow.isReadingPaused)
        // A slow reader must be able to finish sending its pipeline.
        connection.writer.simple("LONG")
        bench.clients.didReply(connection)
        #expect(connection.flow.isSlowReader && bench.context.effects.reading.map(\.enabled) == [false, true])
    }

    @Test func inputOverTheLimitClosesTheConnection() throws {
        let bench = try Bench { ($0.limits.clientWaitingBytesMax, $0.limits.clientInputBytesMax) = (4, 8) }
        let connection = bench.connect()
        connection.input.append(text: "12345678")
        bench.clients.regulateReading(connection)
        #expect(!connection.isClosing)
        connection.input.append(text: "9")
        bench.clients.regulateReading(connection)
        #expect(bench.clients.open(1) == nil && bench.context.effects.closeClients.map(\.afterOutput) == [false])
    }
}

@Suite struct ReplyGateTests {
    @Test func heldRepliesAndClosesWaitUntilTheGateIsReleased() throws {
        let bench = try Bench()
        let gate = ReplyGate(bench.context, bench.clients)
        let (quitting, killed) = (bench.connect(1), bench.connect(2))
        gate.hold()
        quitting.writer.ok()
        bench.clients.closeAfterReply(quitting)
        bench.clients.close(killed, .atOnce)
        gate.finishTurn()
        #expect(bench.context.effects.clientOutput.isEmpty && gate.output(of: quitting.id)?.isEmpty == true)
        expectEqual(bench.context.effects.closeClients.map(\.connection), [killed.id])
        gate.release()
        #expect(bench.context.effects.clientOutput == [quitting.id] && gate.output(of: quitting.id)?.view.text == "+OK\r\n")
        #expect(bench.context.effects.closeClients.map(\.connection) == [killed.id, quitting.id] && gate.leak == nil)
    }
}

@Suite struct ClientPauseTests {
    private let bench: Bench
    private let pause: ClientPause

    init() throws {
        bench = try Bench()
        pause = bench.components.clients.pause
    }

    private func held() -> [String] {
        ["GET k", "SET k v", "CLIENT UNPAUSE"].filter { line in
            let (command, arguments) = bench.command(line)
            return pause.holds(command, arguments)
        }
    }

    @Test func overlappingPausesKeepTheLongerTimeAndTheStricterMode() {
        let (start, connection) = (bench.context.now.instant, bench.connect())
        pause.begin(until: start + .milliseconds(100), holdsReads: false)
        expectEqual(held(), ["SET k v"])
        pause.begin(until: start + .milliseconds(10), holdsReads: true)
        expectEqual(held(), ["GET k", "SET k v"])
        _ = pause.wait(connection)
        expectEqual(pause.deadline, start + .milliseconds(100))
        bench.pass(milliseconds: 100)
        pause.prepareTurn()
        #expect(held().isEmpty && bench.clients.takeResumable() == [connection.id] && pause.deadline == .never)
    }
}

@Suite struct MonitorFeedTests {
    @Test func passwordsAndAdministrativeCommandsAreNotShown() throws {
        let bench = try Bench()
        let feed = MonitorFeed(bench.context, bench.replica, bench.clients, ReplyGate(bench.context, bench.clients))
        let (monitor, client) = (bench.connect(1), bench.connect(2))
        feed.add(monitor)
        for line in ["CONFIG SET timeout 1", "MIGRATE h 1 k 0 5 AUTH secret"] {
            let (command, arguments) = bench.command(line)
            feed.show(command, arguments, from: client)
        }
        let expected = #"+1700000000.000000 [0 10.9.9.9:2] "MIGRATE" "h" "1" "k" "0" "5" "AUTH" "(redacted)""#
        expectEqual(monitor.output.view.text, expected + "\r\n")
        feed.remove(monitor)
        #expect(!feed.isActive)
    }
}
