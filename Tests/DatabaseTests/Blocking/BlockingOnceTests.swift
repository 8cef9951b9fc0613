import Base
import Database
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

/// KV.ONCE with blocking commands: an id pops one element, however often and on whichever node it is retried.
struct BlockingOnceTests {
    @Test func retryGetsTheSameElement() throws {
        let clients = LogDriver()
        expectEqual(clients.run("kv.once a blpop l 0", client: 1), "")
        expectEqual(clients.run("kv.once a blpop l 0", client: 2), "", "retried while the first attempt is still blocked")
        clients.run("blpop l 0", client: 3)
        try clients.reload()
        clients.run("rpush l x", client: 9)
        expectEqual(clients.takeReplies(of: 1), "*2|$1|l|$1|x")
        expectEqual(clients.takeReplies(of: 2), "*2|$1|l|$1|x")
        expectEqual(clients.takeReplies(of: 3), "")
        clients.run("rpush l y z", client: 9)
        expectEqual(clients.takeReplies(of: 3), "*2|$1|l|$1|y")
        expectEqual(clients.run("kv.once a blpop l 0", client: 4), "*2|$1|l|$1|x")
        expectEqual(clients.run("lrange l 0 -1", client: 9), "*1|$1|z")
        expectEqual(clients.pendingDeliveries.count, 1, "an element that is stored for retries needs no pending delivery")
    }

    @Test func availableElementIsPoppedOnce() {
        let clients = LogDriver()
        clients.run("rpush l x y", client: 9)
        expectEqual(clients.run("kv.once a blpop l 0", client: 1), "*2|$1|l|$1|x")
        clients.disconnect(1)
        expectEqual(clients.run("kv.once a blpop l 0", client: 2), "*2|$1|l|$1|x")
        expectEqual(clients.run("lrange l 0 -1", client: 9), "*1|$1|y")
    }

    /// The node of the first attempt has crashed, and the cluster has not removed its clients yet.
    @Test func absentNodeDoesNotBlockARetry() {
        let clients = LogDriver()
        clients.run("kv.once a blpop l 0", client: 101)
        clients.reportAbsent(2, through: 0)
        clients.run("rpush l x y", client: 9)
        expectEqual(clients.run("kv.once a blpop l 0", client: 1), "*2|$1|l|$1|x")
        expectEqual(clients.machine.waitingCommands, 0)
        clients.tell(.nodeReturned, node: 2)
        expectEqual(clients.run("lrange l 0 -1", client: 9), "*1|$1|y")
    }

    @Test func timeoutReplyIsRepeated() {
        let clients = LogDriver()
        clients.run("kv.once a blpop l 1", client: 1)
        clients.run("kv.once a blpop l 1", client: 2)
        clients.advance(milliseconds: 1001)
        expectEqual(clients.takeReplies(of: 1), "*-1")
        expectEqual(clients.takeReplies(of: 2), "*-1")
        clients.run("rpush l x", client: 9)
        expectEqual(clients.run("kv.once a blpop l 1", client: 1), "*-1")
        clients.run("kv.once b blpop none 0", client: 1)
        clients.run("client unblock 1 error", client: 9)
        expectEqual(clients.takeReplies(of: 1), "-UNBLOCKED client unblocked via CLIENT UNBLOCK")
        expectEqual(clients.run("kv.once b blpop none 0", client: 2), "-UNBLOCKED client unblocked via CLIENT UNBLOCK")
    }

    /// If the client disconnects before its command executes, the id stays unused.
    @Test func disconnectWhileBlockedLeavesTheIDUnused() {
        let clients = LogDriver()
        clients.run("kv.once a blpop l 0", client: 1)
        clients.disconnect(1)
        clients.run("rpush l x", client: 9)
        expectEqual(clients.run("llen l", client: 9), ":1")
        expectEqual(clients.run("kv.once a rpop l", client: 2), "$1|x")
    }

    @Test func idCannotBeReusedForAnotherCommand() {
        let clients = LogDriver()
        clients.run("kv.once a blpop l 0", client: 1)
        expectEqual(
            clients.run("kv.once a blpop l 1", client: 2),
            "-ERR this id was given to another command, which waits for data; this one was not executed")
        clients.run("rpush l x", client: 9)
        expectEqual(clients.takeReplies(of: 1), "*2|$1|l|$1|x")
    }

    @Test func blmoveXreadAndBzpopminBlockToo() {
        let clients = LogDriver()
        clients.run("kv.once a blmove from to left right 0", client: 1)
        clients.run("kv.once b xread block 0 streams s $", client: 2)
        clients.run("kv.once c bzpopmin z 0", client: 3)
        clients.run("rpush from x", client: 9)
        clients.run("xadd s 1-1 f v", client: 9)
        clients.run("zadd z 1 m", client: 9)
        expectEqual(clients.takeReplies(of: 1), "$1|x")
        expectEqual(clients.takeReplies(of: 2), "*1|*2|$1|s|*1|*2|$3|1-1|*2|$1|f|$1|v")
        expectEqual(clients.takeReplies(of: 3), "*3|$1|z|$1|m|$1|1")
        expectEqual(clients.run("kv.once b xread block 0 streams s $", client: 4), "*1|*2|$1|s|*1|*2|$3|1-1|*2|$1|f|$1|v")
        expectEqual(clients.run("lrange to 0 -1", client: 9), "*1|$1|x")
        clients.disconnect(1)
        expectEqual(clients.run("lrange to 0 -1", client: 9), "*1|$1|x")
    }
}
