import Base
import Testing

@testable import ReferenceModel
@testable import TestSupport

private func words(_ text: String) -> Words { text.split(separator: " ").map(String.init) }

@Suite struct AccessModelTests {
    private func users(_ rules: String) -> Users {
        var users: Users = Users()
        expectEqual(users.execute(Users.loggedForm(of: words("ACL SETUSER ann " + rules))), .ok)
        return users
    }

    @Test func passwordDigestsAreRight() {
        for (text, hash) in User.passwords {
            let digest: [UInt8] = Array(text.utf8).withView { SHA256.hash($0) }
            expectEqual(digest.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined(), hash)
        }
    }

    @Test(arguments: [
        ("on >apple", true), (">apple", false), ("on >apple <apple", false), ("on nopass", true), ("on nopass >berry", false),
        ("on >apple reset", false),
    ])
    func aLoginNeedsAnEnabledUserAndItsPassword(rules: String, isAccepted: Bool) {
        expectEqual(users(rules)[name: "ann"]?.accepts(password: "apple"), isAccepted)
    }

    @Test(arguments: [
        ("~* +@all -@read", "GET a", "command"), ("~* -get +@read", "GET a", nil), ("%R~a* +@all", "SET a 1", "key"),
        ("%W~a* +@all", "SET a 1", nil), ("%W~a* +@all", "SET a 1 GET", "key"), ("%R~a +@all", "KV.ONCE id SET a 1", "key"),
        ("+get (~a +set)", "GET a", "key"), ("+get (~a +set)", "SET a 1", nil), ("+select|8", "SELECT 9", "command"),
        ("&c* +@all", "SUBSCRIBE c1", nil), ("&c* +@all", "PSUBSCRIBE c1*", "channel"), ("-@all", "RESET", nil),
    ])
    func oneSelectorMustAllowTheWholeCommand(rules: String, command: String, reason: String?) {
        expectEqual(users(rules)[name: "ann"]?.denial(of: words(command))?.reason, reason)
    }

    @Test func aUserThatIsCreatedAgainDoesNotInheritTheOldConnections() throws {
        var users: Users = users("~* +@all")
        let old: UInt64 = try #require(users[name: "ann"]).id
        expectEqual(users.execute(words("ACL DELUSER ann ann")), .integer(1))
        expectEqual(users.execute(words("ACL SETUSER ann ~* +@all")), .ok)
        #expect(users.denial(of: ["GET", "a"], by: old) != nil)
    }

    @Test func anInvalidRuleChangesNothing() {
        var users: Users = users("~*")
        let before: Answer = users.execute(["ACL", "LIST"])
        #expect(users.execute(words("ACL SETUSER ann on ~a")).isError)
        expectEqual(users.execute(["ACL", "LIST"]), before)
    }
}

@Suite struct SessionModelTests {
    @Test func clientReplySuppressesTheDocumentedReplies() {
        var session: Session = Session()
        let commands: [String] = [
            "CLIENT REPLY SKIP", "PING", "PING", "CLIENT REPLY OFF", "CLIENT REPLY SKIP", "PING", "PING", "CLIENT REPLY ON",
        ]
        let silences: [Bool] = commands.map { command in
            defer { _ = session.route(words(command)) }
            return session.isSilent(words(command))
        }
        expectEqual(silences, [true, true, false, true, true, true, true, false])
    }

    @Test func resetEndsTheTransactionAndTheLogin() {
        var session: Session = Session()
        session.logIn("ann", id: 1)
        for command in ["HELLO 3", "SELECT 8", "MULTI", "RESET"] { _ = session.route(words(command)) }
        #expect(session.queued == nil && session.userID == 0 && session.database == 0 && !session.usesRESP3)
    }
}
