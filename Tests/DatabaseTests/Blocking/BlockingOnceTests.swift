import Base
import Database
import Testing

/// KV.ONCE with blocking commands: an id pops one element, however often and on whichever node it is retried.
struct BlockingOnceTests {
    @Test func retryGetsTheSameElement() throws {
        let clients = WaitingClients()
        #expect(clients.run(1, "kv.once a blpop l 0") == "")
        #expect(clients.run(2, "kv.once a blpop l 0") == "", "retried while the first attempt is still blocked")
        clients.run(3, "blpop l 0")
        try clients.reload()
        clients.run(9, "rpush l x")
        #expect(clients.read(1) == "*2|$1|l|$1|x")
        #expect(clients.read(2) == "*2|$1|l|$1|x")
        #expect(clients.read(3) == "")
        clients.run(9, "rpush l y z")
        #expect(clients.read(3) == "*2|$1|l|$1|y")
        #expect(clients.run(4, "kv.once a blpop l 0") == "*2|$1|l|$1|x")
        #expect(clients.run(9, "lrange l 0 -1") == "*1|$1|z")
        #expect(clients.pendingDeliveries.count == 1, "an element that is stored for retries needs no pending delivery")
    }

    @Test func availableElementIsPoppedOnce() {
        let clients = WaitingClients()
        clients.run(9, "rpush l x y")
        #expect(clients.run(1, "kv.once a blpop l 0") == "*2|$1|l|$1|x")
        clients.close(1)
        #expect(clients.run(2, "kv.once a blpop l 0") == "*2|$1|l|$1|x")
        #expect(clients.run(9, "lrange l 0 -1") == "*1|$1|y")
    }

    /// The node of the first attempt has crashed, and the cluster has not removed its clients yet.
    @Test func absentNodeDoesNotBlockARetry() {
        let clients = WaitingClients()
        clients.run(101, "kv.once a blpop l 0")
        clients.absent(2, through: 0)
        clients.run(9, "rpush l x y")
        #expect(clients.run(1, "kv.once a blpop l 0") == "*2|$1|l|$1|x")
        #expect(clients.machine.waitingCommands == 0)
        clients.tell(.nodeReturned, node: 2)
        #expect(clients.run(9, "lrange l 0 -1") == "*1|$1|y")
    }

    @Test func timeoutReplyIsRepeated() {
        let clients = WaitingClients()
        clients.run(1, "kv.once a blpop l 1")
        clients.run(2, "kv.once a blpop l 1")
        clients.advance(milliseconds: 1001)
        #expect(clients.read(1) == "*-1")
        #expect(clients.read(2) == "*-1")
        clients.run(9, "rpush l x")
        #expect(clients.run(1, "kv.once a blpop l 1") == "*-1")
        clients.run(1, "kv.once b blpop none 0")
        clients.run(9, "client unblock 1 error")
        #expect(clients.read(1) == "-UNBLOCKED client unblocked via CLIENT UNBLOCK")
        #expect(clients.run(2, "kv.once b blpop none 0") == "-UNBLOCKED client unblocked via CLIENT UNBLOCK")
    }

    /// If the client disconnects before its command executes, the id stays unused.
    @Test func disconnectWhileBlockedLeavesTheIDUnused() {
        let clients = WaitingClients()
        clients.run(1, "kv.once a blpop l 0")
        clients.close(1)
        clients.run(9, "rpush l x")
        #expect(clients.run(9, "llen l") == ":1")
        #expect(clients.run(2, "kv.once a rpop l") == "$1|x")
    }

    @Test func idCannotBeReusedForAnotherCommand() {
        let clients = WaitingClients()
        clients.run(1, "kv.once a blpop l 0")
        #expect(
            clients.run(2, "kv.once a blpop l 1")
                == "-ERR this id was given to another command, which waits for data; this one was not executed")
        clients.run(9, "rpush l x")
        #expect(clients.read(1) == "*2|$1|l|$1|x")
    }

    @Test func blmoveXreadAndBzpopminBlockToo() {
        let clients = WaitingClients()
        clients.run(1, "kv.once a blmove from to left right 0")
        clients.run(2, "kv.once b xread block 0 streams s $")
        clients.run(3, "kv.once c bzpopmin z 0")
        clients.run(9, "rpush from x")
        clients.run(9, "xadd s 1-1 f v")
        clients.run(9, "zadd z 1 m")
        #expect(clients.read(1) == "$1|x")
        #expect(clients.read(2) == "*1|*2|$1|s|*1|*2|$3|1-1|*2|$1|f|$1|v")
        #expect(clients.read(3) == "*3|$1|z|$1|m|$1|1")
        #expect(clients.run(4, "kv.once b xread block 0 streams s $") == "*1|*2|$1|s|*1|*2|$3|1-1|*2|$1|f|$1|v")
        #expect(clients.run(9, "lrange to 0 -1") == "*1|$1|x")
        clients.close(1)
        #expect(clients.run(9, "lrange to 0 -1") == "*1|$1|x")
    }
}
