import Base
import Consensus
import Database
import RESP
import Testing

@testable import Node
@testable import TestSupport

/// Blocking commands, their pending deliveries, and WAIT.
@Suite struct WaitingCommandTests: ClientSuite {
    private final class Host: DeliveryHost {
        let holdsDeliveryLease: Bool = true
        var confirmed: [[UInt64]] = []
        func propose(_ internalCommand: InternalCommand, _ numbers: [UInt64]) { confirmed.append(numbers) }
    }

    let bench: Bench

    @Test func aStoppingNodeDeliversNoElementOnAnyPath() {
        let all: [ClientConnection] = (0..<4).map { _ in client { $0.proposalsInFlight = 1 } }
        parts.blocked.answer(1, ByteView("+job\r\n"), delivery: 5)
        context.lifecycle.hasEndedIncarnation = true
        parts.blocked.claimAnswered(1, isGranted: true)
        parts.blocked.answer(2, ByteView("+job\r\n"), delivery: 1)
        all[2].output.append(text: "+OK\r\n+job\r\n")
        expectEqual(parts.blocked.mayDeliver(7, all[2], from: 5), false)
        parts.blocked.answer(4, ByteView("*-1\r\n"), delivery: 0)
        expectEqual(all.map(bench.takeOutput), ["", "", "+OK", "nil"])
        expectEqual(takeCloses(), "1 2 3")
        expectEqual(bench.takeLog().count, 3)
    }

    @Test func aClaimIsRepeatedUntilTheNodeHoldsTheLease() {
        let connection: ClientConnection = client { $0.proposalsInFlight = 1 }
        connection.output.append(text: "+OK\r\n+job\r\n")
        expectEqual(parts.blocked.mayDeliver(7, connection, from: 5), false)
        parts.blocked.claimAnswered(1, isGranted: true)
        expectEqual(proposed(.claimDelivery), [[7, 1], [7, 1]])
        expectEqual(connection.claimed?.reply, Array("+job\r\n".utf8))
        expectEqual(bench.takeOutput(of: connection), "+OK")
    }

    @Test func eachSentDeliveryIsConfirmedToItsOwnShard() {
        let (connection, one, other) = (client { $0.output.append(text: "abcd") }, Host(), Host())
        connection.pendingDeliveries = [(11, 1, one), (12, 2, one), (13, 3, other), (14, 4, one)]
        connection.hasUnrecoverableDelivery = true
        connection.output.consume(3)
        parts.connections.outputSent(connection.id)
        for _ in 0..<2 { clients.requestOutputReports() }
        expectEqual(context.effects.awaitOutput.map(\.through), [4])
        expectEqual(context.effects.awaitArrival, [connection.id])
        expectEqual(clients.leak, "a client that is owed something")
        connection.output.consume(1)
        parts.connections.closed(connection.id)
        expectEqual(one.confirmed, [[11, 12], [14]])
        expectEqual(other.confirmed, [[13]])
        expectEqual(connection.hasUnrecoverableDelivery, false)
    }

    @Test func blockingClosesAHalfClosedClientAndResumesReadingFromOthers() {
        let (halfClosed, other) = (client(), client())
        for connection in [halfClosed, other] { send("BLPOP l 0", connection) }
        parts.connections.inputEnded(halfClosed.id)
        other.isReadingPaused = true
        expectEqual(parts.replies.hasBlockedClients, false)
        applyProposals()
        expectEqual(takeCloses(), "1!")
        parts.blocked.closeHalfClosed(halfClosed)
        expectEqual(takeCloses(), "")
        parts.connections.closed(halfClosed.id)
        expectEqual([other.isReadingPaused, parts.replies.hasBlockedClients], [false, true])
        let setups: [Setup] = [{ $0.isClosing = true }, { $0.claimed = (1, []) }, { _ in }]
        for setup in setups { client(setup).isBlocked = true }
        expectEqual(parts.blocked.unknownBlockedClient, ConnectionID(5))
        Array("-ERR \(filler(19_993))\r\n".utf8).withView { parts.blocked.answer(2, $0, delivery: 0) }
        expectEqual(counts("BLPOP l 0"), [2, 0, 1])
        expectEqual(other.recentReplyBytesMax, 20_000)
        expectEqual(other.deferredCommand?.index, nil)
    }

