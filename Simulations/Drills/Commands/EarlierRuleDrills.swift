import Base
import Database
import Node

@testable import Simulator

/// Blocking commands, scripts and KV.ONCE in a cluster that is upgraded one version at a time.
final class EarlierRuleDrills: CommandDrill, DrillSuite {
    static var exercises: [Exercise] { [exercise("upgrades", upgrades) { $0.scriptSlice = 100 }] }

    private var version: Int = 1

    override func begin() throws(Violation) {
        machines[0].harness.configure = { [unowned self] in $0.release.semantics = Array($0.release.semantics.prefix(version)) }
        try simulation.begin()
        try elect()
    }

    /// Each rule applies from its cluster version on, and KV.ONCE replies of earlier versions stay valid until they expire.
    func upgrades() throws(Violation) {
        while version <= 5 {
            try expect("version \(version)", within: keepaliveInterval) { state.clusterVersion.rawValue == version }
            if version <= 2 { try checkBlocking(try open(leader)) }
            for steps in [checkScripts, checkOnce] { try steps(try open(leader)) }
            version += 1
            try reload()
        }
        world.skip(.milliseconds(86_400_000), suspends: true)
        try open(leader).check(["KV.ONCE id1 GET none": "nil"])
        try expectStored([.onceReply: 0, .userOnceReply: 1])
    }

    private func checkBlocking(_ client: Terminal) throws(Violation) {
        try client.check(["BLPOP l 1e400": version < 2 ? "-ERR timeout is not a float…" : "-ERR timeout is out of range"])
        for (change, old, new) in [("FLUSHDB", 0, 0), ("SWAPDB 0 1", 1, 0), ("SWAPDB 1 0", 1, 0), ("SWAPDB 1 2", 1, 1)] {
            let slow: Terminal = try open(leader)
            slow.stopReading(bytes: 0)
            slow.send("FLUSHALL", "RPUSH l a", "BLPOP l 0", "SELECT 3", "RPUSH l a", "BLPOP l 0")
            try wait(promptly)
            try client.check([change: "+OK"])
            try expectStored([.pendingDelivery: version < 2 ? old + 1 : 2])
            slow.close()
            try wait(promptly)
            try same((0...3).map(state.keyCount), version < 2 ? [old, 0, 0, 1] : [new, old - new, 0, 1], "keys after \(change)")
        }
        try client.check(["XGROUP CREATE s g $ MKSTREAM": "+OK"])
        for _ in 0..<2 { try waiter("XREADGROUP GROUP g c BLOCK 0 STREAMS s >") }
        let before: UInt64 = state.execution.statistics.waitersTried
        try client.check(["XADD s MAXLEN 0 1 f v": "1-0"])
        try same(state.execution.statistics.waitersTried - before, version < 2 ? 2 : 1, "retried consumers")
    }

    private func checkScripts(_ client: Terminal) throws(Violation) {
        let call: String = "EVAL 'return redis.call(unpack(ARGV))' 0"
        try client.check([
            "SCRIPT FLUSH": "+OK", "CONFIG GET script-max-instructions": version < 3 ? "[… 20000000]" : "[… 2000000000]",
            "\(call) CLUSTER KEYSLOT a": version < 3 ? "-…not allowed from script…" : ":15495",
            "\(call) CLUSTER x": version < 3 ? "-…not allowed…" : "-…Unknown…",
            "\(call) SENTINEL MASTERS": version < 3 ? "-…Unknown…" : "-ERR each node…", "EVAL_RO 'return 1' 0": ":1",
            "\(call) GET none": "nil",
        ])
        try expectStored([.script: version < 5 ? 2 : 3])
        try client.check([
            "EVAL '#!lua flags=\n' 0": version < 4 ? "-ERR Unexpected flag…" : "nil",
            #"EVAL 'return redis.call("memory","usage","none")' 0"#: version < 5 ? "-ERR…" : "nil",
        ])
        client.send("EVAL 'for i=1,8000 do end' 0")
        try expect("a suspended script", within: promptly) { state.isScriptSuspended }
        try open(leader).check(["SCRIPT KILL": version < 3 ? "-UNKILLABLE…older release…instructions." : "-NOTBUSY…"])
        try client.expect("nil")
    }

    private func checkOnce(_ client: Terminal) throws(Violation) {
        let reused: String = "-ERR this id was given to another command…"
        try client.check([
            "SET n \(version)": "+OK", "KV.ONCE id\(version) GET n": "\(version)", "KV.ONCE id1 GET n": "1",
            "KV.ONCE id1 GET m": reused, "KV.ONCE s\(version) EVALSHA x 0": "-NOSCRIPT…",
            "KV.ONCE s\(version) GET m": version < 3 ? reused : "nil", "WATCH n": "+OK", "DEL n": ":1", "MULTI": "+OK",
            "KV.ONCE lost EXEC": "*nil", "KV.ONCE two GET m": "nil", "HELLO 3": "%…", "KV.ONCE two GET m": "_",
            "KV.ONCE three GET m": "_", "HELLO 2": "[…", "KV.ONCE three GET m": "nil",
        ])
        let forms: [UInt8] = values(of: .onceReply, in: state).map { $0[24] }.sorted()
        try same(
            forms, join([2, 2, 2, 3], version < 4 ? [5] : [], Array(repeating: 6, count: min(version - 1, 2) * 2)), "stored forms"
        )
        if version < 3 { return }
        try waiter("KV.ONCE b\(version) BLPOP none 0")
        try client.check(["ACL SETUSER u on nopass ~* +@all": "+OK", "KV.ONCE id1 GET n": "1"])
        let other: Terminal = try open(leader)
        try other.check([
            "AUTH u x": "+OK", "KV.ONCE id\(version - 2) GET n": version < 4 ? reused : "nil",
            "KV.ONCE b\(version) GET n": version < 4 ? reused : "nil",
        ])
        try quit(other)
        try client.check(["ACL DELUSER u": ":1"])
    }
}
