import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// What clients get while a node of an earlier release keeps the cluster at its version.
@Suite struct EarlierVersionReplyTests {
    private func console(version: Int) throws -> Console {
        try Console { ($0.release.semantics, $0.scriptSlice) = (Array($0.release.semantics.prefix(version)), 100) }
    }

    @Test func version1StoresAReplyInOneProtocolAndConvertsIt() throws {
        let console: Console = try console(version: 1)
        let replies: [String] = ["KV.ONCE a GET k", "HELLO 3\r\nKV.ONCE a GET k\r\nKV.ONCE b GET k", "KV.ONCE b GET k"].map {
            console.cluster.ask($0, console.machine)
        }
        expectLines(replies, "$-1\r\n", "%…*0\r\n_\r\n_\r\n", "$-1\r\n")
        var forms: [UInt8] = []
        console.node.machine.execution.forEachSystemKey(.onceReply) { _, value, _ in forms.append(value[24]) }
        expectEqual(forms.sorted(), [2, 3])
    }

    @Test(arguments: [(2, "-UNKILLABLE …older release…"), (3, "-NOTBUSY …")])
    func aScriptInTheLogCannotBeKilledBeforeVersion3(version: Int, reply: String) throws {
        let console: Console = try console(version: version)
        console.expect("2> PING => +PONG")
        console.cluster.send("EVAL 'for i = 1, 4000 do end' 0\r\n", ConnectionID(1), console.machine)
        for _ in 0..<20 where !console.node.machine.isSuspended { console.cluster.settle(rounds: 1) }
        console.expect("2> SCRIPT KILL => \(reply)\n=> nil")
    }

    @Test func theReadLeaseKeepsItsDefaultBeforeVersion5() throws {
        let cluster = try MiniCluster(2) {
            if $0.id == NodeID(2) { $0.release.semantics = Array($0.release.semantics.prefix(4)) }
        }
        _ = cluster.elect()
        cluster.skip(milliseconds: 600)
        expectLines([100, 9].map { cluster.call("CONFIG SET read-lease-ms \($0)") }, "+OK", "-ERR …")
    }
}
