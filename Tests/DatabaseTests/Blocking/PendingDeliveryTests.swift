import Base
import Database
import Testing

/// An element that was popped for a client but never delivered is returned to its original position.
struct PendingDeliveryTests {
    @Test func undeliveredElementsReturnToTheirPositions() {
        let clients = WaitingClients()
        clients.run(9, "rpush l a b c d e f")
        clients.run(1, "blpop l 0")
        clients.run(1, "blmpop 0 1 l left count 2")
        clients.run(1, "blmpop 0 1 l right count 2")
        #expect(clients.run(9, "lrange l 0 -1") == "*1|$1|d")
        clients.close(1)
        #expect(clients.run(9, "lrange l 0 -1") == "*6|$1|a|$1|b|$1|c|$1|d|$1|e|$1|f")
        clients.run(9, "zadd z 1 a 2.5 b inf c")
        clients.run(1, "bzmpop 0 1 z min count 2")
        clients.run(1, "bzpopmax z 0")
        clients.run(9, "zadd z 9 b")
        clients.close(1)
        #expect(clients.run(9, "zrange z 0 -1 withscores") == "*6|$1|a|$1|1|$1|b|$1|9|$1|c|$3|inf")
    }

    /// A worker recovers a moved element from its own list, so no other client may get it.
    @Test func movedElementIsNotReturned() {
        let clients = WaitingClients()
        clients.run(1, "blmove from to left right 0")
        clients.run(9, "rpush from x y")
        clients.close(1)
        #expect(clients.run(9, "lrange from 0 -1") == "*1|$1|y")
        #expect(clients.run(9, "lrange to 0 -1") == "*1|$1|x")
    }

    @Test func elementIsNotReturnedToAFlushedDatabase() {
        let clients = WaitingClients()
        clients.run(9, "rpush l x")
        clients.run(1, "blpop l 0")
        clients.run(9, "flushall")
        clients.close(1)
        #expect(clients.run(9, "dbsize") == ":0")
    }

    /// The flush comes after the pop.
    @Test func flushDoesNotCancelAPendingDelivery() {
        let clients = WaitingClients()
        clients.run(1, "blpop l 0")
        clients.run(9, "rpush l x y")
        clients.run(9, "flushdb")
        clients.run(9, "rpush l z")
        clients.tell(.claimDelivery, clients.pendingDeliveries[0], 1)
        #expect(clients.read(1) == "*2|$1|l|$1|xown")
        clients.close(1)
        #expect(clients.run(9, "lrange l 0 -1") == "*1|$1|z")
    }

    @Test func returnedElementsFollowTheirKeyAfterSwapdb() {
        let clients = WaitingClients()
        clients.run(1, "blpop l 0")
        clients.run(2, "bzpopmin s 0")
        clients.run(9, "rpush l a b")
        clients.run(9, "zadd s 1 a 2 b")
        clients.run(9, "swapdb 0 1")
        clients.run(9, "swapdb 2 3")
        // This is a different list with the same name, and nothing was popped from it.
        clients.run(9, "rpush l c")
        clients.run(9, "flushdb")
        clients.close(1)
        clients.close(2)
        #expect(clients.run(9, "dbsize") == ":0")
        clients.run(9, "swapdb 1 0")
        #expect(clients.run(9, "lrange l 0 -1") == "*2|$1|a|$1|b")
        #expect(clients.run(9, "zrange s 0 -1") == "*2|$1|a|$1|b")
    }

    @Test func confirmedDeliveryIsNotReturned() {
        let clients = WaitingClients()
        clients.run(1, "blpop l 0")
        clients.run(9, "rpush l x")
        #expect(clients.pendingDeliveries.count == 1)
        // Another node can't confirm the delivery.
        clients.tell(.deliveriesConfirmed, node: 2, clients.pendingDeliveries[0])
        clients.tell(.claimDelivery, clients.pendingDeliveries[0], 1)
        #expect(clients.read(1) == "*2|$1|l|$1|xown")
        clients.tell(.deliveriesConfirmed, clients.pendingDeliveries[0])
        clients.close(1)
        #expect(clients.run(9, "exists l") == ":0")
        clients.tell(.claimDelivery, clients.pendingDeliveries[0], 1)
        #expect(clients.read(1) == "gone")
    }

    @Test func returnedElementServesTheNextBlockedClient() {
        let clients = WaitingClients()
        clients.run(1, "blpop l 0")
        clients.run(2, "blpop l 0")
        clients.run(9, "rpush l x")
        #expect(clients.read(1) == "*2|$1|l|$1|x")
        clients.close(1)
        #expect(clients.read(2) == "*2|$1|l|$1|x")
    }

    @Test func nodeRestartReturnsItsPendingDeliveries() {
        let clients = WaitingClients()
        clients.run(101, "blpop l 0")
        clients.run(102, "blpop l 0")
        clients.run(9, "rpush l x")
        #expect(clients.run(9, "exists l") == ":0")
        clients.restart(2)
        clients.run(103, "ping")
        #expect(clients.run(9, "lrange l 0 -1") == "*1|$1|x")
        #expect(clients.machine.waitingCommands == 0)
    }

    /// An absent node's clients keep their queue positions, and the node keeps the elements that it may have delivered.
    @Test func clientsOfAnAbsentNodeAreSkipped() {
        let clients = WaitingClients()
        clients.run(101, "blpop l 0")
        clients.run(102, "blpop l 0")
        clients.run(103, "blpop l 0")
        clients.run(1, "blpop l 0")
        clients.run(9, "rpush l x")
        let applied = clients.machine.appliedIndex.rawValue
        clients.run(9, "rpush l y")
        clients.absent(2, through: applied)
        #expect(clients.read(1) == "*2|$1|l|$1|y", "an element that the node can't have delivered goes to another client")
        clients.run(9, "rpush l z")
        #expect(clients.run(9, "lrange l 0 -1") == "*1|$1|z")
        clients.tell(.nodeReturned, node: 2)
        #expect(clients.run(9, "exists l") == ":0", "the returning node's client is served")
        clients.absent(2, through: 0)
        #expect(clients.run(9, "lrange l 0 -1") == "*2|$1|x|$1|z", "the node was absent for too long")
    }

    /// An absence report is ignored if the node has proposed an item since.
    @Test func staleAbsenceReportIsIgnored() {
        let clients = WaitingClients()
        clients.run(101, "blpop l 0")
        clients.run(102, "ping")
        clients.absent(2, through: 0, last: 1)
        #expect(!clients.machine.isAbsent(NodeID(2)))
        clients.absent(2, through: 0, last: 2)
        #expect(clients.machine.isAbsent(NodeID(2)))
    }
}
