import Base
import Database
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

/// An element that was popped for a client but never delivered is returned to its original position.
struct PendingDeliveryTests {
    @Test func undeliveredElementsReturnToTheirPositions() {
        let clients = LogDriver()
        clients.run("rpush l a b c d e f", client: 9)
        clients.run("blpop l 0", client: 1)
        clients.run("blmpop 0 1 l left count 2", client: 1)
        clients.run("blmpop 0 1 l right count 2", client: 1)
        expectEqual(clients.run("lrange l 0 -1", client: 9), "*1|$1|d")
        clients.disconnect(1)
        expectEqual(clients.run("lrange l 0 -1", client: 9), "*6|$1|a|$1|b|$1|c|$1|d|$1|e|$1|f")
        clients.run("zadd z 1 a 2.5 b inf c", client: 9)
        clients.run("bzmpop 0 1 z min count 2", client: 1)
        clients.run("bzpopmax z 0", client: 1)
        clients.run("zadd z 9 b", client: 9)
        clients.disconnect(1)
        expectEqual(clients.run("zrange z 0 -1 withscores", client: 9), "*6|$1|a|$1|1|$1|b|$1|9|$1|c|$3|inf")
    }

    /// A worker recovers a moved element from its own list, so no other client may get it.
    @Test func movedElementIsNotReturned() {
        let clients = LogDriver()
        clients.run("blmove from to left right 0", client: 1)
        clients.run("rpush from x y", client: 9)
        clients.disconnect(1)
        expectEqual(clients.run("lrange from 0 -1", client: 9), "*1|$1|y")
        expectEqual(clients.run("lrange to 0 -1", client: 9), "*1|$1|x")
    }

    @Test func elementIsNotReturnedToAFlushedDatabase() {
        let clients = LogDriver()
        clients.run("rpush l x", client: 9)
        clients.run("blpop l 0", client: 1)
        clients.run("flushall", client: 9)
        clients.disconnect(1)
        expectEqual(clients.run("dbsize", client: 9), ":0")
    }

    /// The flush comes after the pop.
    @Test func flushDoesNotCancelAPendingDelivery() {
        let clients = LogDriver()
        clients.run("blpop l 0", client: 1)
        clients.run("rpush l x y", client: 9)
        clients.run("flushdb", client: 9)
        clients.run("rpush l z", client: 9)
        clients.tell(.claimDelivery, clients.pendingDeliveries[0], 1)
        expectEqual(clients.takeReplies(of: 1), "*2|$1|l|$1|x|valid claim")
        clients.disconnect(1)
        expectEqual(clients.run("lrange l 0 -1", client: 9), "*1|$1|z")
    }

    @Test func returnedElementsFollowTheirKeyAfterSwapdb() {
        let clients = LogDriver()
        clients.run("blpop l 0", client: 1)
        clients.run("bzpopmin s 0", client: 2)
        clients.run("rpush l a b", client: 9)
        clients.run("zadd s 1 a 2 b", client: 9)
        clients.run("swapdb 0 1", client: 9)
        clients.run("swapdb 2 3", client: 9)
        // This is a different list with the same name, and nothing was popped from it.
        clients.run("rpush l c", client: 9)
        clients.run("flushdb", client: 9)
        clients.disconnect(1)
        clients.disconnect(2)
        expectEqual(clients.run("dbsize", client: 9), ":0")
        clients.run("swapdb 1 0", client: 9)
        expectEqual(clients.run("lrange l 0 -1", client: 9), "*2|$1|a|$1|b")
        expectEqual(clients.run("zrange s 0 -1", client: 9), "*2|$1|a|$1|b")
    }

    @Test func confirmedDeliveryIsNotReturned() {
        let clients = LogDriver()
        clients.run("blpop l 0", client: 1)
        clients.run("rpush l x", client: 9)
        expectEqual(clients.pendingDeliveries.count, 1)
        // Another node can't confirm the delivery.
        clients.tell(.deliveriesConfirmed, node: 2, clients.pendingDeliveries[0])
        clients.tell(.claimDelivery, clients.pendingDeliveries[0], 1)
        expectEqual(clients.takeReplies(of: 1), "*2|$1|l|$1|x|valid claim")
        clients.tell(.deliveriesConfirmed, clients.pendingDeliveries[0])
        clients.disconnect(1)
        expectEqual(clients.run("exists l", client: 9), ":0")
        clients.tell(.claimDelivery, clients.pendingDeliveries[0], 1)
        expectEqual(clients.takeReplies(of: 1), "invalid claim")
    }

    @Test func returnedElementServesTheNextBlockedClient() {
        let clients = LogDriver()
        clients.run("blpop l 0", client: 1)
        clients.run("blpop l 0", client: 2)
        clients.run("rpush l x", client: 9)
        expectEqual(clients.takeReplies(of: 1), "*2|$1|l|$1|x")
        clients.disconnect(1)
        expectEqual(clients.takeReplies(of: 2), "*2|$1|l|$1|x")
    }

    @Test func nodeRestartReturnsItsPendingDeliveries() {
        let clients = LogDriver()
        clients.run("blpop l 0", client: 101)
        clients.run("blpop l 0", client: 102)
        clients.run("rpush l x", client: 9)
        expectEqual(clients.run("exists l", client: 9), ":0")
        clients.restart(2)
        clients.run("ping", client: 103)
        expectEqual(clients.run("lrange l 0 -1", client: 9), "*1|$1|x")
        expectEqual(clients.machine.waitingCommands, 0)
    }

    /// An absent node's clients keep their queue positions, and the node keeps the elements that it may have delivered.
    @Test func clientsOfAnAbsentNodeAreSkipped() {
        let clients = LogDriver()
        clients.run("blpop l 0", client: 101)
        clients.run("blpop l 0", client: 102)
        clients.run("blpop l 0", client: 103)
        clients.run("blpop l 0", client: 1)
        clients.run("rpush l x", client: 9)
        let applied = clients.machine.appliedIndex.rawValue
        clients.run("rpush l y", client: 9)
        clients.reportAbsent(2, through: applied)
        expectEqual(
            clients.takeReplies(of: 1), "*2|$1|l|$1|y", "an element that the node can't have delivered goes to another client")
        clients.run("rpush l z", client: 9)
        expectEqual(clients.run("lrange l 0 -1", client: 9), "*1|$1|z")
        clients.tell(.nodeReturned, node: 2)
        expectEqual(clients.run("exists l", client: 9), ":0", "the returning node's client is served")
        clients.reportAbsent(2, through: 0)
        expectEqual(clients.run("lrange l 0 -1", client: 9), "*2|$1|x|$1|z", "the node was absent for too long")
    }

    /// An absence report is ignored if the node has proposed an item since.
    @Test func staleAbsenceReportIsIgnored() {
        let clients = LogDriver()
        clients.run("blpop l 0", client: 101)
        clients.run("ping", client: 102)
        clients.reportAbsent(2, through: 0, last: 1)
        #expect(!clients.machine.isAbsent(NodeID(2)))
        clients.reportAbsent(2, through: 0, last: 2)
        #expect(clients.machine.isAbsent(NodeID(2)))
    }
}
