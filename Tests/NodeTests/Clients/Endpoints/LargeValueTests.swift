import Base
import Consensus
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct LargeValueTests {
    private func value(_ number: Int, bytes: Int = 16 << 10) -> String {
        String(repeating: "\(number % 10)\(number % 7)", count: bytes / 2)
    }

    private func command(_ words: String...) -> String {
        "*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
    }

    @Test func framesWithReferencesEqualCopiedFramesHoweverTheyAreConsumed() {
        var random = RandomGenerator(seed: 35)
        let pool = PayloadPool(sharedBytesMin: 40)
        let (output, expected, body) = (PeerOutput(), ByteBuffer(), ByteBuffer())
        for _ in 0..<500 {
            let entries = (0..<UInt64(random.index(below: 4))).map { offset in
                let bytes = (0..<random.index(below: 100)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
                return Entry(
                    term: Term(1), index: LogIndex(1 + offset), kind: .command, payload: bytes.withView { pool.copy($0) })
            }
            let append = Message.Append(
                previousIndex: .zero, previousTerm: .zero, entries: entries, commitIndex: .zero, readRound: 0)
            let message = Message(from: NodeID(1), to: NodeID(2), term: Term(1), body: .append(append))
            let start = PeerFrame.begin(.raft, group: .first, colour: .none, in: output.buffer)
            MessageCodec.encode(message, into: output)
            output.endFrame(start)
            body.removeAll()
            MessageCodec.encode(message, into: body)
            PeerFrame.encode(.raft, payload: body.view, into: expected)

            expectEqual(output.count, expected.count)
            let offset = random.index(below: output.count)
            let part = output.view(at: offset)
            #expect(!part.isEmpty && part.equals(expected.view.slice(offset, part.count)))
            let count = min(output.count, random.index(below: 400))
            if random.chance(1, in: 2) {
                output.consume(count)
            } else {
                var taken: [UInt8] = []
                output.take(upTo: count) { taken += $0.array }
                expectEqual(taken, expected.view.slice(0, count).array)
            }
            expected.consume(count)
        }
    }

    /// The frame's checksum comes from the payload as it was first checksummed, so it also covers the time in the log cache.
    @Test func aPayloadThatChangedInMemoryFailsTheReceiversCheck() throws {
        let payload = [UInt8](repeating: 1, count: 100).withView { PayloadPool(sharedBytesMin: 1).copy($0) }
        let shared = try #require(payload.shared)
        _ = shared.checksum
        UnsafeMutableRawPointer(mutating: shared.view.start).storeBytes(of: 2, as: UInt8.self)
        let (output, wire) = (PeerOutput(), ByteBuffer())
        let start = PeerFrame.begin(.raft, group: .first, colour: .none, in: output.buffer)
        output.append(payload)
        output.endFrame(start)
        output.take { wire.append($0) }
        var consumed = 0
        #expect(throws: PeerFrame.DecodingError.wrongChecksum) {
            try PeerFrame.decode(wire.view, payloadLimit: 1000, consumed: &consumed)
        }
    }

    @Test func theLeadersBatchesBecomeTheEntryInPlace() throws {
        let bench = try Bench()
        bench.recordReplies()
        bench.lead()
        bench.proposer.sendToLeader()
        let start = bench.proposer.queue.openBuffer.view.start
        for number in 0..<2 {
            bench.submit("SET k\(number) \(value(number, bytes: 5000))")
            bench.proposer.sendToLeader()
        }
        bench.entries.propose(isLeading: true)
        let last = bench.replica.raft.lastIndex
        let entry = try #require(bench.replica.raft.log.entries(from: last, through: last)?.first)
        #expect(entry.payload.count > 10_000 && entry.payload.shared?.view.start == start + SharedPayload.headroomBytes)
    }

    /// Each node takes the larger share in turn, so entries are built in the leader's buffer and in that of the forwarded batches.
    @Test(arguments: [40_000, 4 << 20]) func writesOfAllNodesKeepTheirOrderAndSurviveARestart(entryBytesMax: Int) throws {
        let cluster = try MiniCluster(3) { ($0.limits.entryBytesMax, $0.limits.batchBytesMax) = (entryBytesMax, 10_000) }
        _ = cluster.elect()
        let clients = cluster.machines.map { cluster.connect($0) }
        var expected = ["", "", ""]
        for round in 0..<9 {
            for (index, machine) in cluster.machines.enumerated() {
                for number in 0..<(round % 3 == index ? 5 : 1) {
                    let text = value(round + number, bytes: number == 1 ? 10 : 9000)
                    cluster.send(command("APPEND", "k\(index)", text), clients[index], machine)
                    expected[index] += text
                }
            }
            cluster.settle(rounds: round % 4)
        }
        cluster.run(milliseconds: 50)
        for index in 0..<3 { cluster.crash(index) }
        for machine in cluster.machines { try cluster.start(machine) }
        _ = cluster.elect()
        for (index, machine) in cluster.machines.enumerated() {
            let isEqual =
                cluster.ask("GET k\(index)", machine, milliseconds: 300) == "$\(expected[index].count)\r\n\(expected[index])\r\n"
            #expect(isEqual)
        }
    }

    @Test func theInputOfALongCommandGrowsInFewStepsAndIsGivenBack() throws {
        let cluster: MiniCluster = try MiniCluster(1)
        let machine: MiniCluster.Machine = cluster.machines[cluster.elect()]
        let client: ConnectionID = cluster.connect(machine)
        let input: ByteBuffer = try #require(machine.node?.components.clients.table[client]).input
        let part: String = String(repeating: "v", count: 32 << 10)
        cluster.send("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$\(3 << 20)\r\n", client, machine)
        var capacities: Set<Int> = []
        for _ in 0..<96 {
            cluster.send(part, client, machine)
            capacities.insert(input.capacity)
            #expect(input.capacity <= 32 * input.count)
        }
        cluster.send("\r\n", client, machine)
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(client, machine), "+OK\r\n")
        #expect(capacities.count <= 3 && input.capacity <= 1024)
    }

    @Test(arguments: [5000, 16_400, 40_000, 64 << 10]) func pipelinedCommandsMayBeSplitAnywhere(readBytes: Int) throws {
        let cluster = try MiniCluster(1)
        let machine = cluster.machines[cluster.elect()]
        let client = cluster.connect(machine)
        let input = Array(
            (0..<12).map { command("SET", "k", value($0), "GET") + command("APPEND", "all", value($0)) }.joined().utf8)
        for offset in stride(from: 0, to: input.count, by: readBytes) {
            cluster.send(String(decoding: input[offset...].prefix(readBytes), as: UTF8.self), client, machine)
        }
        cluster.run(milliseconds: 50)
        let replies = (0..<12).map { ($0 == 0 ? "$-1\r\n" : "$16384\r\n\(value($0 - 1))\r\n") + ":\(($0 + 1) << 14)\r\n" }
        let isEqual = cluster.take(client, machine) == replies.joined()
        #expect(isEqual)
    }
}
