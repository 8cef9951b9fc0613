import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Scripting
@testable import TestSupport

/// Scripts and functions in the state machine. The replies are those of Redis 7.0.
@Suite struct ScriptTests {
    private func eval(_ machine: LogDriver, _ source: String, _ rest: String...) -> String {
        machine.call(["eval", source] + (rest.isEmpty ? ["0"] : rest)).split(separator: "\r\n", omittingEmptySubsequences: false)
            .dropLast().joined(separator: "|")
    }

    @Test(arguments: [
        ("return 3.99", ":3"), ("return -3.99", ":-3"), ("return 'x'", "$1|x"), ("return {1,2,nil,4}", "*2|:1|:2"),
        ("return {1,{2,'a'}}", "*2|:1|*2|:2|$1|a"), ("return true", ":1"), ("return false", "$-1"), ("", "$-1"),
        ("return redis.status_reply('FINE')", "+FINE"), ("return redis.error_reply('BAD thing')", "-BAD thing"),
        ("return redis.error_reply('BAD')", "-ERR BAD"), ("return {err='My Err'}", "-My Err"),
        ("return {ok='a\\nb'}", "+a b"), ("return {double=3.5}", "$3|3.5"), ("return {map={a=1}}", "*2|$1|a|:1"),
        ("return {set={a=true}}", "*1|$1|a"), ("return {big_number='123'}", "$3|123"),
        ("return {verbatim_string={format='txt',string='hi'}}", "$2|hi"),
        ("return redis.sha1hex('abc')", "$40|a9993e364706816aba3e25717850c26c9cd0d89d"),
        ("return redis.sha1hex('')", "$40|da39a3ee5e6b4b0d3255bfef95601890afd80709"),
        ("return redis.call('echo', 0.1)", "$3|0.1"), ("return redis.call('echo', 1e10)", "$11|10000000000"),
        ("redis.setresp(3) return redis.call('get','none') == nil", "#t"),
    ])
    func valuesBecomeReplies(source: String, reply: String) {
        let machine = LogDriver()
        // Booleans stay booleans for RESP3 clients. RESP2 clients get integers.
        expectEqual(eval(machine, source), reply == "#t" ? ":1" : reply)
    }

