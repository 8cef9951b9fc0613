import Base
import RESP
import Testing

@testable import Node
@testable import TestSupport

@Suite struct ClientTableTests {
    @Test func aQueuedReplyWaitsForTheProposalBeforeIt() throws {
        let bench = try Bench()
        let connection = bench.connect()
        connection.proposalsInFlight = 1
        connection.readsInFlight = 1
        bench.clients.replyInOrder(connection) { $0.ok() }
        connection.proposalsInFlight = 0
        bench.clients.didAnswer(connection)
        #expect(connection.output.isEmpty && connection.hasQueuedReplies)
        connection.readsInFlight = 0
        bench.clients.didAnswer(connection)
        #expect(connection.output.view.text == "+OK\r\n" && !connection.hasQueuedReplies)
    }

    @Test func readingPausesOnlyForAWaitThatEndsByItself() throws {
        let bench = try Bench { ($0.limits.clientWaitingBytesMax, $0.limits.clientAheadBytesMax) = (4, 4) }
        let connection = bench.connect()
        connection.input.append(text: "GET key\r\n")
        connection.isStalled = true
        bench.clients.regulateReading(connection)
        #expect(connection.isReadingPaused)
        // A slow reader must be able to finish sending its pipeline.
        connection.writer.simple("LONG")
        bench.clients.didReply(connection)
        #expect(connection.isSlowReader && bench.context.effects.reading.map(\.enabled) == [false, true])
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
        let monitors = MonitorFeed(bench.context, bench.replica, bench.clients, ReplyGate(bench.context, bench.clients))
        pause = ClientPause(bench.context, bench.replica, bench.clients, CommandRecorder(bench.context, bench.replica, monitors))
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
