import Base
import Node
import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// Messages that do not go through the log.
@Suite struct VolatileChannelTests {
    @Test func volatileMessagesReachEveryNodeWithoutALogEntry() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        let machines = cluster.machines
        let publisher = cluster.connect(machines[0])
        cluster.send(
            "CONFIG SET volatile-channels \"cursor:* typing\"\r\nCONFIG GET volatile-channels\r\n", publisher, machines[0])
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(publisher, machines[0]), "+OK\r\n*2\r\n$17\r\nvolatile-channels\r\n$15\r\ncursor:* typing\r\n")
        let listeners = machines.map { cluster.connect($0) }
        for (listener, machine) in zip(listeners, machines) {
            cluster.send("SUBSCRIBE cursor:1\r\nSSUBSCRIBE typing\r\n", listener, machine)
        }
        // Wait until all nodes know all subscribers.
        cluster.run(milliseconds: 100)
        for (listener, machine) in zip(listeners, machines) { _ = cluster.take(listener, machine) }
        let before = machines[leader].node?.raft.lastIndex
        cluster.send("PUBLISH cursor:1 a\r\nSPUBLISH typing b\r\nPUBLISH cursor:2 c\r\n", publisher, machines[0])
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(publisher, machines[0]), ":3\r\n:3\r\n:0\r\n")
        expectEqual(machines[leader].node?.raft.lastIndex, before, "volatile messages add no log entry")
        for (listener, machine) in zip(listeners, machines) {
            expectEqual(
                cluster.take(listener, machine),
                "*3\r\n$7\r\nmessage\r\n$8\r\ncursor:1\r\n$1\r\na\r\n"
                    + "*3\r\n$8\r\nsmessage\r\n$6\r\ntyping\r\n$1\r\nb\r\n")
        }
        // Inside a transaction, volatile messages go through the log like all others.
        cluster.send("MULTI\r\nPUBLISH cursor:1 d\r\nEXEC\r\n", publisher, machines[0])
        cluster.run(milliseconds: 20)
        #expect(cluster.take(publisher, machines[0]).hasSuffix("*1\r\n:3\r\n"))
        #expect(cluster.take(listeners[2], machines[2]).hasSuffix("$1\r\nd\r\n"))
        cluster.send("CONFIG SET volatile-channels \"\(String(repeating: "a ", count: 65))\"\r\n", publisher, machines[0])
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(publisher, machines[0]), "-ERR volatile-channels has at most 64 patterns and 4096 bytes\r\n")
    }
}
