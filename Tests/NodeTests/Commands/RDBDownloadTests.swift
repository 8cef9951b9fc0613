import Base
import Database
import Node
import Structures
import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// SYNC for `redis-cli --rdb`, and the tracking option that `kvctl export --follow` needs.
@Suite struct RDBDownloadTests {
    private static let request: String = "REPLCONF capa eof\r\nREPLCONF rdb-only 1\r\nSYNC\r\n"

    private let cluster: MiniCluster
    private var machine: MiniCluster.Machine { cluster.machines[0] }

    init() throws {
        cluster = try MiniCluster(1)
        try #require(cluster.elect() >= 0)
    }

    @discardableResult private func ask(_ command: String) -> String { cluster.ask(command, machine, milliseconds: 3) }

    /// Starts a download whose client doesn't read, with more data than the node sends ahead.
    private func stalledDownload() -> ConnectionID {
        for number in 0..<8 { ask("SETRANGE long\(number) 400000 x") }
        let client: ConnectionID = cluster.connect(machine)
        cluster.deaf.insert(client.rawValue)
        cluster.send(RDBDownloadTests.request, client, machine)
        cluster.run(milliseconds: 20)
        return client
    }

    /// The digest of each value in a complete download, with its database and expiry time.
    private func keys(_ client: ConnectionID) throws -> [String: Digest] {
        cluster.run(milliseconds: 100)
        let bytes: [UInt8] = try #require(machine.received[client.rawValue])
        try #require(bytes.starts(with: "+OK\r\n+OK\r\n$EOF:".utf8) && machine.closed.contains(client.rawValue))
        expectEqual(bytes[15..<55], bytes.suffix(40))
        let file = ByteBuffer()
        file.append(Array(bytes.dropFirst(57).dropLast(40)))
        defer { withExtendedLifetime(file) {} }
        var reader = try RDBFileReader(file.view)
        var found: [String: Digest] = [:]
        while true {
            switch try reader.next() {
            case .end: return found
            case .key(let key):
                let value = RDBReader(key.value)
                var digest: Digest
                switch try RDBDecoder(value, seed: 0).value(key.type) {
                case .string(let string): digest = Digest(string, seed: 0)
                case .collection(let collection): digest = collection.digest(seed: 0)
                }
                digest.append(UInt64(key.attributes.expiryTime ?? 0))
                #expect(value.remaining == 0 && found.updateValue(digest, forKey: "\(key.database) \(key.name.text)") == nil)
            default: continue
            }
        }
    }

    @Test func aSlowClientGetsTheStateAtItsRequest() throws {
        let many: String = (0..<1500).map { "\($0) member\($0)" }.joined(separator: " ")
        for name in ["RPUSH", "SADD", "HSET", "ZADD"] { ask("SELECT 5\r\n\(name) \(name) \(many)") }
        ask("SELECT 5\r\nHEXPIRE HSET 5000 FIELDS 1 7\r\nSET small 1 EX 5000\r\nSUBSCRIBE system-key")
        ask("SELECT 5\r\nXADD log 1-1 a b\r\nXGROUP CREATE log g 0\r\nXADD log 2-1 \(many)\r\nXREADGROUP GROUP g c STREAMS log >")
        let slow: ConnectionID = stalledDownload()
        let quick: ConnectionID = cluster.connect(machine)
        cluster.send(RDBDownloadTests.request, quick, machine)
        let expected: [String: Digest] = try keys(quick)
        expectEqual(expected.count, 14)
        #expect(try #require(machine.node?.output(of: slow)).count < 700 << 10)

        for number in 0..<8 { ask("APPEND long\(number) y") }
        ask("SELECT 5\r\nLPOP RPUSH\r\nHPERSIST HSET FIELDS 1 7\r\nINCR small\r\nXACK log g 1-1\r\nSET new 1\r\nSWAPDB 5 6")
        expectEqual(ask("FLUSHALL"), "+OK\r\n")
        cluster.hear(slow, machine)
        try expectEqual(keys(slow), expected)
    }

    @Test func downloadsAreLimitedAndEndWithTheirClient() {
        let first: ConnectionID = stalledDownload()
        _ = stalledDownload()
        #expect(ask(RDBDownloadTests.request).contains("-ERR this node is sending 2 RDB files"))
        cluster.disconnect(first, machine)
        cluster.settle()
        #expect(ask(RDBDownloadTests.request).contains("$EOF:"))
    }

    @Test func aClientThatStopsReadingIsClosed() {
        let client: ConnectionID = stalledDownload()
        for seconds in 1...61 {
            cluster.now.instant = cluster.now.instant + .milliseconds(1000)
            cluster.settle()
            if seconds == 58 { #expect(!machine.closed.contains(client.rawValue)) }
        }
        #expect(machine.closed.contains(client.rawValue) && machine.lines.contains { $0.contains("no progress for 60 s") })
    }

    @Test func aDownloadFailsBeforeItsOldValuesFillMemory() {
        let client: ConnectionID = stalledDownload()
        var sample = MemorySample()
        sample.privateFreeBytes = 1 << 20
        machine.node?.handle(.memory(sample), now: cluster.now, into: &machine.effects)
        cluster.run(milliseconds: 5)
        #expect(!machine.closed.contains(client.rawValue))
        ask("FLUSHALL")
        #expect(machine.closed.contains(client.rawValue) && machine.lines.contains { $0.contains("half of the free memory") })
    }

    @Test(arguments: [
        ("+@all ~some:*", "-NOPERM SYNC needs permission to read all keys"), ("+@all %W~*", "-NOPERM SYNC needs"),
        ("+@all -sync ~*", "-NOPERM User reader has no permissions to run the 'sync' command"), ("+sync +replconf %R~*", "$EOF:"),
    ])
    func permissionsAreChecked(rules: String, reply: String) {
        expectEqual(ask("ACL SETUSER reader on >secret \(rules)"), "+OK\r\n")
        #expect(cluster.ask("AUTH reader secret\r\n" + RDBDownloadTests.request, machine).contains(reply))
    }

    @Test func replicasAndBusyConnectionsAreRefused() {
        for command in ["REPLCONF capa eof capa psync2\r\nPSYNC ? -1", "REPLCONF capa eof\r\nSYNC", "REPLCONF listening-port 1"] {
            #expect(ask(command).contains("'kvctl export --follow' keeps a Redis up to date"))
        }
        for before in ["HELLO 3\r\nSUBSCRIBE news\r\n", "CLIENT TRACKING ON\r\n", "MULTI\r\n"] {
            let reply: String = ask(before + RDBDownloadTests.request + "EXEC")
            #expect(reply.contains("-ERR SYNC needs a connection without") && !reply.contains("$EOF:"), "\(reply)")
        }
    }

    @Test func consumerGroupsInvalidateOnlyWithTheOption() {
        ask("XADD log 1-1 a b")
        let client: ConnectionID = cluster.connect(machine)
        for (number, options) in ["", "GROUPS", ""].enumerated() {
            cluster.send("HELLO 3\r\nCLIENT TRACKING ON BCAST \(options)\r\n", client, machine)
            cluster.run(milliseconds: 3)
            #expect(cluster.take(client, machine).hasSuffix("+OK\r\n"))
            ask("XGROUP CREATE log group\(number) 0")
            expectEqual(cluster.take(client, machine).contains("invalidate"), !options.isEmpty)
        }
    }
}
