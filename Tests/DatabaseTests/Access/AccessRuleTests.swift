import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The rules of ACL SETUSER and of ACL files: their meaning, their errors and their limits.
@Suite struct AccessRuleTests {
    /// The SHA-256 of `abc`.
    private static let hash: String = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
    private let driver: LogDriver = LogDriver()

    private func line(_ name: String = "u") -> String? { driver.machine.users[name: Array(name.utf8)]?.line.text }

    private func failure(_ body: () throws -> Void) -> String? {
        do { try body() } catch { return "\(error)" }
        return nil
    }

    @Test func rulesAreListedInTheirShortestForm() throws {
        let (hash, off, none) = (Self.hash, "off sanitize-payload", "resetchannels -@all")
        let rows: KeyValuePairs<String, String> = [
            "\"\"": "\(off) \(none)",
            "ON nopass": "on nopass sanitize-payload \(none)",
            "on off skip-sanitize-payload": "off skip-sanitize-payload \(none)",
            "skip-sanitize-payload sanitize-payload": "\(off) \(none)",
            "nopass >abc #\(hash)": "\(off) #\(hash) \(none)",
            ">abc nopass": "off nopass sanitize-payload \(none)",
            ">abc resetpass": "\(off) \(none)",
            "nopass resetpass": "\(off) \(none)",
            ">x >abc <x": "\(off) #\(hash) \(none)",
            ">abc !\(hash)": "\(off) \(none)",
            "on >abc ~* &* +@all (+get) reset": "\(off) \(none)",
            "allkeys allchannels allcommands": "\(off) ~* &* +@all",
            "~* &* +@all resetkeys resetchannels nocommands": "\(off) \(none)",
            "~a %R~b %w~c %RW~d %R~e %W~e ~a %R~a %W~a": "\(off) ~a %R~b %W~c ~d ~e \(none)",
            "%R~* ~a": "\(off) %R~* ~a \(none)",
            "%W~* ~a": "\(off) %W~* ~a \(none)",
            "~a %R~* %W~*": "\(off) ~* \(none)",
            "&a &b &a": "\(off) resetchannels &a &b -@all",
            "+GET +set -get": "\(off) \(none) +set -get",
            "+get +@all -set": "\(off) resetchannels +@all -set",
            "+get -@all": "\(off) \(none)",
            "+config|get +select|0 +getdel -config -get +@read": "\(off) \(none) +select|0 +getdel -config -get +@read",
            "(+get ~a) ( +set )": "\(off) \(none) (~a \(none) +get) (\(none) +set)",
            "+get (+set) clearselectors": "\(off) \(none) +get",
            "+@json +json.get +vadd|x -cluster|meet": "\(off) \(none) +@json +json.get +vadd|x -cluster|meet",
        ]
        for (number, (rules, expected)) in rows.enumerated() {
            expectEqual(driver.run("acl setuser u\(number) \(rules)"), "+OK", "\(rules)")
            expectEqual(line("u\(number)"), "user u\(number) \(expected)", "\(rules)")
        }
        let text: [UInt8] = driver.machine.users.text
        try driver.reload()
        expectEqual(driver.machine.users.text, text)
        try expectEqual(text.withView { try Users(text: $0, path: "f", table: .standard) }.text, text)
    }

