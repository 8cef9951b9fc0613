import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// What a node reads from a script's source and hash before it runs the script.
@Suite struct ScriptRoutingTests {
    private func digits(_ text: String) -> String { Array(text.utf8).withView { hexadecimalDigits(of: SHA1.hash($0)) }.text }

    /// The examples of FIPS 180-4, and lengths on both sides of the padding's boundaries.
    @Test func hashesAreSHA1() {
        let rows: KeyValuePairs<String, String> = [
            "": "da39a3ee5e6b4b0d3255bfef95601890afd80709", "abc": "a9993e364706816aba3e25717850c26c9cd0d89d",
            "abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq": "84983e441c3bd26ebaae4aa1f95129e5e54670f1",
            String(repeating: "a", count: 55): "c1c8bbdc22796e28c0e15163d20899b65621d65a",
            String(repeating: "a", count: 64): "0098ba824b5c16427bd7a1122a5a442a25ec644d",
            String(repeating: "a", count: 200): "e61cfffe0d9195a525fc6cf06ca2d77119c24a40",
        ]
        for (text, hash) in rows {
            expectEqual(digits(text), hash)
            for form in [hash, hash.uppercased()] {
                expectEqual(Array(form.utf8).withView { SHA1.hash(digits: $0) }.map(hexadecimalDigits)?.text, hash)
            }
        }
        for last in ["", "00", "/", ":", "@", "G", "`", "g"] {
            #expect(Array((String(repeating: "0", count: 39) + last).utf8).withView { SHA1.hash(digits: $0) } == nil)
        }
    }