    @Test func errorsIncludeTheSourceLine() {
        let machine = LogDriver()
        machine.call("set k v")
        expectEqual(
            eval(machine, "return redis.call('LPUSH','k','x')"),
            "-WRONGTYPE Operation against a key holding the wrong kind of value script: "
                + "c5e06922cfc075377f721a28605e76c8c09cfbf5, on @user_script:1.")
        expectEqual(
            eval(machine, "\n\nerror('third')"),
            "-ERR user_script:3: third script: a5f419c9fa8e55151551bbd803ae29d5cf3788c7, on @user_script:3.")
        expectEqual(eval(machine, "return redis.pcall('nosuch')"), "-ERR Unknown Redis command called from script")
        expectEqual(eval(machine, "local a,b=pcall(redis.call,'nosuch') return type(b)"), "$6|string")
        #expect(eval(machine, "return syntax error").hasPrefix("-ERR Error compiling script (new function): user_script:1: "))
        expectEqual(eval(machine, "return KEYS", "3", "a"), "-ERR Number of keys can't be greater than number of args")
        #expect(
            eval(machine, "return redis.call('subscribe','a')").hasPrefix("-ERR This Redis command is not allowed from script "))
    }

    /// A failed script is not rolled back, and doesn't change the client's selected database.
    @Test func failedScriptKeepsItsWrites() {
        let machine = LogDriver()
        #expect(
            eval(machine, "redis.call('select',3) redis.call('set','p',1) error('after')").hasPrefix("-ERR user_script:1: after"))
        machine.expect("get p => $-1")
        expectEqual(eval(machine, "redis.call('select',3) return redis.call('get','p')"), "$1|1")
    }

    @Test func scriptsAreKnownAfterAReload() throws {
        let machine = LogDriver()
        let hash = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
        machine.expect("evalsha \(hash) 0 => -NOSCRIPT No matching script. Please use EVAL.")
        expectEqual(machine.call(["script", "load", "return 1"]), "$40\r\n\(hash)\r\n")
        for _ in 0..<3 { expectEqual(eval(machine, "return 2"), ":2") }
        machine.machine.indexSystemKeys()
        machine.machine.execution.scripting.setRunner(nil)
        machine.expect(
            """
            evalsha \(hash.uppercased()) 0 => :1
            script exists \(hash) zz => *2|:1|:0
            script flush => +OK
            """)
        machine.expect("script exists \(hash) => *1|:0")
        expectEqual(machine.machine.execution.system.count, 0)
    }

    /// Scripts cached by EVAL are evicted by newer ones. Scripts from SCRIPT LOAD stay.
    @Test func oldestEvalScriptsAreEvicted() {
        let machine = LogDriver()
        machine.call(["script", "load", "return 'kept'"])
        for number in 0...ScriptCache.evaluatedMax { expectEqual(eval(machine, "return \(number)"), ":\(number)") }
        expectEqual(machine.machine.execution.system.count, ScriptCache.evaluatedMax + 1)
        expectEqual(machine.machine.execution.scripting.cache.evaluatedCount, ScriptCache.evaluatedMax)
        let hashes = ["return 0", "return 1", "return 'kept'"].map { text in
            String(decoding: Array(text.utf8).withView { hexadecimalDigits(of: SHA1.hash($0)) }, as: UTF8.self)
        }
        machine.expect(
            """
            script exists \(hashes.joined(separator: " ")) => *3|:0|:1|:1
            """)
    }

    /// A node that loaded a state file evicts the same scripts as a node that executed them all.
    @Test func sameScriptsAreEvictedAfterAReload() {
        let machines = [LogDriver(), LogDriver()]
        func both(_ words: [String]) -> String {
            let replies = machines.map { $0.call(words) }
            expectEqual(replies[0], replies[1], "\(words[0])")
            return replies[0]
        }
        for number in 0..<ScriptCache.evaluatedMax { _ = both(["eval", "return \(number)", "0"]) }
        // They keep their positions in the first machine's eviction order.
        for number in stride(from: 0, to: 100, by: 2) { _ = both(["script", "load", "return \(number)"]) }
        machines[1].machine.indexSystemKeys()
        machines[1].machine.execution.scripting.setRunner(nil)
        for number in 0..<100 { _ = both(["eval", "return 'new \(number)'", "0"]) }
        let hashes = (0..<ScriptCache.evaluatedMax).map { number in
            String(decoding: Array("return \(number)".utf8).withView { hexadecimalDigits(of: SHA1.hash($0)) }, as: UTF8.self)
        }
        let known = both(["script", "exists"] + hashes).split(separator: "\r\n").dropFirst()
        // Loading 50 scripts freed their slots, and the 50 oldest of the others were evicted.
        #expect(known.prefix(100).enumerated().allSatisfy { ($1 == ":1") == ($0 % 2 == 0) })
        #expect(known.dropFirst(100).allSatisfy { $0 == ":1" })
    }

    /// If the cache is full, the script still runs but is not cached.
    @Test func scriptRunsWhenTheCacheIsFull() {
        let machine = LogDriver()
        machine.machine.execution.scripting.cache.add(1, [], bytes: ScriptCache.bytesMax, isLoaded: true)
        expectEqual(eval(machine, "return 1"), ":1")
        machine.expect("script exists e0e1f9fabfc9d4800c877a703b823ac0578ff8db => *1|:0")
        #expect(machine.call(["script", "load", "return 1"]).hasPrefix("-ERR the scripts would have more than"))
    }

    /// Scripts cached by EVAL are evicted to make space for SCRIPT LOAD.
    @Test(.long) func loadedScriptsHavePriorityInTheCache() {
        let machine = LogDriver()
        let execution = machine.machine.execution
        let comment = String(repeating: "-", count: 500_000)
        for number in 0..<140 { expectEqual(eval(machine, "return \(number) --\(comment)"), ":\(number)") }
        #expect(execution.scripting.cache.byteCount <= ScriptCache.bytesMax && execution.scripting.cache.evaluatedCount == 134)
        #expect(machine.call(["script", "load", "return 'kept' --\(comment)"]).hasPrefix("$40"))
        #expect(execution.scripting.cache.byteCount <= ScriptCache.bytesMax && execution.scripting.cache.evaluatedCount == 133)
        machine.call(["script", "flush"])
        #expect(execution.scripting.cache.byteCount == 0 && execution.scripting.cache.loadedByteCount == 0)
    }

    /// Commands that do something else when a script calls them.
    @Test func someCommandsBehaveDifferentlyInScripts() {
        let machine = LogDriver()
        machine.expect(
            """
            sadd s c a b 10 => :4
            xadd x 1-1 a b => $3|1-1
            """)
        // A script's writes may depend on the order of a set's members, so they are sorted.
        expectEqual(eval(machine, "return redis.call('sort','s','by','nosort')"), "*4|$2|10|$1|a|$1|b|$1|c")
        expectEqual(eval(machine, "return redis.call('xread','streams','x','1-1')"), "$-1")
        machine.call("xgroup create x g $")
        expectEqual(eval(machine, "return redis.call('xread','block',0,'streams','x','$')"), "$-1")
        expectEqual(eval(machine, "return redis.call('xreadgroup','group','g','c','block',0,'streams','x','>')"), "$-1")
        expectEqual(eval(machine, "return #redis.call('xread','block',0,'streams','x','0')"), ":1")
        for command in ["'xread'", "'xreadgroup','group','g','c'"] {
            let reply = eval(LogDriver(version: .fourth), "return redis.call(\(command),'block',0,'streams','x','$')")
            let name = command.split(separator: "'")[0]
            #expect(reply.hasPrefix("-ERR \(name) command is not allowed with BLOCK option from scripts "), "\(reply)")
        }
    }

    /// Scripts that select RESP3 see its types, except attributes.
    @Test(arguments: [
        ("string", "string"), ("integer", "number"), ("double", "table double"), ("bignum", "table big_number"), ("null", "nil"),
        ("array", "table"), ("set", "table set"), ("map", "table map"), ("attrib", "string"),
        ("verbatim", "table verbatim_string"),
        ("true", "boolean"), ("false", "boolean"),
    ])
    func repliesOfEveryTypeReachAScript(type: String, seen: String) {
        let script = """
            redis.setresp(3)
            local reply = redis.call('debug', 'protocol', ARGV[1])
            local text = type(reply)
            if text == 'table' then
                for _, name in ipairs{'double', 'big_number', 'set', 'map', 'verbatim_string'} do if reply[name] then text = text .. ' ' .. name end end
            end
            return text
            """
        expectEqual(eval(LogDriver(), script, "0", type), "$\(seen.utf8.count)|\(seen)")
    }

    @Test func everyScriptEndsAtItsLimits() {
        let machine = LogDriver()
        expectEqual(eval(machine, "for _ = 1, 100000 do redis.call('ping') end return 'done'"), "$4|done")
        #expect(
            eval(machine, "while true do end").hasPrefix(
                "-ERR the script was stopped after \(ScriptLimits().instructions) instructions, which is the limit script: "
            ))
        #expect(
            eval(machine, "local t = {} t[1] = t t[2] = t return t").hasPrefix(
                "-ERR the script returned tables nested deeper than 200"))
        expectEqual(eval(machine, "return redis.call('get', 'x')"), "$-1")
    }

    @Test func readOnlyScriptsWriteNothing() {
        let machine = LogDriver()
        let refusal = "-ERR Write commands are not allowed from read-only scripts."
        #expect(machine.call(["eval_ro", "return redis.call('set','a','b')", "0"]).hasPrefix(refusal))
        #expect(eval(machine, "#!lua flags=no-writes\nreturn redis.call('set','a','b')").hasPrefix(refusal))
        #expect(eval(machine, "#!lua \"flags=no-writes\"\nreturn redis.call('set','a','b')").hasPrefix(refusal))
        expectEqual(eval(machine, "#!lua \"flags=no-writes\nreturn 1"), "-ERR Invalid engine in script shebang")
        expectEqual(eval(machine, "#!lua flags=nope\nreturn 1"), "-ERR Unexpected flag in script shebang: nope")
        expectEqual(machine.call(["eval_ro", "return redis.call('get','a')", "0"]), "$-1\r\n")
    }

    // MARK: functions

    private static let library = """
        #!lua name=stock
        local function take(keys, args)
          local left = tonumber(redis.call('GET', keys[1]) or 0)
          if left < tonumber(args[1]) then return redis.error_reply('SOLD out') end
          return redis.call('DECRBY', keys[1], args[1])
        end
        redis.register_function('take', take)
        redis.register_function{function_name='left', callback=function(keys) return redis.call('GET', keys[1]) end, flags={'no-writes'}}
        """

    @Test func functionsAreCalledByName() throws {
        let machine = LogDriver()
        expectEqual(machine.call(["function", "load", ScriptTests.library]), "$5\r\nstock\r\n")
        expectEqual(machine.call(["function", "load", ScriptTests.library]), "-ERR Library 'stock' already exists\r\n")
        machine.call("set s 5")
        machine.expect(
            """
            fcall take 1 s 3 => :2
            fcall TAKE 1 s 3 => -SOLD out
            fcall_ro left 1 s => $1|2
            fcall_ro take 1 s 1 => -ERR Can not execute a script with write flag using *_ro command.
            fcall nope 0 => -ERR Function not found
            """)
        // Another node has only the source code.
        machine.machine.execution.scripting.setRunner(nil)
        machine.expect("fcall take 1 s 1 => :1")
        let payload = machine.call(bytes: ["function", "dump"].map { Array($0.utf8) })
        let start = try #require(payload.firstIndex(of: 0x0A)) + 1
        machine.expect(
            """
            function flush => +OK
            function list => *0
            """)
        let restore = ["function", "restore"].map { Array($0.utf8) } + [Array(payload[start..<payload.count - 2])]
        expectEqual(machine.call(bytes: restore), Array("+OK\r\n".utf8))
        machine.expect(
            """
            fcall take 1 s 1 => :0
            function delete stock => +OK
            function delete stock => -ERR Library not found
            """)
        expectEqual(machine.machine.execution.system.count, 0)
    }

    @Test func failedLibraryLoadChangesNothing() {
        let machine = LogDriver()
        for (body, error) in [
            ("return 1", "No functions registered"),
            ("error('x')", "Error registering functions: ERR user_function:2: Script attempted to access nonexistent global"),
            (
                "redis.register_function('a-b', print)",
                "Error registering functions: ERR user_function:2: Script attempted to access"
            ),
            ("while true do end", "Error registering functions: FUNCTION LOAD timeout: the source was stopped after"),
        ] {
            let reply = machine.call(["function", "load", "#!lua name=l\n" + body])
            #expect(reply.hasPrefix("-ERR " + error), "\(reply)")
        }
        machine.expect(
            """
            function list => *0
            function stats => *4|$14|running_script|$-1|$7|engines|*2|$3|LUA|*4|$15|libraries_count|:0|$15|functions_count|:0
            """)
    }

    @Test func blockingCommandsDoNotBlockInScripts() {
        let machine = LogDriver()
        let commands = [
            "'blpop','k',0", "'brpop','k',0", "'blmpop',0,1,'k','left'", "'bzpopmin','k',0", "'bzpopmax','k',0",
            "'bzmpop',0,1,'k','min'", "'blmove','k','d','left','right',0", "'brpoplpush','k','d',0",
        ]
        for command in commands { expectEqual(eval(machine, "return type(redis.call(\(command)))"), "$7|boolean", "\(command)") }
        expectEqual(eval(machine, "redis.setresp(3) return type(redis.call('blpop','k',0))"), "$3|nil")
        expectEqual(machine.machine.waitingCommands, 0)
        machine.expect(
            """
            rpush l a b => :2
            zadd z 1 m => :1
            """)
        expectEqual(eval(machine, "return redis.call('blpop','none','l',0)"), "*2|$1|l|$1|a")
        expectEqual(eval(machine, "return redis.call('blmove','l','d','left','right',0)"), "$1|b")
        expectEqual(eval(machine, "return redis.call('bzpopmin','z',0)"), "*3|$1|z|$1|m|$1|1")
        expectEqual(eval(machine, "return redis.call('wait',1,0)"), ":0")
        #expect(eval(machine, "return redis.call('wait',1,-1)").hasPrefix("-ERR timeout is negative"))
        expectEqual(eval(machine, "return redis.call('xread','block',0,'streams','s','$')"), "$-1")
    }

    @Test func scriptsFollowTheRulesOfTheClusterVersion() {
        let machine = LogDriver(version: .first)
        let source = "local r=redis.pcall('blpop','l',0) return redis.call('set','k',r.err or r[2])"
        machine.expect("rpush l a b => :2")
        expectEqual(eval(machine, source), "+OK")
        machine.expect(
            """
            get k => $49|ERR This Redis command is not allowed from script
            llen l => :2
            """)
        machine.machine.raiseVersion(to: 2)
        expectEqual(eval(machine, source), "+OK")
        machine.expect(
            """
            get k => $1|a
            llen l => :1
            """)
    }
}
