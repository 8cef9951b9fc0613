import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct QuickPermissionTests {
    @Test(arguments: [
        "~k* +@all", "%R~k* +@all", "%W~k* +@all", "%R~k* %W~k* +@all", "~* +@read", "~x +@all -get", "~k* &k* +@write +select|k",
    ])
    func theQuickCheckAllowsOnlyWhatTheFullCheckAllows(rules: String) throws {
        let driver: LogDriver = LogDriver()
        driver.run("acl setuser u on \(rules)")
        let selector: Selector = try #require(driver.machine.users[name: Array("u".utf8)]).rules.selectors[0]
        let arguments: Arguments = Arguments()
        var allowedCount: Int = 0
        for command in driver.execution.table.indexed {
            for words in ["k", "x", "k x", "x k", "k 1 x", "k v get", "1 x k", "k k k k k k store x"] {
                arguments.replace(with: "\(command.name) \(words)".split(separator: " ").map { Array($0.utf8) })
                guard selector.clearlyAllows(command, arguments) else { continue }
                allowedCount += 1
                #expect(selector.rejectionReason(to: command, arguments) == nil, "\(command.fullName) \(words)")
            }
        }
        #expect(allowedCount > 100)
    }
}
