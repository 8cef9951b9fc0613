import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The stored data that the writes of one entry may return.
@Suite struct ReplyAllowanceTests {
    private static let long = String(repeating: "x", count: 30_000)
    /// Each returns 30 kB of what `filled` stores.
    private static let writes = [
        "getex string ex 9", "getdel string", "getset string v", "set string v get", "lpop list", "rpop list", "lpop list 1",
        "lmpop 1 list right", "blpop list 0", "brpop list 0", "blmpop 0 1 list left", "lmove list other left left",
        "rpoplpush list list", "blmove list other left left 0", "brpoplpush list other 0", "spop set", "spop set 1",
        "spop set 99",
        "zpopmin sorted", "zpopmax sorted 1", "zmpop 1 sorted min", "bzpopmin sorted 0", "bzpopmax sorted 0",
        "bzmpop 0 1 sorted max", "hgetdel hash fields 1 f", "hgetex hash ex 9 fields 1 f", "kv.once id lpop list",
        "json.arrpop document",
    ]
    /// Each returns a result for every match of its path.
    private static let pathWrites = [
        "json.arrappend k $[*] 1", "json.arrinsert k $[*] 0 1", "json.arrtrim k $[*] 0 0", "json.numincrby k $[*] 1",
        "json.nummultby k $[*] 1", "json.numpowby k $[*] 1", "json.strappend k $[*] \"a\"", "json.toggle k $[*]",
    ]

    private func filled(version: ClusterVersion = .newest, workBytes: Int) -> LogDriver {
        let driver = LogDriver(version: version, "set string \(Self.long)", "hset hash f \(Self.long)")
        for number in 0..<8 {
            for command in ["rpush list", "sadd set", "zadd sorted 1", "xadd stream * f"] {
                driver.run("\(command) \(number)\(Self.long)")
            }
            driver.run("xgroup create stream g\(number) 0")
        }
        if version >= .json { driver.run("json.set document $ [\"\(Self.long)\"]") }
        driver.execution.budget.workBytes = workBytes
        return driver
    }

    /// Applies the commands in one entry. Returns "data", "small" or "refused" for each that is answered.
    private func outcomes(_ commands: [String], _ driver: LogDriver) -> [String] {
        let items: [[UInt8]] = commands.map { LogDriver.item(.command, LogDriver.words($0), connection: 1) }
        let output = ByteBuffer()
        output.append(driver.apply(items, of: NodeID(1)))
        var (outcomes, scanner) = ([String](), ReplyScanner())
        while case .reply(let count, _) = scanner.next(in: output.view) {
            let reply = output.view.slice(0, count).text
            outcomes.append(
                reply.hasPrefix("-OOM") && reply.contains("not executed") ? "refused" : count > 30_000 ? "data" : "small")
            output.consume(count)
        }
        return outcomes
    }

    @Test(arguments: writes) func aWriteWhoseReplyDoesNotFitChangesNothing(command: String) {
        let driver = filled(workBytes: 15_000)
        let before = driver.machine.contentDigest()
        expectEqual(outcomes([command], driver), ["refused"])
        expectEqual(driver.machine.contentDigest(), before)
        driver.execution.budget.workBytes = 1 << 20
        expectEqual(outcomes([command], driver), ["data"])
    }

    @Test(arguments: pathWrites) func theResultsOfManyMatchesMakeTheNextWriteWait(command: String) {
        for (matches, answered) in [(10, 2), (700, 1)] {
            let driver = LogDriver("json.set k $ [\(Array(repeating: "null", count: matches).joined(separator: ","))]")
            driver.execution.budget.workBytes = 100_000
            expectEqual(outcomes([command, command], driver), Array(repeating: "small", count: answered))
        }
    }

    /// The others return what stays in a stream, or the replies of other commands.
    @Test func everyWriteThatReturnsStoredDataIsCovered() {
        let writes: [String] = Self.writes + Self.pathWrites
        let covered = Set(writes.map { String($0.prefix { $0 != " " }) } + ["xreadgroup", "xclaim", "xautoclaim"])
        for command in CommandTable.standard.commands where command.flags.contains(.write) && command.replySize != .short {
            #expect(command.scope != .write || covered.contains(command.fullName), "\(command.fullName)")
        }
    }

    @Test(arguments: ["getex string", "lpop list", "xreadgroup group g# c count 1 streams stream >"])
    func theRepliesOfAnEntryAddUpAndSmallOnesStillFit(command: String) {
        let driver = filled(version: .sixth, workBytes: 100_000)
        driver.run("rpush short v")
        let commands = (0..<6).map { command.replacing("#", with: "\($0)") }
        expectEqual(
            outcomes(commands + ["lpop short"], driver), ["data", "data", "refused", "refused", "refused", "refused", "small"])
        expectEqual(outcomes([commands[5]], driver), ["data"])
    }

    @Test func entriesOfVersion5AreNotRefused() {
        expectEqual(outcomes(["lpop list", "lpop list"], filled(version: .fifth, workBytes: 20_000)), ["data", "data"])
    }

    @Test func oneEntryThatWakesManyGroupsServesOnlyThoseThatFit() {
        let driver = filled(version: .sixth, workBytes: 100_000)
        for number: UInt64 in 0..<8 {
            driver.run("xgroup setid stream g\(number) $")
            driver.run("xreadgroup group g\(number) c block 0 streams stream >", client: 10 + number)
        }
        driver.takeDeliveries()
        driver.run("xadd stream * f \(Self.long)")
        let replies = driver.takeDeliveries()
        expectEqual(replies.map { $0.contains("-OOM") }, [false, false] + Array(repeating: true, count: 6))
        #expect(driver.run("xreadgroup group g7 c streams stream >").utf8.count > 30_000, "a refused group still has the entry")
    }

    @Test func aNodesOwnAllowanceAppliesToItsClientsUntilItRestarts() throws {
        let driver = filled(version: .sixth, workBytes: MemoryBudget.unlimited)
        driver.tell(.replyAllowance, 20_000)
        try driver.reload()
        #expect(driver.run("lpop list").hasPrefix("-OOM") && driver.run("lpop list", client: 101).hasPrefix("$"))
        driver.incarnations[1] = 2
        #expect(driver.run("lpop list").hasPrefix("$"))
    }
}
