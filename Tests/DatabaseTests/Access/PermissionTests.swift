import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Which commands, keys and channels a user's rules allow, and how a denial is reported.
@Suite struct PermissionTests {
    private let driver: LogDriver = LogDriver()

    @discardableResult private func user(_ rules: String) throws -> User {
        expectEqual(driver.run("acl setuser u reset on nopass \(rules)"), "+OK")
        driver.takeDeliveries()
        return try #require(driver.machine.users[name: [0x75]])
    }

    /// Each command is followed by what the user lacks for it, as in `get a: key a`, or by nothing if it is allowed.
    private static let cases: [(rules: String, commands: [String])] = [
        ("~* +get", ["get a", "set a 1: command set", "auth x", "kv.once i get a: command kv.once"]),
        ("~* +@all -@write +del", ["get a", "del a", "set a 1: command set"]),
        ("~* +@admin", ["config get a", "config help: command config|help", "debug sleep 0", "get a: command get"]),
        (
            "~* +config -config|set",
            ["config get a", "config set a 1: command config|set", "kv.set-parameter a 1: command config|set"]
        ),
        ("+config|set", ["kv.set-parameter a 1"]),
        (
            "+select|1 +ping|a +debug|sleep",
            ["select 1", "select 10: command select", "ping A", "ping: command ping", "debug sleep 0"]
        ),
        ("+select|1 -@connection", ["select 1: command select"]),
        (
            "+@all %R~r %W~w ~b*",
            [
                "get r", "get w: key w", "set w 1", "set r 1: key r", "set w 1 get: key w", "del w", "del r: key r", "lpush w x",
                "lpush r x: key r", "lpop w: key w", "lpop b1", "exists r w", "exists x: key x", "mget r b x y: key x",
                "copy r w",
                "copy w b: key w", "kv.once i get r", "kv.once i get w: key w", "kv.once i nonsense", "spublish c m: channel c",
                "sort r store w", "sort w: key w", "sort r store r: key r", "sort r store w store x: key x", "sort r store",
                "sort r by store get store limit store store alpha", "sort r limit 0 1 store x: key x",
                "sort r by a store x: key x", "sort r get a store x: key x", "sort r alpha store x: key x",
                "georadius r 0 0 1 store x", "georadius r 0 0 1 m store x: key x", "georadius r 0 0 1 m storedist r: key r",
                "georadius w 0 0 1 m: key w", "georadiusbymember r a 1 store x", "georadiusbymember r a 1 m store x: key x",
                "georadiusbymember r a 1 m store w", "xread streams r b x y", "xread count 1 streams r w 0 0: key w",
                "xread streams w 0: key w", "xread count 1 x", "xreadgroup group streams streams streams b 0",
                "xreadgroup group g c streams x 0: key x", "migrate h 1 b 0 1", "migrate h 1 r 0 1: key r",
                "migrate h 1 w 0 1: key w",
                "migrate h 1 x 0 1 keys b b2", "migrate h 1 b 0 1 keys b x: key x", "migrate h 1 b 0 1 keys x: key x",
                "migrate h 1 b 0 1 auth keys copy", "migrate h 1 b 0 1 auth2 keys keys copy", "migrate h 1 b 0 keys copy",
                "migrate h 1 b 0 1 auth p keys x: key x", "migrate h 1 b 0 1 auth2 u p keys x: key x",
            ]
        ),
        (
            "+@all &n*",
            [
                "publish n1 x", "publish x n: channel x", "subscribe n1 x y: channel x", "subscribe x: channel x",
                "ssubscribe n1 n2",
                "psubscribe n*", "psubscribe n1: channel n1", "unsubscribe x", "kv.subscribe n1 from 1",
            ]
        ),
        // One selector must allow the whole command. The reason that got furthest is reported.
        (
            "+mget ~a (+mget ~b ~a2) (+set ~c) (+mget ~a ~a2)",
            ["mget a", "mget b", "mget a b: key b", "mget b a2 a: key a", "set c 1", "set a 1: key a", "del c: command del"]
        ),
        ("(+publish) (+get)", ["publish c m: channel c"]),
    ]

    @Test func rulesAllowExactlyTheirCommandsKeysAndChannels() throws {
        for (rules, commands) in Self.cases {
            let user: User = try user(rules)
            for row in commands {
                let parts: [Substring] = row.split(separator: ":")
                let lack: String? = driver.resolve(LogDriver.words(String(parts[0]))) {
                    user.denial(of: $0, $1, .standard).map { " \($0.noun) \($0.object.text)" } ?? ""
                }
                expectEqual(lack, String(parts.count > 1 ? parts[1] : ""), "\(rules): \(row)")
            }
        }
    }

