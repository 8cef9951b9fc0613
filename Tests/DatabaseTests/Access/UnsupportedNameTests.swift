import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// From cluster version 5, ACL rules may name Redis commands that Coracle doesn't have.
@Suite struct UnsupportedNameTests {
    @Test(arguments: ["-restore-asking", "-cluster|reset", "+sentinel|failover", "+json.get", "-arget", "+@search"])
    func theRuleIsStoredAndHasNoEffect(rule: String) throws {
        let clients = LogDriver(version: .fourth)
        let command: String = "ACL SETUSER u allkeys +get \(rule.uppercased()) (\(rule))"
        #expect(clients.run(command).hasSuffix("Unknown command or category name in ACL"))
        clients.tell(.clusterVersion, 5)
        expectEqual(clients.run(command), "+OK")
        try clients.reload()
        #expect(clients.run("ACL LIST").contains("-@all +get \(rule) (resetchannels -@all \(rule))"))
        #expect(clients.run("ACL DRYRUN u GET k") == "+OK" && clients.run("ACL DRYRUN u CLUSTER INFO").contains("no permissions"))
    }

    @Test(arguments: ["-flushal", "-cluster|rest", "+json.", "+@jsn", "+@json|x", "-cluster|reset|x"])
    func misspelledNamesAreStillErrors(rule: String) {
        #expect(LogDriver().run("ACL SETUSER u \(rule)").hasPrefix("-ERR"))
    }
}