    @Test func onlyACommandThatCanBlockHoldsUpItsPipeline() {
        let rows: KeyValuePairs<String, Bool> = [
            "XREAD STREAMS s 0": false, "XREAD BLOCK 0 STREAMS s 0": true, "KV.ONCE i BLPOP l 0": true, "KV.ONCE i INCR n": false,
            "KV.ONCE i nope": false, "INCR n;WAIT 1 0": false, "INCR n;WAIT x 0": false, "INCR n;WAITAOF 0 2 0": true,
        ]
        for (line, stalls) in rows { expectEqual(client { send("\(line);PING", $0) }.isStalled, stalls, "\(line)") }
    }

    private func probe(_ index: UInt64, term: UInt64 = 1, confirms: Bool = false, from node: UInt32, on link: PeerLink) {
        let probe: LogProbe = LogProbe(isConfirmation: confirms, index: LogIndex(index), term: Term(term))
        encodedBytes(probe.encode).withView { parts.replicaWaits.takeProbe($0, from: NodeID(node), on: link) }
    }

    private func takeProbes(on link: PeerLink) -> [UInt64?] {
        parts.replicaWaits.beforeProposing()
        return bench.takeFrames(on: link).map { $0.payload.withView { LogProbe($0)?.index.rawValue } }
    }

    @Test func waitProbesAPeerEvery100MillisecondsUntilItConfirms() throws {
        let (link, first, second) = (bench.link(to: 3), client(), client())
        send("WAIT 2 0", first)
        expectEqual(takeProbes(on: link), [1])
        expectEqual(parts.replicaWaits.activeDeadline, after(100))
        bench.pass(milliseconds: 99)
        expectEqual(takeProbes(on: link), [])
        bench.pass(milliseconds: 1)
        expectEqual(takeProbes(on: link), [1])
        for index: UInt64 in [1, 0] { probe(index, confirms: true, from: 3, on: link) }
        expectEqual(takeProbes(on: link), [])
        try bench.execute("INCR n")
        send("WAIT 2 0", second)
        expectEqual(takeProbes(on: link), [2])
        probe(2, confirms: true, from: 1, on: bench.link(to: 1))
        context.lifecycle.isStopping = true
        expectEqual(takeProbes(on: link), [])
        expectEqual([first, second].map(bench.takeOutput), [":2", ":1"])
        expectEqual(parts.replicaWaits.activeDeadline, .never)
    }

    @Test func aProbeIsConfirmedOnceForADurableEntryThatIsCommittedOrHasItsTerm() {
        let link: PeerLink = bench.link(to: 3)
        probe(1, term: 9, from: 3, on: link)
        expectEqual(takeProbes(on: link), [1])
        probe(2, from: 3, on: link)
        expectEqual(takeProbes(on: link), [])
        let payload: [UInt8] = encodedBytes { CommandBatch.beginPayload(time: context.now.wall, seed: 1, to: $0) }
        let entry: Entry = Entry(term: Term(1), index: LogIndex(2), kind: .command, payload: payload)
        bench.receive(
            .append(
                .init(previousIndex: LogIndex(1), previousTerm: Term(1), entries: [entry], commitIndex: LogIndex(1), readRound: 0)
            ))
        expectEqual([takeProbes(on: link), takeProbes(on: link)], [[2], []])
        probe(2, term: 9, from: 3, on: link)
        expectEqual(takeProbes(on: link), [])
        parts.replicaWaits.takeProbe(.empty, from: NodeID(3), on: link)
        expectEqual(bench.hasClosed(link), true)
    }
}
