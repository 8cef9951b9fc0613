import Base
import Commands
import Database
import RESP
import Structures
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

private func words(_ line: String) -> [[UInt8]] { line.split(separator: " ").map { Array($0.utf8) } }
private func command(_ words: [[UInt8]]) -> Command { words[0].withView { CommandTable.standard.find($0)! } }
private func parse(_ line: String) -> BlockingCommand? { BlockingCommand(command(words(line)), words(line)) }

/// When a cross-shard wait probes and attempts. No turn runs: the test answers for shard 1, which has the keys `a` and `d`.
@Suite struct WaitSchedulingTests {
    private let absent: [UInt8] = [0, 255] + wireIntegers(0, 0, 0, 0, 0)
    private let list: [UInt8] = [0, ValueType.list.rawValue] + wireIntegers(1, 0, 0, 0, 0)
    private let locked: [UInt8] = []
    private let cluster: MiniCluster
    private let node: Node
    private var waits: CrossShardWaits { node.components.sharding.waits }
    private var session: ShardSession { node.components.sharding.endpoints.sessions[0] }

    init() throws {
        cluster = try .serving(shards: 2)
        node = try #require(cluster.machines[0].node)
    }

    @discardableResult private func begin(_ words: [[UInt8]]) -> ClientConnection {
        let connection: ClientConnection = node.components.clients.table[cluster.connect(cluster.machines[0])]!
        connection.requests.beginWait(for: .shards)
        #expect(waits.begin(command(words), StoredRequest(connection.item(.command), words, from: .first), for: connection))
        return connection
    }

    private func answer(_ replies: [UInt8]..., sourceLocation: SourceLocation = #_sourceLocation) {
        #expect(session.reads.count >= replies.count, sourceLocation: sourceLocation)
        for reply in replies { reply.withView { session.takeRead()?.completion?(ShardReply(ofRead: $0)) } }
    }

    /// Runs the waits at their next deadline, and returns the milliseconds until then.
    private func advance() -> UInt64? {
        if waits.activeDeadline == .never { return nil }
        defer { waits.beforeProposing() }
        let due: Instant = waits.activeDeadline
        cluster.now.instant = due
        return (due - exchange(&node.context.now.instant, with: due)).rawValue / 1_000_000
    }

    /// Answers the connection's attempt with null, and returns it.
    private func miss(_ connection: ClientConnection) -> [[UInt8]]? {
        guard let attempt = connection.requests.firstUnrouted else { return nil }
        expectEqual(connection.routing?.attempts?.notBefore, node.context.now.instant)
        connection.requests.advance(from: .unrouted, to: .logged, in: session.shard)
        connection.requests.beginWait(for: .data, after: .logged)
        expectEqual(
            [":1\r\n", "$-1\r\n", "$-1\r\n"].map { waits.takesReply(ByteView($0), for: connection) }, [false, true, false])
        expectEqual([connection.requests.count, connection.requests.count(.waiting)], [1, 1])
        expectEqual(connection.requests.currentShard, nil)
        return attempt.words
    }

    @Test func emptyAttemptsBackOffUntilARoundFindsNothing() {
        let connection: ClientConnection = begin(words("BLPOP a d 0"))
        for pauses: [UInt64] in [[0, 0, 8, 16, 32, 64, 128, 256, 512, 1024, 1024], [0, 0, 8]] {
            for pause in pauses {
                answer(absent, list)
                expectEqual(miss(connection), words("BLPOP d 0.001"))
                expectEqual(advance(), pause)
            }
            answer(absent, absent)
            expectEqual(advance(), 1000)
        }
        expectEqual(waits.leak, "a wait for several shards")
        node.components.clients.table.close(connection, .atOnce)
        expectEqual(waits.leak, nil)
    }

    @Test func lockedKeyGetsOneAttemptPerSleepAndLateProbesAreIgnored() {
        let connection: ClientConnection = begin(words("BLPOP a d 0"))
        for isBlocked in [false, true] {
            answer(locked)
            expectEqual(miss(connection), words("BLPOP a 0.001"))
            expectEqual(connection.requests.wait?.isBlocking, isBlocked)
            expectEqual(advance(), 0)
            answer(list, locked, absent)
            expectEqual(miss(connection), nil)
            expectEqual(advance(), 1000)
        }
        answer(Array("-CLUSTERDOWN x\r\n".utf8), list)
        expectEqual(connection.output.view.text, "-CLUSTERDOWN x\r\n")
        let reader: ClientConnection = begin(words("XREAD BLOCK 0 STREAMS a d $ 0"))
        answer(locked, absent)
        expectEqual(advance(), 8)
        answer(absent, locked)
        expectEqual(miss(reader), words("XREAD BLOCK 1 STREAMS d 0"))
    }

    @Test func onlyABlockedWaitSleepsThroughABusyShardOrAShutdown() {
        let connection: ClientConnection = begin(words("BLPOP a 0"))
        node.context.lifecycle.isStopping = true
        answer(absent)
        expectEqual(advance(), 1000)
        (node.context.lifecycle.isStopping, session.isBusy) = (false, true)
        expectEqual(advance(), 1000)
        expectEqual([session.reads.count, connection.output.count], [0, 0])
        expectLines([begin(words("BLPOP a 0")).output.view.text], "-BUSY…")
        session.detach()
        for _ in 0..<10 { _ = advance() }
        expectLines([connection.output.view.text], "-CLUSTERDOWN…")
    }

