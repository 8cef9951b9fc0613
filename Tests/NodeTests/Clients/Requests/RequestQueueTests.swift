import Base
import Database
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct RequestQueueTests {
    private let output: ByteBuffer = ByteBuffer()
    private let account: MemoryAccount = MemoryAccount()

    private func queue(_ count: Int, _ stage: RequestQueue.Stage) -> RequestQueue {
        let queue: RequestQueue = RequestQueue()
        for _ in 0..<count { queue.append(stage, in: ShardID(1)) }
        return queue
    }

    private func request(_ name: UInt8) -> StoredRequest {
        StoredRequest(
            CommandBatch.Item(kind: .command, database: 0, connection: 1, version: .two, user: 0), [[name]], from: .first)
    }

    /// Empties the queue, and returns the stage of each request.
    private func drain(_ queue: RequestQueue) -> [RequestQueue.Stage] {
        var found: [RequestQueue.Stage] = []
        while let stage = queue.firstStage {
            found.append(stage)
            queue.removeFirst(stage, releasingRepliesTo: output)
        }
        return found
    }

    @Test func onlyTheFirstRequestsOfAStageLeaveIt() {
        let reads: RequestQueue = queue(4, .read)
        reads.advance(from: .read, to: .logged, in: ShardID(1))
        expectEqual(drain(reads), [.logged, .read, .read, .read])
        let writes: RequestQueue = queue(4, .logged)
        for name: UInt8 in 1...4 { writes.takeBack(request(name), from: .logged) }
        for _ in 0..<2 { writes.advance(from: .unrouted, to: .logged, in: ShardID(2)) }
        writes.takeBack(request(1), from: .logged)
        expectEqual(drain(writes), [.unrouted, .logged, .unrouted, .unrouted])
    }

    @Test func runsSplitAndMerge() {
        let queue: RequestQueue = queue(4, .read)
        expectEqual([queue.hasOnly(.read), queue.awaitsExecution, queue.currentShard != nil], [true, false, false])
        queue.advance(from: .read, to: .logged, in: ShardID(1))
        expectEqual([queue.hasOnly(.read), queue.hasOnly(.logged), queue.awaitsExecution], [false, false, true])
        expectEqual(queue.currentShard, ShardID(1))
        queue.advance(from: .read, to: .logged, in: ShardID(1), count: 2)
        expectEqual(
            [queue.count(.logged), queue.count(.read), queue.count(before: .read), queue.count(before: nil)], [3, 1, 3, 4])
        queue.advance(from: .read, to: .logged, in: ShardID(1))
        queue.append(.logged, in: ShardID(1))
        expectEqual([queue.count(.logged), queue.count], [5, 5])
        expectEqual(queue.hasOnly(.logged), true)
    }

    @Test func aRunThatIsLeftAloneAdmitsMoreOfItsStage() {
        let queue: RequestQueue = queue(2, .read)
        queue.advance(from: .read, to: .logged, in: ShardID(1))
        queue.removeFirst(.logged, releasingRepliesTo: output)
        queue.append(.read, in: ShardID(1))
        expectEqual([queue.answeredCount, queue.nextPosition], [1, 3])
        expectEqual(drain(queue), [.read, .read])
    }

    @Test func bouncedRequestsKeepTheirOrderAmongResentOnes() {
        let queue: RequestQueue = queue(4, .logged)
        for name: UInt8 in 1...2 { queue.takeBack(request(name), from: .logged) }
        expectEqual([queue.count(before: .logged), queue.count(.unrouted), queue.count(.logged)], [2, 2, 2])
        for name: UInt8 in 3...4 { queue.takeBack(request(name), from: .logged) }
        expectEqual(queue.currentShard, nil)
        for _ in 0..<2 { queue.advance(from: .unrouted, to: .logged, in: ShardID(2)) }
        expectEqual(queue.currentShard, ShardID(2))
        queue.takeBack(request(1), from: .logged)
        queue.takeBack(request(2), from: .logged)
        for name: UInt8 in 1...4 {
            expectEqual(queue.firstUnrouted?.words, [[name]])
            queue.removeFirst(.unrouted, releasingRepliesTo: output)
        }
        expectEqual([queue.isEmpty, queue.firstUnrouted == nil], [true, true])
    }

    @Test func queuedRepliesAreReleasedAtTheirPosition() {
        let queue: RequestQueue = queue(1, .logged)
        for reply in [ByteView("a"), .empty, ByteView("b")] { queue.append(reply: reply, account) }
        for _ in 0..<2 { queue.append(.logged, in: ShardID(1)) }
        queue.append(reply: ByteView("c"), account)
        for (text, left): (String, Int) in [("1ab", 1), ("1ab1", 1), ("1ab11c", 0)] {
            output.append(text: "1")
            queue.removeFirst(.logged, releasingRepliesTo: output)
            expectEqual(output.view.text, text)
            expectEqual(queue.replyBytes, left)
        }
    }

    @Test func droppedRepliesAreNeverReleased() {
        let queue: RequestQueue = queue(1, .logged)
        queue.append(reply: ByteView("a"), account)
        queue.dropReplies()
        queue.removeFirst(.logged, releasingRepliesTo: output)
        expectEqual([output.count, queue.replyBytes], [0, 0])
    }

    @Test(arguments: [false, true]) func aHoldLastsUntilTheQueueIsEmpty(byBounce: Bool) {
        let queue: RequestQueue = queue(2, .logged)
        expectEqual(queue.admitsNext(), true)
        if byBounce { queue.takeBack(request(1), from: .logged) } else { queue.hold() }
        while let stage = queue.firstStage {
            expectEqual([queue.admitsNext(), queue.hasBounced], [false, byBounce])
            queue.removeFirst(stage, releasingRepliesTo: output)
        }
        expectEqual(queue.admitsNext(), true)
        queue.append(.logged, in: .first)
        expectEqual([queue.admitsNext(), queue.isHeld, queue.hasBounced], [true, false, false])
    }

    @Test func aWaitHasOnePositionWhateverItWaitsFor() {
        let queue: RequestQueue = RequestQueue()
        queue.beginWait(for: .shards)
        queue.remember(RequestQueue.Call(commandIndex: 7, words: [], takenAt: Instant(nanoseconds: 1)))
        expectEqual([queue.admitsNext(), queue.awaitsExecution], [false, true])
        queue.beginWait(for: .dataInShards)
        expectEqual([queue.count, queue.call?.commandIndex], [1, 7])
        expectEqual([queue.awaitsExecution, queue.currentShard != nil], [false, false])
        queue.removeFirst(.waiting, releasingRepliesTo: output)
        expectEqual([queue.wait == nil, queue.call == nil, queue.admitsNext()], [true, true, true])
        expectEqual(queue.answeredCount, 1)
    }

    @Test func aBlockedRequestStaysInItsShardUntilItIsTakenBack() {
        let queue: RequestQueue = queue(1, .logged)
        queue.beginWait(for: .data, after: .logged)
        expectEqual(queue.firstStage, .waiting)
        expectEqual(queue.currentShard, ShardID(1))
        queue.takeBack(request(1), from: .waiting)
        expectEqual([queue.wait == nil, queue.currentShard == nil, queue.answeredCount == 0], [true, true, true])
        expectEqual(drain(queue), [.unrouted])
    }
}