    @Test func anInvalidRuleIsNamedAndChangesNothing() {
        let rows: [(RuleError, [String])] = [
            (
                .syntax,
                [
                    "x", "%", "%~a", "%R", "%RX~a", "%X~a", "(x)", "(~a))", "~a\u{0}", "~a\tb", "~a\rb", "+select|", "+config|",
                    "o\u{0301}n",
                ]
            ),
            (
                .unknownName,
                ["+x", "+", "+@x", "-select|0", "-select|", "+select|0|1", "+config|x", "-config|get|a", "+config|get|a|b"]
            ),
            (.unknownName, ["+json.", "+@json|x", "+xjson.a", "+cluster|meet|x"]),
            (.argumentOfSubcommand, ["+config|get|a"]),
            (.keyAfterWildcard, ["~* ~a", "allkeys %R~a"]), (.channelAfterWildcard, ["&* &a"]),
            (.noSuchPassword, ["<abc", "!\(Self.hash)"]),
            (.badHash, ["#", "!a", "#\(Self.hash)0"] + ["", "/", ":", "`", "g", "A"].map { "#\(Self.hash.dropLast())\($0)" }),
        ]
        for (error, examples) in rows {
            for rules in examples {
                let last: Substring = rules.split(separator: " ").last ?? ""
                let reply: String = driver.run("acl setuser u on \(rules)")
                #expect(
                    reply.hasPrefix("-ERR Error in ACL SETUSER modifier '") && reply.hasSuffix("': \(error.rawValue)"), "\(last)")
            }
        }
        expectEqual(driver.run("acl setuser u (+get ~a"), "-ERR Unmatched parenthesis in acl selector starting at '(+get'.")
        expectEqual(driver.machine.users.count, 1)
        expectEqual(driver.run("acl setuser u ~\u{8}\u{e}\u{1f}!\u{1} #\(String(repeating: "09af", count: 16))"), "+OK")
    }

    @Test func eachLimitAdmitsItsValueAndNoMore() {
        func rules(_ count: Int, _ rule: (Int) -> String) -> String { (0..<count).map(rule).joined(separator: " ") }
        let tooMany: String = RuleError.tooMany.rawValue
        for (name, full, more) in [
            ("p", rules(64) { ">\($0)" }, ">x"), ("s", rules(64) { _ in "(+get)" }, "(+set)"),
            ("r", rules(1022) { $0 % 2 == 0 ? "~\($0)" : "&\($0)" } + " +get +set", "+del"),
        ] {
            expectEqual(driver.run("acl setuser \(name) \(full)"), "+OK")
            #expect(driver.run("acl setuser \(name) \(more)").hasSuffix(tooMany))
        }
        let name: String = String(repeating: "n", count: 256)
        #expect(driver.run("acl setuser \(name)") == "+OK" && driver.run("acl setuser n") == "+OK")
        for wrong in ["\"\"", name + "n"] {
            expectEqual(driver.run("acl setuser \(wrong)"), "-ERR A username has 1 to 256 bytes")
        }
        expectEqual(driver.run(["acl", "setuser", "a b"]), "-ERR Usernames can't contain spaces or null characters")

        // Each rule counts with one separator. The stored form adds `off sanitize-payload resetchannels -@all`.
        let tooLong: String = "The rules of a user have at most 65536 bytes"
        let pattern: [UInt8] = Wire().raw("~").filled(65_536 - 2 - 41).bytes
        expectEqual(driver.send(LogDriver.words("acl setuser long") + [pattern]), "+OK")
        expectEqual(driver.send(LogDriver.words("acl setuser longer") + [pattern + [0x78]]), "-ERR \(tooLong)")
        let passwords: [[UInt8]] = LogDriver.words("acl setuser u \(rules(993) { _ in "#\(Self.hash)" })")
        expectEqual(failure { _ = try Rules.withHashedPasswords(passwords, table: .standard) }, tooLong)
        let short: [[UInt8]] = LogDriver.words("acl setuser u \(rules(993) { _ in ">" })")
        expectEqual(failure { _ = try Rules.withHashedPasswords(short, table: .standard) }, tooLong, "hashes are longer")
        let long: [[UInt8]] = LogDriver.words("acl setuser u") + [Wire().raw(">").filled(65_535).bytes]
        expectEqual(failure { _ = try Rules.withHashedPasswords(long, table: .standard) }, tooLong)
    }

    /// The limit applies to the size of the ACL file, however users were added, replaced and removed.
    @Test func allUsersTogetherFitOneMebibyte() {
        var users: Users = Users(table: .standard)
        func user(_ id: UInt64, _ fill: UInt8, nameBytes: Int, isLonger: Bool = false) -> User {
            let context: Rules.Context = Rules.Context(table: .standard)
            var rules: UserRules = UserRules(context)
            try? rules.apply(Array((isLonger ? "off" : "on").utf8), context)
            return User(id: id, name: [UInt8](repeating: fill, count: nameBytes), rules, .standard)
        }
        let fixedBytes: Int = user(1, 1, nameBytes: 0).line.count + 1
        users.insert(user(1, 1, nameBytes: 5))
        users.insert(user(1, 1, nameBytes: 5, isLonger: true))
        users.remove([1, 1, 1, 1, 1])
        #expect(users[id: 1] == nil && users.count == 1)
        users.insert(user(2, 2, nameBytes: (1 << 20) - users.text.count - 2 * fixedBytes - 10))
        let tooMuch: String = "All users together have at most 1048576 bytes of rules"
        expectEqual(failure { try users.checkSizeLimits(for: user(3, 3, nameBytes: 11)) }, tooMuch)
        #expect(failure { try users.checkSizeLimits(for: user(3, 3, nameBytes: 10)) } == nil)
        users.insert(user(3, 3, nameBytes: 10))
        expectEqual(failure { try users.checkSizeLimits(for: user(3, 3, nameBytes: 10, isLonger: true)) }, tooMuch)
        users.insert(user(4, 4, nameBytes: 1))
        #expect(failure { try users.checkSizeLimits(for: user(3, 3, nameBytes: 10)) } == nil, "a change that adds nothing")
    }

    @Test func passwordsAreHashedBeforeTheyReachTheLog() {
        func logged(_ text: String) -> String {
            do {
                return try Rules.withHashedPasswords(LogDriver.words("acl setuser \(text)"), table: .standard).map(\.text)
                    .joined(separator: ",")
            } catch { return "\(error)" }
        }
        let hash: String = Self.hash
        expectEqual(logged("u on >abc <abc !\(hash) (+get ~a)"), "acl,setuser,u,on,#\(hash),!\(hash),!\(hash),(+get ~a)")
        expectEqual(logged("u"), "acl,setuser,u")
        expectEqual(logged("u secret"), "Error in ACL SETUSER modifier 'secret': Syntax error")
        expectEqual(logged("\"\" on"), "A username has 1 to 256 bytes")
    }

    @Test func anACLFileErrorHasItsLineAndRuleNumber() throws {
        func load(_ text: String, grantsChannels: Bool = false) throws -> Users {
            try Array(text.utf8).withView { try Users(text: $0, path: "f", grantsChannels: grantsChannels, table: .standard) }
        }
        let rows: KeyValuePairs<String, String> = [
            "user": "f:1: a line begins with 'user' and the user's name",
            "\n# note\nusers a": "f:3: a line begins with 'user' and the user's name",
            "user a\nuser a": "f:2: Duplicate user 'a' found",
            "user default\nuser default": "f:2: Duplicate user 'default' found",
            "user a\u{0}b": "f:1: Usernames can't contain spaces or null characters",
            "user a (+get": "f:1: Unmatched parenthesis",
            "user a on (+get ~a) secret": "f:1: rule 3: Syntax error",
            "user a \(String(repeating: "x", count: 65_536))": "f:1: The rules of a user have at most 65536 bytes",
            "user a ~\(String(repeating: "x", count: 65_534))": "f:1: The rules of a user have at most 65536 bytes",
        ]
        for (text, error) in rows { expectEqual(failure { _ = try load(text) }, error) }
        let users: Users = try load("USER\tb\r\n  user a on nopass \nuser default on >abc", grantsChannels: true)
        expectEqual(
            users.text.text,
            """
            user a on nopass sanitize-payload &* -@all
            user b off sanitize-payload &* -@all
            user default on sanitize-payload #\(Self.hash) &* -@all

            """)
        #expect(users.all.allSatisfy { users[id: $0.id] === $0 } && users.standard.needsPassword && !users.wereSet)
        try expectEqual(load("").text.text, "user default on nopass sanitize-payload ~* &* +@all\n")
    }

    @Test func aLoginNeedsAnEnabledUserAndOneOfItsPasswords() {
        let rows: KeyValuePairs<String, Bool> = [
            "on >abc": true, "on >x >abc": true, "on nopass": true, "on": false, "on >x": false, "off >abc": false,
            "off nopass": false,
        ]
        for (rules, isAccepted) in rows {
            driver.run("acl setuser u reset \(rules)")
            expectEqual(driver.machine.users[name: [0x75]]?.accepts(Array(Self.hash.utf8)), isAccepted, "\(rules)")
        }
    }

    @Test func newUsersGetChannelsOnlyIfTheParameterSaysSo() {
        expectEqual(driver.run("kv.set-parameter acl-pubsub-default allchannels"), "+OK")
        expectEqual(driver.takeDeliveries(), ["accessChanged"])
        driver.run("acl setuser u (+get)")
        expectEqual(line(), "user u off sanitize-payload &* -@all (&* -@all +get)")
        driver.takeDeliveries()
        driver.run("kv.set-parameter maxmemory-samples 7")
        #expect(driver.takeDeliveries().isEmpty)
    }

    @Test func requirepassSetsTheOnlyPasswordOfTheDefaultUser() {
        driver.run("kv.set-parameter requirepass-hash \"\"")
        #expect(driver.takeDeliveries().isEmpty && !driver.machine.users.wereSet)
        driver.run("kv.set-parameter requirepass-hash \(Self.hash)")
        expectEqual(line("default"), "user default on sanitize-payload #\(Self.hash) ~* &* +@all")
        expectEqual(driver.takeDeliveries(), ["CONFIG SET requirepass by user \"default\" at 1:1", "accessChanged"])
        driver.run("kv.set-parameter requirepass-hash \"\"")
        expectEqual(line("default"), "user default on nopass sanitize-payload ~* &* +@all")
    }

    @Test func initialUsersApplyOnceAndALoadReplacesAllUsers() throws {
        func names() -> [String] { driver.machine.users.all.map(\.name.text) }
        driver.tell(.firstUsers, words: [Array("user a on\nuser b".utf8)])
        #expect(names() == ["a", "b", "default"] && driver.takeDeliveries() == ["accessChanged"])
        driver.tell(.firstUsers, words: [Array("user c".utf8)])
        driver.user = try #require(driver.machine.users[name: [0x61]]).id
        expectEqual(driver.tell(.usersLoaded, words: [[]]), "-NOPERM User a has no permissions to run the 'acl|load' command")
        driver.user = 0
        expectEqual(driver.tell(.usersLoaded, words: [Array("user c x".utf8)]), "-ERR users:1: rule 1: Syntax error")
        expectEqual(names(), ["a", "b", "default"])
        driver.takeDeliveries()
        expectEqual(driver.tell(.usersLoaded, words: [Array("user c".utf8)]), "+OK")
        expectEqual(driver.takeDeliveries(), ["ACL LOAD by user \"default\" at 1:0", "accessChanged"])
        try driver.reload()
        expectEqual(names(), ["c", "default"])
        for version in [ClusterVersion.seventh, .eighth] {
            let other: LogDriver = LogDriver(version: version)
            let ids: [UInt64?] = (0..<2).map { _ in
                other.tell(.usersLoaded, words: [Array("user c".utf8)])
                return other.machine.users[name: [0x63]]?.id
            }
            expectEqual(ids[0] == ids[1], version == .eighth)
        }
        let refusal: String = "-ERR users can be set when all nodes run a release that has them"
        expectEqual(LogDriver(version: .second).tell(.usersLoaded, words: [[]]), refusal)
        #expect(driver.tell(.usersLoaded, words: []) == refusal && driver.tell(.usersLoaded, words: [[], [], []]) == refusal)
        expectEqual(LogDriver(version: .seventh).tell(.usersLoaded, words: [[], []]), refusal)
    }
}