    @Test func timersRunAtMostEveryTenMilliseconds() {
        let all: [ClientConnection] = ["0.005", "0.006", "0.015"].map { begin(words("BLPOP a " + $0)) }
        answer(absent, absent)
        waits.noteChange(of: ByteView("d"))
        expectEqual(advance(), 5)
        expectEqual(all.map(\.output.count), [5, 0, 0])
        expectEqual(advance(), 10)
        expectEqual(all.map(\.output.count), [5, 5, 0])
        answer(absent)
        expectEqual(all[2].output.view.text, "*-1\r\n")
        expectEqual(advance(), nil)
    }

    @Test func waitsShare64MiBAndAnEndedOneReturnsItsBytes() {
        let destination: [UInt8] = Array(unsafeUninitializedCapacity: 4 << 20) { bytes, count in
            UnsafeMutableRawBufferPointer(bytes).initializeMemory(as: UInt8.self, repeating: 0)
            count = 4_194_292
        }
        let large: [[UInt8]] = [Array("BRPOPLPUSH".utf8), [97], destination, [48]]
        let all: [ClientConnection] = (0..<16).map { _ in begin(large) }
        for closed in all.prefix(2) {
            expectLines([begin(words("BLPOP a 0")).output.view.text], "-ERR … more than 67108864 bytes…")
            closed.login.isRevoked = true
            answer(closed === all[0] ? absent : list)
            #expect(closed.isClosing)
            expectEqual(begin(large).output.count, 0)
        }
    }
}

@Suite struct WaitingCommandFormTests {
    @Test func shortestFormsAreAcceptedAndIncompleteOnesAreNot() {
        let cases: KeyValuePairs<String, Int64?> = [
            "BLMPOP 0.0011 1 a LEFT": 2, "BLMPOP 0 0 LEFT": nil, "BLMPOP 0 2 a LEFT": nil, "XREAD BLOCK 7 STREAMS a 0": 7,
            "XREAD BLOCK 0 STREAMS": nil, "XREAD BLOCK 0 COUNT": nil, "XREAD BLOCK 0 STREAMS a 0 0": nil, "WAIT 1 1": nil,
            "XREAD BLOCK 9223372036854775807 STREAMS a 0": nil, "XREADGROUP BLOCK 0 GROUP g": nil, "BLPOP a -0.001": nil,
            "XREADGROUP GROUP g c BLOCK 3 STREAMS a \(UInt64.max)-\(UInt64.max)": 3, "XREADGROUP BLOCK 0 STREAMS a >": nil,
        ]
        for (line, timeout) in cases { expectEqual(parse(line)?.milliseconds, timeout, "\(line)") }
        for line in ["BLPOP a 0", "BZPOPMIN a 0", "BRPOPLPUSH a $ 0", "BLMOVE a $ LEFT LEFT 0", "BZMPOP 0 1 a MIN"] {
            expectEqual(parse(line)?.keys, [[97]])
            expectEqual(parse(line)?.isUnresolved(0), false)
        }
    }

    @Test func probeTellsHowManyClientsAKeyCanServe() throws {
        let bench: Bench = try Bench()
        bench.joinCluster()
        for line in ["RPUSH l 1 2 3", "PEXPIRE l 5", "ZADD z 1 m 2 n", "XADD s 1-2 f v", "XGROUP CREATE s g 0"] {
            try bench.execute(line)
        }
        func clients(_ line: String, after milliseconds: Int64 = 4) -> Int? {
            guard var parsed = parse(line), let key = parsed.keys.first else { return nil }
            let (arguments, time) = (
                Arguments(), WallTime(microseconds: bench.context.now.wall.microseconds + milliseconds * 1000)
            )
            arguments.replace(with: KeyProbe.words(key: key, group: parsed.group))
            let reply: [UInt8] = encodedBytes { KeyProbe.answer(arguments, database: 0, at: time, bench.replica, to: $0) }
            return reply.withView { KeyProbe($0) }.map { parsed.take($0, at: 0, isBlocked: false) }
        }
        expectEqual(
            [clients("BLPOP l 0"), clients("BLPOP l 0", after: 5), clients("BZPOPMIN z 0"), clients("BLPOP z 0")], [3, 0, 2, 1])
        expectEqual(["s 1-1", "s 1-2"].map { clients("XREAD BLOCK 0 STREAMS " + $0) }, [1, 0])
        expectEqual(["s >", "l >"].map { clients("XREADGROUP GROUP g c BLOCK 0 STREAMS " + $0) }, [1, 1])
    }

    @Test func onlyTheFirstConsumerOfALineHasASuccessor() throws {
        let bench: Bench = try Bench()
        let texts: [String] = [
            "BLPOP a a 0.001", "BLPOP a 0", "BLPOP a 0", "XREAD BLOCK 1099511627775 STREAMS a 0",
            "XREAD BLOCK 1099511627776 STREAMS a 0",
        ]
        let all: [CrossShardWait] = texts.indices.map {
            let client: ClientConnection = bench.connect(UInt64($0 + 1))
            return CrossShardWait(parse(texts[$0])!, item: client.item(.command), of: client, now: bench.context.now.instant)
        }
        expectEqual(all.map { $0.deadline == .never }, [false, true, true, false, true])
        var lines: WaitLines = WaitLines()
        for _ in 0..<2 {
            for wait in all { lines.add(wait) }
            expectEqual(lines.first(9, for: [97], like: all[0]).count, 3)
            expectEqual(lines.followers(of: [97]).map(\.connection.rawValue), [1, 4, 5])
            expectEqual([1, 0, 2, 3].map { (index: Int) in lines.remove(all[index]).count }, [0, 1, 0, 0])
            expectEqual(lines.followers(of: [97]).map(\.connection.rawValue), [5])
            _ = lines.remove(all[4])
            expectEqual(lines.isEmpty, true)
        }
    }
}
