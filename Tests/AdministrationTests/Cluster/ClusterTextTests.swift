import Base
import Glibc
import RESP
import Testing

import Client

@testable import Administration
@testable import TestSupport

@Suite struct AddressTests {
    @Test(arguments: [
        ("127.0.0.1:7001", "127.0.0.1:7001"), ("7001", "127.0.0.1:7001"), (":7001", "127.0.0.1:7001"),
        ("localhost:1", "localhost:1"),
        ("[::1]:65535", "[::1]:65535"),
    ])
    func addressesAreParsed(_ text: String, _ expected: String) { expectEqual(Address(argument: text)?.description, expected) }

    @Test(arguments: ["", "localhost", "a:0", "a:65536", "::1:5", "a:b", "a:", "0"])
    func invalidAddressesAreRejected(_ text: String) { #expect(Address(argument: text) == nil) }

    @Test func serverListsAreParsed() {
        expectEqual(ServerList(argument: "7001")?.description, "127.0.0.1:7001")
        expectEqual(ServerList(argument: "a:1,[::1]:2")?.description, "a:1,[::1]:2")
        for text in ["", ",", "a:1,", "a:1,,b:2", "a:1,b"] { #expect(ServerList(argument: text) == nil, "\(text)") }
    }
}

@Suite struct ClusterFileTests {
    private let id = ClusterID(high: 1, low: 2)

    @Test func newClusterUsesConsecutivePorts() throws {
        let file = try ClusterFile(.init(nodes: 2, clientPort: 7201, peerPort: 7251), clusterID: id)
        expectEqual(file.nodes.map { $0.client.description }, ["127.0.0.1:7201", "127.0.0.1:7202"])
        expectEqual(file.nodes.map { $0.peer.description }, ["127.0.0.1:7251", "127.0.0.1:7252"])
        expectEqual(file.clusterID, "00000000000000010000000000000002")
        try expectEqual(ClusterFile(.init(), clusterID: id).nodes.count, 3)
    }

    @Test func overlappingOrOutOfRangePortsAreRejected() {
        #expect(throws: Failure.self) { try ClusterFile(.init(nodes: 3, clientPort: 7001, peerPort: 7003), clusterID: id) }
        #expect(throws: Failure.self) { try ClusterFile(.init(nodes: 3, clientPort: 7003, peerPort: 7001), clusterID: id) }
        #expect(throws: Failure.self) { try ClusterFile(.init(nodes: 9, clientPort: 65530), clusterID: id) }
        #expect(throws: Never.self) { try ClusterFile(.init(nodes: 3, clientPort: 7001, peerPort: 7004), clusterID: id) }
    }

    @Test func clusterMovesToOtherPorts() throws {
        let old = try ClusterFile(.init(nodes: 3), clusterID: id)
        var file = old
        try file.move(to: .init(clientPort: 7001))
        expectEqual(file, old)
        try file.move(to: .init(clientPort: 7301))
        #expect(file.nodes.map(\.client.port) == [7301, 7302, 7303] && file.nodes.map(\.peer.port) == [7101, 7102, 7103])
        #expect(file.clusterID == old.clusterID && file.nodes.map(\.directory) == old.nodes.map(\.directory))
        #expect(throws: Failure.self) { try file.move(to: .init(peerPort: 7302)) }
        #expect(throws: Failure.self) { try file.move(to: .init(clientPort: 65535)) }
    }
}

@Suite struct ClusterJSONTests {
    /// Covers the format of the first releases and the current one.
    @Test func clusterFileRoundTrips() throws {
        let old = """
            {
              "clusterID" : "00000000000000010000000000000002",
              "format" : 1,
              "logLevel" : "info",
              "nodes" : [
                {
                  "client" : "127.0.0.1:7001",
                  "directory" : "node-1",
                  "id" : 1,
                  "peer" : "[::1]:7101"
                }
              ],
              "options" : [
                "--direct-io",
                "a \\"b\\" \\/ \\u00e4\\ud83d\\ude00"
              ],
              "later" : {"a": [1.5e3, true, null, {}]}
            }
            """
        let file = try ClusterFile(JSONValue(Array(old.utf8)))
        expectEqual(file.nodes.map { "\($0.id) \($0.client) \($0.peer) \($0.directory)" }, ["1 127.0.0.1:7001 [::1]:7101 node-1"])
        #expect(file.options == ["--direct-io", "a \"b\" / ä😀"] && file.logLevel == "info")
        try expectEqual(ClusterFile(JSONValue(Array(file.json.prettyText().utf8))), file)
    }

    @Test(arguments: [
        ("{}", "'format' is missing"), ("{\"format\": 4}", "format 4 is not supported"),
        ("", "invalid JSON at offset 0"), ("{\"format\": 1} x", "invalid JSON at offset 14"),
        ("{\"format\" 1}", "invalid JSON at offset 10"),
    ])
    func parseErrorsNameTheProblem(_ text: String, _ expected: String) {
        let error = #expect(throws: Failure.self) { try ClusterFile(JSONValue(Array(text.utf8))) }
        expectEqual(error?.message.contains(expected), true, "\(error?.message ?? "")")
    }

    @Test func repliesBecomeJSON() {
        let reply = Reply.map([
            .init(.bulk(Array("a".utf8)), .array([.integer(1), .double(1.5), .null, .boolean(true)])),
            .init(.integer(7), .set([.simple(Array("x\"y".utf8))])),
        ])
        expectEqual(reply.json.text, #"{"a":[1,1.5,null,true],"7":["x\"y"]}"#)
    }
}

@Suite struct StatusTextTests {
    private func node(_ id: Int, _ fields: [(String, Reply)]) throws -> NodeStatus {
        var node = NodeStatus(
            id: id, client: Address(port: UInt16(7000 + id)), peer: Address(port: UInt16(7100 + id)), process: 40 + Int32(id),
            state: .running)
        try node.take(.map(fields.map { .init(.bulk(Array($0.0.utf8)), $0.1) }))
        return node
    }

    private func status() throws -> ClusterStatus {
        let leader = try node(
            1,
            [
                ("id", .integer(1)), ("role", .bulk(Array("leader".utf8))), ("term", .integer(5)), ("leader", .integer(1)),
                ("commit-index", .integer(90)), ("applied-index", .integer(90)), ("last-index", .integer(91)),
                ("log-bytes", .integer(3 << 20)),
                ("connected-clients", .integer(2)), ("keys", .integer(7)), ("used-memory", .integer(10)),
            ])
        let old = try node(
            2,
            [
                ("role", .bulk(Array("leader".utf8))), ("term", .integer(4)), ("leader", .integer(2)),
                ("commit-index", .integer(60)),
                ("applied-index", .integer(50)),
            ])
        var gone = NodeStatus(id: 3, client: Address(port: 7003), peer: nil, process: nil, state: .stopped)
        gone.reason = "say \"no\"\n"
        return ClusterStatus([leader, old, gone])
    }

    @Test func leaderWithTheHighestTermWins() throws {
        let status = try status()
        expectEqual(status.leader?.id, 1)
        #expect(status.lag(of: status.nodes[1]) == 40 && status.lag(of: status.nodes[2]) == nil)
    }

    @Test func theTableLinesUp() throws {
        let lines = StatusText.table(try status()).split(separator: "\n", omittingEmptySubsequences: false)
        expectEqual(
            lines,
            [
                "NODE  CLIENT ADDRESS  PID  STATE    ROLE    TERM  COMMIT  LAG  LOG      CLIENTS  KEYS",
                "1     127.0.0.1:7001  41   running  leader  5     90      0    3.0 MiB  2        7",
                "2     127.0.0.1:7002  42   running  leader  4     60      40   -        -        -",
                "3     127.0.0.1:7003  -    stopped  -       -     -       -    -        -        -",
                "      say \"no\"\\n",
                "",
            ])
    }

    @Test func jsonHasTheDocumentedNames() throws {
        let text = StatusText.fields(ClusterStatus([try status().nodes[0], try status().nodes[2]])).line
        let parts: [Substring] = text.split(separator: #","verdict":"degraded","findings":[{"name":"node-down","#)
        expectEqual(parts.count, 2)
        expectEqual(
            parts[0] + "}\n",
            """
            {"nodes":[{"id":1,"client":"127.0.0.1:7001","peer":"127.0.0.1:7101","pid":41,"state":"running","role":"leader",\
            "term":5,"leader":1,"commitIndex":90,"appliedIndex":90,"lastIndex":91,"lag":0,"logBytes":3145728,\
            "connectedClients":2,"keys":7,"usedMemory":10},{"id":3,"client":"127.0.0.1:7003","peer":null,"pid":null,\
            "state":"stopped","role":null,"term":null,"leader":null,"commitIndex":null,"appliedIndex":null,"lastIndex":null,\
            "lag":null,"logBytes":null,"connectedClients":null,"keys":null,"reason":"say \\"no\\"\\n"}]}

            """)
    }

    @Test func longValuesStillFit100Columns() throws {
        let large: Reply = .integer(123_456_789_012)
        var wide = try node(1, ["term", "commit-index", "log-bytes", "connected-clients", "keys"].map { ($0, large) })
        wide.client = Address(host: "coracle-0.coracle.coracle.svc.cluster.local", port: 7001)
        wide.reason = String(repeating: "a long reason ", count: 20)
        let lines = StatusText.table(ClusterStatus([wide])).split(separator: "\n")
        #expect(lines.allSatisfy { $0.count <= 100 } && lines[0].hasSuffix("KEYS"))
    }

    @Test func nonKvdStatusRepliesAreRejected() {
        var node = NodeStatus(id: 1, client: Address(port: 1), peer: nil, process: nil, state: .running)
        #expect(throws: Failure.self) { try node.take(.error(Array("ERR unknown command".utf8))) }
        #expect(throws: Failure.self) { try node.take(.array([.integer(1)])) }
        #expect(throws: Failure.self) { try node.take(.integer(1)) }
    }

    @Test func numbersAreFormatted() {
        #expect(byteSize(1023) == "1023 B" && byteSize(1536) == "1.5 KiB")
        #expect(fixed(1.005, 1) == "1.0" && fixed(0.05, 1) == "0.1" && fixed(-2.25, 1) == "-2.3" && fixed(3, 0) == "3")
        #expect(fixed(0.004, 2) == "0.00" && fixed(12.345, 2) == "12.35")
    }
}

@Suite struct NodeProcessTests {
    @Test func reusedPidIsNotMistakenForTheProcess() throws {
        let own = try #require(NodeProcess(id: ProcessIDs.own))
        expectEqual(own.state, .running)
        expectEqual(NodeProcess(text: own.text), own)
        var other = own
        other.startTicks += 1
        expectEqual(other.state, .stopped)
        #expect(!other.signal(0) && own.signal(0))
    }

    @Test(arguments: [
        ("S (kvd) S", 5, NodeProcess.State.running), ("kvd", 1, .running), ("kvd) Z (", 1, .running),
    ])
    func processNameMayContainAnyCharacter(_ name: String, threads: Int, state: NodeProcess.State) {
        expectEqual(NodeProcess.Stat(line: line(name, "R", threads: threads)), .init(line: line("kvd", "S", threads: 1)))
        expectEqual(NodeProcess.Stat(line: line(name, "R", threads: threads))?.state, state)
    }

    /// The main thread of a killed process may exit while another thread waits for the disk. The ports stay open until then.
    @Test func processStopsOnlyWithItsLastThread() {
        expectEqual(NodeProcess.Stat(line: line("kvd", "Z", threads: 5))?.state, .ending)
        expectEqual(NodeProcess.Stat(line: line("kvd", "Z", threads: 1))?.state, .stopped)
        expectEqual(NodeProcess.Stat(line: line("kvd", "X", threads: 1))?.state, .stopped)
        expectEqual(NodeProcess.Stat(line: line("kvd", "T", threads: 5))?.state, .paused)
        #expect(NodeProcess.Stat(line: "7 (kvd) S 1 2") == nil && NodeProcess.Stat(line: "") == nil)
    }

    /// Right after `kill -9`, the state letter still shows a sleeping process.
    @Test func pendingSIGKILLCountsAsExiting() {
        expectEqual(NodeProcess.Stat(line: line("kvd", "S", threads: 5, pending: 1 << 8))?.state, .ending)
        expectEqual(NodeProcess.Stat(line: line("kvd", "T", threads: 5, pending: 1 << 8))?.state, .ending)
        expectEqual(NodeProcess.Stat(line: line("kvd", "R", threads: 5, flags: 0x40_0004))?.state, .ending)
        // A pending SIGTERM does not count, because the node handles it later.
        expectEqual(NodeProcess.Stat(line: line("kvd", "S", threads: 5, pending: 1 << 14))?.state, .running)
    }

    /// A line in the format of /proc/ID/stat.
    private func line(_ name: String, _ letter: String, threads: Int, flags: Int = 0x40_0000, pending: Int = 0) -> String {
        "7 (\(name)) \(letter) 1 7 7 0 -1 \(flags) 1978 0 0 0 3 1 0 0 20 0 \(threads) 0 2307252 0 0 18446744073709551615 "
            + "0 0 0 0 0 \(pending) 0 0 0"
    }

    @Test(arguments: ["", "12", "12 x", "1 5", "-4 5", "1 2 3"])
    func invalidPidFilesAreRejected(_ text: String) { #expect(NodeProcess(text: text) == nil) }
}

private enum ProcessIDs {
    static var own: Int32 { getpid() }
}
