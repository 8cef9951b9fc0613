import Differential
import Testing

@testable import TestSupport

@Suite struct MultiConnectionTests {
    /// A stub server with BLPOP and RPUSH of single elements on one list. With `servesLast` it serves the newest blocked client
    /// first.
    private final class OneList: MultiClientSubject {
        private var elements: [Word] = []
        private var line: [Int] = []
        private var connections = 0
        private let servesLast: Bool

        init(servesLast: Bool = false) { self.servesLast = servesLast }

        func begin(_ sequence: MultiClientSequence) { (elements, line, connections) = ([], [], sequence.connections) }
        func isWaiting(_ connection: Int) -> Bool { line.contains(connection) }
        func ask(_ step: Step) -> [UInt8] { Array("*\(elements.count)\r\n".utf8) }

        func run(_ step: MultiClientStep) -> [[[UInt8]]] {
            var replies = [[[UInt8]]](repeating: [], count: connections)
            if step.words.count == 3, step.words[0] == Array("rpush".utf8) {
                elements.append(step.words[2])
                replies[step.connection].append(Array(":1\r\n".utf8))
            } else {
                line.append(step.connection)
            }
            while !elements.isEmpty, !line.isEmpty {
                let next = servesLast ? line.removeLast() : line.removeFirst()
                replies[next].append(elements.removeFirst())
            }
            return replies
        }
    }

    private let sequence = MultiClientSequence(
        [
            MultiClientStep(0, "rpush l a"), MultiClientStep(0, "pop"), MultiClientStep(1, "pop"), MultiClientStep(2, "pop"),
            MultiClientStep(1, "rpush l never"),
            MultiClientStep(0, "rpush l b"), MultiClientStep(3, "rpush l c"),
        ], connections: 4)

    @Test func identicalServersAgree() throws {
        let run = MultiClientRun(coracle: OneList(), peer: OneList())
        #expect(try run.run(sequence) == nil)
        // A blocked connection sends no commands.
        #expect(run.compared == 6 && run.waited == 2 && run.served == 2)
    }

    @Test func wrongServingOrderIsDetectedAndShrunk() throws {
        let run = MultiClientRun(coracle: OneList(servesLast: true), peer: OneList())
        let mismatch = try #require(try run.run(sequence))
        let (short, found) = try run.shrink(sequence, mismatch)
        #expect(short.steps.count == 3 && found.name == "rpush")
        #expect(MultiClientRun.report("it", short, found).contains("[1] pop"))
    }

    @Test func sequenceIsDeterminedBySeedAndNumber() {
        let one = MultiClientSequence(seed: 1, number: 5, length: 300)
        expectEqual(one, MultiClientSequence(seed: 1, number: 5, length: 300))
        #expect(one != MultiClientSequence(seed: 1, number: 6, length: 300))
        let all = (0..<20).flatMap {
            MultiClientSequence(seed: 1, number: $0, length: 300).steps.map { String(decoding: $0.words[0], as: UTF8.self) }
        }
        for name in ["multi", "exec", "watch", "blpop", "blmove", "bzpopmin", "xreadgroup", "subscribe", "publish", "client"] {
            #expect(all.contains(name), "\(name) is never generated")
        }
    }
}
