import Base
import Database
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct SubscribersTests {
    private static let message: String = "*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n"

    private let bench: Bench
    private let subscribers: Subscribers

    init() throws {
        bench = try Bench()
        subscribers = bench.components.clients.subscribers
    }

    private func push(to connection: ClientConnection) {
        Array(Self.message.utf8).withView { subscribers.push($0, to: connection.id.rawValue) }
    }

    private func setOutputLimits(_ limits: String) throws {
        let position: Int = try #require(bench.context.configuration.position("client-output-buffer-limit"))
        bench.context.configuration.set("normal 0 0 0 slave 0 0 0 pubsub \(limits)", at: position)
    }

    @Test func aRESP3ClientGetsMessagesAsPushes() {
        let (two, three) = (bench.connect(1), bench.connect(2))
        three.version = .three
        for connection in [two, three] { push(to: connection) }
        #expect(two.output.view.text == Self.message && three.output.view.text == ">" + Self.message.dropFirst())
        expectEqual(bench.context.effects.clientOutput, [two.id, three.id])
    }

    @Test func aClientThatTracksAgainAfterResetGetsInvalidationsButNoMessages() {
        let connection: ClientConnection = bench.connect()
        (connection.version, connection.hasReplicatedState) = (.three, true)
        subscribers.reset(connection)
        bench.components.clients.tracker.start(connection, options: [], redirection: 0, prefixes: [])
        push(to: connection)
        bench.components.clients.tracker.invalidateAll()
        expectEqual(connection.output.view.text, ">2\r\n$10\r\ninvalidate\r\n_\r\n")
    }

    @Test func aSubscriberWhoseCopyDoesNotFitIntoMemoryIsClosed() {
        let (reading, slow) = (bench.connect(1), bench.connect(2))
        slow.output.append(zeros: 1 << 20)
        bench.context.account.limitBytes = 1 << 20
        for connection in [reading, slow] { push(to: connection) }
        #expect(!reading.isClosing && slow.isClosing && slow.flow.hasLostOutput && slow.output.isEmpty)
        expectEqual(reading.output.view.text, Self.message)
    }

    /// If it stayed connected without the invalidation, it would keep serving the old value from its cache.
    @Test(arguments: [true, false]) func aTrackingClientIsClosedIfItsInvalidationDoesNotFitIntoMemory(fits: Bool) throws {
        let invalidation: String = ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n"
        bench.joinCluster()
        let (connection, tracker, (command, arguments)) = (
            bench.connect(), bench.components.clients.tracker, bench.command("GET k")
        )
        connection.version = .three
        tracker.start(connection, options: [], redirection: 0, prefixes: [])
        tracker.noteRead(command, arguments, by: connection)
        if !fits { connection.output.append(zeros: 1 << 20) }
        bench.context.account.limitBytes = 1 << 20
        try bench.execute("SET k new")
        expectEqual(connection.output.view.text, fits ? invalidation : "")
        expectEqual(bench.context.effects.closeClients.map(\.afterOutput), fits ? [] : [false])
    }

    @Test func theHardLimitClosesASubscriberUnlessTheNodeHoldsItsOutput() throws {
        try setOutputLimits("\(Self.message.utf8.count) 0 0")
        let connection = bench.connect()
        bench.components.clients.gate.hold()
        for _ in 0..<2 { push(to: connection) }
        #expect(!connection.isClosing)
        bench.components.clients.gate.release()
        push(to: connection)
        #expect(connection.isClosing && connection.output.isEmpty && bench.context.statistics.clientsClosedForOutputLimit == 1)
    }

    @Test func theSoftLimitClosesASubscriberAfterItsTime() throws {
        try setOutputLimits("0 1 2")
        let connection = bench.connect()
        push(to: connection)
        bench.pass(milliseconds: 2_000)
        push(to: connection)
        #expect(!connection.isClosing)
        bench.pass(milliseconds: 1)
        push(to: connection)
        #expect(connection.isClosing)
    }

    @Test func noMessageIsDeliveredBetweenRESETAndItsLogEntry() {
        bench.joinCluster()
        let connection = bench.connect()
        subscribers.noteSubscriber(connection)
        subscribers.reset(connection)
        push(to: connection)
        #expect(connection.output.isEmpty)
        bench.proposer.sendToLeader()
        bench.commit(bench.proposer.queue.batches[0].bytes)
        bench.components.applier.applyCommitted()
        push(to: connection)
        expectEqual(connection.output.view.text, Self.message)
    }
}