    @Test(arguments: ["-@all", "nocommands", "-select", "-@connection"])
    func aLaterChangeRevokesAFirstArgument(rule: String) throws {
        let before = try user("+select|1")
        expectEqual(driver.run("acl setuser u \(rule)"), "+OK")
        let after = try #require(driver.machine.users[name: [0x75]])
        let denials: [Bool?] = [before, after].map { user in
            driver.resolve(LogDriver.words("select 1")) { user.denial(of: $0, $1, .standard) != nil }
        }
        expectEqual(denials, [false, true])
    }

    @Test func aUserIsRestrictedUnlessOneSelectorAllowsEverything() throws {
        let rows: KeyValuePairs<String, [Bool]> = [
            "~* &* +@all": [false, true], "(~* &* +@all)": [false, true], "~* +@all": [true, true], "&* +@all ~a": [true, false],
            "~* &* +@all -get": [true, true], "%R~*": [true, true], "%W~*": [true, false], "~a (%R~*)": [true, true],
        ]
        for (rules, expected) in rows {
            let user: User = try user(rules)
            expectEqual([user.isRestricted, user.readsAllKeys], expected, "\(rules)")
        }
    }

    @Test func aDenialIsWordedByItsContextAndReportedToTheClientsNode() throws {
        driver.user = try user("+@all -del ~a").id
        let changed: String =
            "*1|-NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. "
            + "This command is no longer allowed for the following reason: no permission to "
        expectEqual(driver.run("del a"), "-NOPERM User u has no permissions to run the 'del' command")
        expectEqual(driver.read("get b"), "-NOPERM No permissions to access a key")
        expectEqual(driver.run("publish c m", client: 101), "-NOPERM No permissions to access a channel")
        expectEqual(driver.exec("del a"), changed + "execute the command or subcommand")
        expectEqual(driver.exec("get b"), changed + "touch the specified keys")
        expectEqual(driver.exec("publish c m"), changed + "access one of the channels used as arguments")
        expectEqual(
            driver.takeDeliveries(),
            [
                "denied command del to u at 1 in toplevel", "denied key b to u at 9 in toplevel",
                "denied command del to u at 1 in multi",
                "denied key b to u at 1 in multi", "denied channel c to u at 1 in multi",
            ])
        #expect(driver.run("eval return(redis.pcall('get','b')) 0").hasPrefix("-ERR ACL failure in script: No permissions"))
        expectEqual(driver.takeDeliveries().first, "denied key b to u at 1 in lua")
        driver.send([Array("get".utf8), Wire().filled(1025).bytes])
        expectEqual(driver.execution.deliveries.denials.map(\.denial.object.count), [1024])
        driver.run(["eval", "for i = 1, 1030 do redis.pcall('get', 'b') end", "0"])
        expectEqual(driver.execution.deliveries.denials.count, 1024)
        driver.takeDeliveries()
        #expect(driver.execution.deliveries.denials.isEmpty)
        driver.user = 999
        expectEqual(driver.run("get a"), "-NOPERM User (deleted) has no permissions to run the 'get' command")
    }

    @Test func aBlockedCommandFailsIfItsPermissionWasRevoked() throws {
        driver.user = try user("+@all ~*").id
        driver.run("blpop q 0", client: 2)
        driver.user = 0
        try user("+@all ~a")
        try driver.reload()
        driver.run("rpush q x")
        expectEqual(
            driver.takeDeliveries(),
            [
                "reply to 2: -NOPERM No permissions to access a key", "denied key q to u at 2 in toplevel",
            ])
        #expect(driver.machine.waitingCommands == 0 && driver.run("llen q") == ":1")
    }

    @Test func sortPatternsNeedOneSelectorThatReadsAllKeys() throws {
        let rows: KeyValuePairs<String, Bool> = [
            "+sort %R~*": true, "+sort ~l": false, "+sort ~l (+get ~*)": false, "(+sort ~*)": true,
        ]
        for (rules, isAllowed) in rows {
            driver.user = 0
            driver.user = try user(rules).id
            let refusal: String = "-ERR BY option of SORT denied due to insufficient ACL permissions."
            expectEqual(driver.run("sort l by w*"), isAllowed ? "*0" : refusal, "\(rules)")
        }
    }

    @Test func subscriptionsAreCheckedAgainstNewRules() throws {
        for command in ["subscribe n1", "psubscribe n*", "ssubscribe s"] { driver.run(command, client: 2) }
        let rows: KeyValuePairs<String, Bool> = ["&*": true, "&n* (&s)": true, "&n*": false, "&n? &s": false, "&?* &s": false]
        for (rules, isAllowed) in rows {
            expectEqual(driver.machine.allows(try user(rules), subscriptionsOf: LogDriver.client(2)), isAllowed, "\(rules)")
        }
    }
}