    @Test func shebangsAreParsedAsInRedis() {
        func parse(_ source: String, library: Bool = false, at version: ClusterVersion = .newest) -> String {
            var header: ScriptHeader = ScriptHeader()
            let error: String? = Array(source.utf8).withView {
                library ? ScriptHeader.readLibrary($0, into: &header) : ScriptHeader.read($0, into: &header, at: version)
            }
            let flags: [String] = ScriptFlags.names.filter { header.flags.contains($0.flag) }.map(\.name)
            return error ?? (["\(header.byteCount)\(header.name.text)"] + flags).joined(separator: " ")
        }
        let scripts: KeyValuePairs<String, String> = [
            "": "0", "#": "0", "#x\n": "0", "x!\n": "0", "#!lua\nx": "5", "#!lua flags=\n": "12",
            "#!": "ERR Invalid script shebang",
            "#!lua flags=allow-oom,no-writes\n": "31 no-writes allow-oom",
            "#!lua flags=allow-stale flags=no-cluster\n": "40 allow-stale no-cluster",
            "#!lua flags=allow-cross-slot-keys\n": "33 allow-cross-slot-keys",
            "#!lua \"\n": "ERR Invalid engine in script shebang",
            "#!LUA\n": "ERR Unexpected engine in script shebang: #!LUA",
            "#!lua name=a\n": "ERR Unknown lua shebang option: name=a",
            "#!lua flags=x\n": "ERR Unexpected flag in script shebang: x",
            "#!lua flags=no-writes,\n": "ERR Unexpected flag in script shebang: ",
        ]
        for (source, expected) in scripts { expectEqual(parse(source), expected, "\(source)") }
        #expect(
            parse("#!lua flags=\n", at: .fourth) == "12" && parse("#!lua flags=\n", at: .third).hasPrefix("ERR Unexpected flag"))
        let libraries: KeyValuePairs<String, String> = [
            "#!LUA NAME=azAZ09_\n": "18azAZ09_", "x": "ERR Missing library metadata",
            "#!lua name=a": "ERR Invalid library metadata",
            "#!lua '\n": "ERR Invalid library metadata", "#!lua x\n": "ERR Invalid metadata value given: x",
            "#!lua\n": "ERR Library name was not given",
            "#!lua name=a name=b\n": "ERR Invalid metadata value, name argument was given multiple times",
            "#!js name=a\n": "ERR Engine 'js' not found",
        ]
        for (source, expected) in libraries { expectEqual(parse(source, library: true), expected, "\(source)") }
        for name in ["", "/", ":", "@", "[", "^", "`", "{"] {
            #expect(parse("#!lua name=\(name)\n", library: true).hasPrefix("ERR Library names can only contain"), "\(name)")
        }
    }

    @Test func callsOfNodeSpecificCommandsAreFoundInTheSource() {
        let inspecting: [String] = [
            "call('info')", "redis.PCALL(\"INFO\")", "f(1) redis.call('get', k) redis.call( \n'memory' ,\t'usage', k)",
            "call('object','freq')",
            "call('command', x)", "call('info'",
        ]
        let others: [String] = [
            "", "(", "all('info')", "cell('info')", "call(info)", "call('info", "call(", "call( ", "call('",
            "call('get', 'info')", "call('ping')",
            "call('select', 1)", "call('echo')", "call('wait')", "call('object', x)", "call('object','encoding')",
            "call('config','get')",
            "call('nonsense')", "call('cluster','keyslot')", "call(!'info')", "call(xinfox)",
        ]
        for source in inspecting + others {
            let flags: ScriptFlags = Array(source.utf8).withView {
                ScriptCallFinder.routingFlags(of: $0, ScriptHeader(), .standard)
            }
            expectEqual(flags, inspecting.contains(source) ? .inspectsNode : [], "\(source)")
        }
    }

    @Test func aScriptsRouteFollowsItsFlagsAndTheCache() {
        let (reader, writer, unknown) = ("#!lua flags=no-writes\nreturn 1", "return 1", "#!lua flags=no-writes\nreturn 2")
        let library: String =
            "#!lua name=l\nredis.register_function('w', function() end) "
            + "redis.register_function{function_name='r', callback=function() end, flags={'no-writes'}}"
        let driver: LogDriver = LogDriver()
        for words in [["script", "load", reader], ["script", "load", writer], ["function", "load", library]] { driver.run(words) }
        // The route, and whether a write pause and a full disk let the command pass.
        let rows: [([String], String)] = [
            (["eval", reader, "0"], "read pause disk"), (["eval", writer, "0"], "log"),
            (["eval", unknown, "0"], "readAfterCaching pause disk"),
            (["eval", unknown, "1", "k"], "readAfterCaching pause disk"), (["eval", unknown, "1"], "read pause disk"),
            (["eval", unknown, "-1"], "read pause disk"), (["eval_ro", writer, "0"], "read pause disk"),
            (["eval", "#!lua flags=allow-oom\n", "0"], "log disk"), (["eval", "#!lua flags=no-writes,x\n", "0"], "log"),
            (["eval", "return redis.call('info')", "0"], "readAfterCaching"),
            (["eval", "#!lua\nreturn redis.call('info')", "0"], "log"),
            (["evalsha", digits(reader), "0"], "read pause disk"), (["evalsha", digits(writer), "0"], "log"),
            (["evalsha", digits(unknown), "0"], "read"),
            (["evalsha", "x", "0"], "read"), (["fcall", "r", "0"], "read pause disk"), (["fcall", "w", "0"], "log"),
            (["fcall", "x", "0"], "read"),
            (["script", "load", writer], "- pause"), (["script", "flush"], "- disk"), (["get", "k"], "- disk"),
        ]
        for (words, expected) in rows {
            let found: String? = driver.resolve(words.map { Array($0.utf8) }) { command, arguments in
                let route: String = command.runsScript ? "\(driver.machine.route(command, arguments))" : "-"
                return route + (driver.machine.changesNoData(command, arguments) ? " pause" : "")
                    + (driver.machine.scriptMayGrow(command, arguments) ? "" : " disk")
            }
            expectEqual(found, expected, "\(words)")
        }
        let statistics = driver.machine.scriptStatistics
        expectEqual([statistics.scripts, statistics.libraries, statistics.functions], [2, 1, 2])
        expectEqual(statistics.sourceBytes, reader.count + writer.count + library.count)
        let older: [(ClusterVersion, String, StateMachine.ScriptRoute)] = [
            (.second, unknown, .log), (.third, unknown, .readAfterCaching), (.fourth, "return redis.call('info')", .log),
        ]
        for (version, source, route) in older {
            let driver: LogDriver = LogDriver(version: version)
            expectEqual(driver.resolve(["eval", source, "0"].map { Array($0.utf8) }) { driver.machine.route($0, $1) }, route)
        }
    }

    @Test func aReadRefreshesAScriptOnlyHalfwayToItsEviction() {
        var cache: ScriptCache = ScriptCache()
        func add(_ number: Int) { cache.add(UInt64(number), Array("\(number)".utf8), bytes: 1, isLoaded: false) }
        func aging() -> [Int] { (1...4).filter { cache.isAging(Array("\($0)".utf8)) } }
        for number in 1...250 { add(number) }
        #expect(aging().isEmpty)
        add(251)
        expectEqual(aging(), [1])
        add(252)
        #expect(aging() == [1, 2] && cache.leastRecentlyUsed == [0x31])
        expectEqual(
            [cache.use([0x31], sequence: 300), cache.use([0x31], sequence: 301), cache.use([0], sequence: 302)],
            [
                true, false, false,
            ])
        #expect(aging() == [2] && cache.leastRecentlyUsed == [0x32])
        cache.removed([0x31], bytes: 1, wasLoaded: false)
        expectEqual([cache.use(Array("252".utf8), sequence: 303), cache.use(Array("251".utf8), sequence: 303)], [false, true])
    }

    @Test func decisionsApplyInLogOrderToTheirOwnScript() {
        var quota: ScriptQuota = ScriptQuota()
        quota.instructionsPerQuota = 100
        func follow(used: Int, hasWritten: Bool = false, _ decisions: (UInt64, ScriptQuota.Decision)...) -> ScriptQuota.Outcome {
            for (script, decision) in decisions { quota.addDecision(decision, to: script) }
            quota.awaitsDecision = true
            let outcome: ScriptQuota.Outcome = quota.follow(used: used, hasWritten: hasWritten, entry: LogIndex(7))
            expectEqual(quota.awaitsDecision, outcome == .waits)
            return outcome
        }
        for _ in 0..<2 { quota.scriptBegins(.third) }
        #expect(quota.allowed == 100 && follow(used: 301, (1, .end), (1, .extend(9)), (2, .extend(3)), (2, .extend(2))) == .waits)
        #expect(quota.allowed == 300 && follow(used: 400, (2, .extend(4)), (2, .end)) == .continues)
        #expect(follow(used: 401, hasWritten: true, (3, .end)) == .waits && quota.ended.isEmpty)
        quota.scriptBegins(.third)
        #expect(quota.allowed == 100 && quota.quotaCount == 1 && follow(used: 101) == .ends)
        #expect(follow(used: 101, (3, .extend(.max)), (3, .end)) == .continues && quota.allowed == .max)
        quota.entryBegins(LogIndex(8))
        for script in UInt64(1)...17 {
            quota.scriptBegins(.third)
            #expect(follow(used: 101) == .waits && follow(used: 101, (script, .end)) == .ends)
        }
        #expect(quota.ended.map(\.number) == Array(2...17) && quota.scannedThrough == LogIndex(8))
        quota.scriptBegins(.second)
        expectEqual(quota.allowed, .max)
    }
}
