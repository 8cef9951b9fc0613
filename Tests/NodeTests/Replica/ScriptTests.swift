import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Scripts in MONITOR, INFO, CLIENT PAUSE and KV.ONCE.
@Suite struct ScriptTests {
    private let cluster: MiniCluster
    private let machine: MiniCluster.Machine
    private let client: ConnectionID

    init() throws {
        cluster = try MiniCluster(1)
        try #require(cluster.elect() >= 0)
        machine = cluster.machines[0]
        client = cluster.connect(machine)
    }

    private func call(_ text: String, _ other: ConnectionID? = nil) -> String {
        cluster.send(text + "\r\n", other ?? client, machine)
        cluster.settle()
        return cluster.take(other ?? client, machine)
    }

    @Test func monitorsSeeWhatScriptsCall() {
        let monitor = cluster.connect(machine)
        expectEqual(call("MONITOR", monitor), "+OK\r\n")
        #expect(
            call("EVAL \"redis.call('select', 3) redis.call('set', 'k', 'v') return redis.pcall('incr', 'k')\" 0").hasPrefix(
                "-ERR value"))
        let lines = cluster.take(monitor, machine).split(separator: "\r\n")
        #expect(lines.count == 3 && lines[0].contains(" [0 ") && lines[0].contains("\"EVAL\" "), "\(lines)")
        #expect(lines[1].hasSuffix(" [3 lua] \"set\" \"k\" \"v\"") && lines[2].hasSuffix(" [3 lua] \"incr\" \"k\""), "\(lines)")
        // A read-only script runs locally.
        let hash = call("SCRIPT LOAD \"return redis.call('get', KEYS[1])\"").split(separator: "\r\n")[1]
        _ = cluster.take(monitor, machine)
        expectEqual(call("EVALSHA_RO \(hash) 1 k"), "$-1\r\n")
        #expect(cluster.take(monitor, machine).hasSuffix(" [0 lua] \"get\" \"k\"\r\n"))
        let info = call("INFO commandstats")
        #expect(info.contains("cmdstat_set:calls=1,") && info.contains("cmdstat_get:calls=1,"), "\(info)")
        #expect(info.contains("cmdstat_incr:calls=1,usec=0,usec_per_call=0.00,rejected_calls=0,failed_calls=1"), "\(info)")
    }

    @Test(arguments: [
        ("EVAL", "redis.call('select', 1)", "select:calls=1,", "rejected_calls=0,failed_calls=0", 0),
        ("EVAL", "redis.call('select', 99)", "select:calls=1,", "rejected_calls=0,failed_calls=1", 1),
        ("EVAL", "redis.call('set', 'k', 1)", "set:calls=0,", "rejected_calls=1,failed_calls=0", 1),
        ("EVAL", "redis.pcall('set', 'k', 1)", "set:calls=0,", "rejected_calls=1,failed_calls=0", 1),
        ("EVAL", "return redis.pcall('set', 'k', 1)", "set:calls=0,", "rejected_calls=1,failed_calls=0", 1),
        ("EVAL_RO", "redis.pcall('del', 'k') redis.call('del', 'k')", "del:calls=0,", "rejected_calls=2,failed_calls=0", 2),
    ]) func eachFailedCallIsCountedOnce(command: String, script: String, calls: String, failures: String, errors: Int) throws {
        for setup in ["SET full v", "CONFIG SET maxmemory 1", "CONFIG RESETSTAT", "\(command) \"\(script)\" 0"] {
            _ = call(setup)
        }
        let lines = call("INFO commandstats stats").split(separator: "\r\n")
        #expect(lines.contains { $0.hasPrefix("cmdstat_" + calls) && $0.hasSuffix(failures) }, "\(lines)")
        #expect(lines.contains("total_error_replies:\(errors)"))
    }

    /// CLIENT PAUSE WRITE doesn't hold a script that is declared read-only.
    @Test func aWritePauseHoldsOnlyScriptsThatMayWrite() {
        let reading = "\"#!lua flags=no-writes\\nreturn 'read'\""
        let hash = call("SCRIPT LOAD \(reading)").split(separator: "\r\n")[1]
        expectEqual(
            call(
                "FUNCTION LOAD \"#!lua name=l\\nredis.register_function{function_name='f', callback=function() return 1 end, flags={'no-writes'}}\""
            ), "$1\r\nl\r\n")
        expectEqual(call("CLIENT PAUSE 100 WRITE"), "+OK\r\n")
        expectEqual(call("EVAL \(reading) 0"), "$4\r\nread\r\n")
        expectEqual(call("EVALSHA \(hash) 0"), "$4\r\nread\r\n")
        expectEqual(call("FCALL f 0"), ":1\r\n")
        expectEqual(call("EVAL_RO \"return 2\" 0"), ":2\r\n")
        let held = ["EVAL \"return 3\" 0", "EVALSHA \(String(repeating: "0", count: 40)) 0", "FCALL nosuch 0"]
        let others = held.map { _ in cluster.connect(machine) }
        for (command, other) in zip(held, others) { expectEqual(call(command, other), "", "\(command)") }
        cluster.run(milliseconds: 110)
        let replies = others.map { cluster.take($0, machine) }
        #expect(
            replies[0] == ":3\r\n" && replies[1].hasPrefix("-NOSCRIPT ") && replies[2] == "-ERR Function not found\r\n",
            "\(replies)")
    }

    @Test func onceExecutesAScriptOnlyOnce() {
        _ = call("FUNCTION LOAD \"#!lua name=l\\nredis.register_function('f', function(k) return redis.call('incr', k[1]) end)\"")
        for _ in 0..<2 {
            expectEqual(call("KV.ONCE a FCALL f 1 n"), ":1\r\n")
            expectEqual(call("KV.ONCE b EVAL \"return redis.call('incr', KEYS[1])\" 1 n"), ":2\r\n")
        }
        expectEqual(call("GET n"), "$1\r\n2\r\n")
    }

    @Test func infoCountsScriptsAndFunctions() {
        #expect(call("INFO memory").contains("number_of_cached_scripts:0\r\nnumber_of_functions:0\r\nnumber_of_libraries:0\r\n"))
        _ = call("EVAL \"return 1\" 0")
        _ = call("SCRIPT LOAD \"return 2\"")
        _ = call(
            "FUNCTION LOAD \"#!lua name=l\\nredis.register_function('a', function() end) redis.register_function('b', function() end)\""
        )
        #expect(call("INFO memory").contains("number_of_cached_scripts:2\r\nnumber_of_functions:2\r\nnumber_of_libraries:1\r\n"))
        _ = call("SCRIPT FLUSH")
        _ = call("FUNCTION FLUSH")
        #expect(call("INFO memory").contains("number_of_cached_scripts:0\r\nnumber_of_functions:0\r\nnumber_of_libraries:0\r\n"))
    }
}
