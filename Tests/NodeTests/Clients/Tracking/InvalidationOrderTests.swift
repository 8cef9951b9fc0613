import Base
import Database
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Invalidations that overtake replies, and those that a node sends without a change.
@Suite struct InvalidationOrderTests: ClientSuite {
    let bench: Bench

    private func tracked(_ options: String = "") -> ClientConnection {
        client { send("HELLO 3;CLIENT TRACKING ON \(options)", $0) }
    }

    private func endTurn(_ connection: ClientConnection, answering count: Int = 0) -> String {
        parts.clients.responder.completeFirst(count, of: connection)
        parts.clients.tracker.finishTurn()
        return bench.takeOutput(of: connection)
    }

    @Test func onlyReadsThatWereInFlightAtAChangeAreStale() {
        var reads: ReadsInFlight = ReadsInFlight()
        func take(_ answered: UInt64) -> Int? { reads.takeStaleKeys(answered: answered)?.count }
        reads.add([107], at: 0, isStale: false)
        reads.noteChange(of: ByteView("k"), answered: 1)
        expectEqual(take(1), 0)
        for position: UInt64 in [1, 2] { reads.add([107], at: position, isStale: false) }
        reads.noteChange(of: ByteView("k"), answered: 2)
        reads.add([107], at: 3, isStale: false)
        expectEqual([1, 2, 3, 4].map(take), [0, 1, 1, 0])
        for position: UInt64 in [4, 4, 5] { reads.add([107], at: position, isStale: position == 4) }
        for _ in 0..<2 { reads.add([108], at: 6, isStale: true) }
        expectEqual([5, 6, 7].map(take), [2, 0, 1])
        reads.noteChangeOfAllKeys(unanswered: 7..<9)
        expectEqual(reads.isEmpty, false)
        expectEqual([7, 8, 8, 10, 11].map(take), [0, nil, 0, nil, 0])
        expectEqual(reads.isEmpty, true)
    }

    @Test(arguments: ["", "BCAST"]) func anInvalidationIsRepeatedAfterARemoteReply(options: String) {
        let connection: ClientConnection = tracked(options)
        for position: UInt64 in 0..<2 {
            connection.addRequests(.logged)
            parts.clients.tracker.noteRemoteRead(
                of: ByteView("k"), by: connection, at: position, tracks: options.isEmpty, isStale: false)
            parts.clients.tracker.keyChanged(ByteView("k"), by: 0)
            expectEqual([0, 0, 1].map { endTurn(connection, answering: $0) }, [">[invalidate [k]]", "", ">[invalidate [k]]"])
            expectEqual(connection.tracking?.isRemoteReader, false)
        }
    }

    @Test func aFlushIsRepeatedOnlyAfterDistrustedCommands() {
        let connection: ClientConnection = tracked()
        let rows: [(inFlight: Int, waits: Bool, distrusts: Bool, repeats: Int)] = [
            (0, false, true, 0), (2, false, false, 0), (2, false, true, 2), (0, true, true, 1),
        ]
        for row in rows {
            connection.addRequests(.logged, count: row.inFlight)
            if row.waits { connection.requests.beginWait(for: .shards) }
            if row.distrusts {
                parts.clients.tracker.invalidateAll(distrustsCommandsInFlight: true)
            } else {
                parts.clients.tracker.invalidateAll(of: connection)
            }
            expectEqual(endTurn(connection), ">[invalidate nil]")
            if row.waits { connection.requests.advance(from: .waiting, to: .logged, in: .first) }
            connection.addRequests(.logged, count: 3 - connection.requests.count)
            expectEqual((0..<3).count { _ in !endTurn(connection, answering: 1).isEmpty }, row.repeats, "\(row)")
        }
    }

    @Test func eachOutageFlushesCachesOnceAndOnTime() throws {
        let node: Self = try Self { $0.cachesWithoutLeader = .milliseconds(100) }
        let connection: ClientConnection = node.tracked()
        for _ in 0..<2 {
            node.bench.loseLeader()
            expectEqual(node.parts.clients.tracker.deadline, node.after(100))
            for (pause, output): (UInt64, String) in [(99, ""), (1, ">[invalidate nil]"), (1, "")] {
                node.bench.pass(milliseconds: pause)
                expectEqual(node.endTurn(connection), output)
            }
            expectEqual(node.parts.clients.tracker.deadline, .never)
            node.bench.follow()
            expectEqual(node.endTurn(connection), "")
        }
    }

    @Test func eachLeaderLearnsOnceThatTheNodeWaitsForChanges() {
        let tracker: KeyTracker = parts.clients.tracker
        let steps: [(change: () -> Void, reports: Bool)] = [
            ({ tracker.observers = .guests }, false), ({ tracker.observers = .waits }, true), ({}, false),
            (bench.loseLeader, false),
            ({ bench.follow() }, true), ({ tracker.observers = [] }, true), ({ bench.follow() }, false),
        ]
        for step in steps {
            step.change()
            bench.takeTurnRequest()
            tracker.afterProposing()
            expectEqual(bench.takeTurnRequest(), step.reports)
        }
        expectEqual(proposed(.hasTrackingClients), [[1], [1], [0]])
    }

    @Test func changesAreReportedOnlyWhileThereAreObservers() throws {
        var changes: [String?] = []
        parts.clients.tracker.didChange = { changes.append($0?.text) }
        parts.clients.tracker.observers = .guests
        for line in ["INCR a", "FLUSHALL"] { try bench.execute(line) }
        parts.clients.tracker.observers = []
        let all: [ClientConnection] = [tracked(), tracked("BCAST PREFIX a PREFIX b")]
        for line in ["INCR b", "FLUSHALL"] { try bench.execute(line) }
        expectEqual(changes, ["a", nil])
        expectEqual(bench.takeOutput(of: all[1]), ">[invalidate [b]] >[invalidate nil]")
        expectEqual(parts.clients.tracker.prefixes.hasChanges, false)
        expectEqual(all.map { $0.tracking?.prefixesAddedIn }, [0, 2])
        for connection in all { parts.clients.tracker.stop(connection) }
        expectEqual(parts.clients.tracker.prefixChanges, 3)
    }
}
