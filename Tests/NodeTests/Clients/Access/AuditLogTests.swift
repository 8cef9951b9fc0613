import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The log lines that say who flushed keys or changed users.
@Suite struct AuditLogTests {
    private let cluster: MiniCluster
    private let machine: MiniCluster.Machine
    private let client: ConnectionID

    init() throws {
        cluster = try MiniCluster(3)
        machine = cluster.machines[(cluster.elect() + 1) % 3]
        cluster.run(milliseconds: 600)
        _ = cluster.ask("ACL SETUSER alice on >secret ~* +@all", machine)
        client = cluster.connect(machine, from: "10.1.2.3")
        #expect(actions("AUTH alice secret").isEmpty)
    }

    private func lines(_ machine: MiniCluster.Machine) -> [String] {
        machine.lines.compactMap { line in line.firstRange(of: "audit: ").map { String(line[$0.upperBound...]) } }
    }

    /// Runs commands; returns the new lines without their common ending.
    private func actions(_ commands: String) -> [String] {
        let before = lines(machine).count
        cluster.send(commands + "\r\n", client, machine)
        cluster.run(milliseconds: 200)
        return lines(machine).dropFirst(before).map { line in
            #expect(line.contains(" from 10.1.2.3:"), "\(line)")
            return line.firstRange(of: " by user \"alice\" from ").map { String(line[..<$0.lowerBound]) } ?? line
        }
    }

    @Test func everyNodeNamesTheUserAndTheEntry() throws {
        expectEqual(actions("FLUSHALL"), ["FLUSHALL"])
        let ending = "on node \(machine.id), in log entry \(try #require(machine.node).machine.appliedIndex)"
        expectEqual(lines(machine).last?.hasSuffix(ending), true)
        for other in cluster.machines where other !== machine {
            expectEqual(lines(other).last, "FLUSHALL by user \"alice\" \(ending)")
        }
    }

    @Test func flushesInTransactionsAndScriptsAreLogged() {
        expectEqual(actions("MULTI\r\nSELECT 3\r\nFLUSHDB\r\nFLUSHALL\r\nEXEC"), ["FLUSHDB of database 3", "FLUSHALL"])
        expectEqual(actions("EVAL \"redis.call('flushall')\" 0"), ["FLUSHALL"])
        expectEqual(actions("KV.ONCE id FLUSHALL\r\nKV.ONCE id FLUSHALL"), ["FLUSHALL"])
    }

    @Test func commandsWithoutEffectAreNotLogged() {
        #expect(actions("FLUSHALL NOW\r\nACL DELUSER nobody\r\nACL SETUSER bob nonsense\r\nSET a 1\r\nDEL a").isEmpty)
    }

    @Test func userChangesAreLoggedWithoutPasswords() {
        expectEqual(actions("ACL SETUSER bob on >secret"), ["ACL SETUSER \"bob\""])
        expectEqual(actions("CONFIG SET requirepass secret"), ["CONFIG SET requirepass"])
        _ = actions("ACL DELUSER bob")
        expectEqual(lines(machine).last?.hasPrefix("ACL DELUSER \"bob\" by user \"alice\""), true)
        #expect(!cluster.machines.flatMap(\.lines).contains { $0.contains("secret") })
    }

    @Test func aScriptCanNotFloodTheLog() {
        let logged = actions("EVAL \"for i = 1, 1500 do redis.call('flushdb') end\" 0")
        #expect(logged.count == 1001 && logged.last?.hasPrefix("more than 1000 flushes") == true)
    }
}
