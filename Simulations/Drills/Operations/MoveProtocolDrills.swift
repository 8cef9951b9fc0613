import Base
import Database

@testable import Simulator

/// Each phase of a move, entry by entry (docs/internals/resharding.md). Shard 1 gives the slot of `c` to shard 2, or gets that of `a`.
final class MoveProtocolDrills: StoredDataDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("source", source), exercise("passes", passes), exercise("aborts", aborts), exercise("target", target),
            exercise("failures", failures), exercise("bounces", bounces), exercise("subscribers", subscribers),
            exercise("largeKey", largeKey), exercise("requeues", requeues), exercise("returning", returning),
        ]
    }

    private let start: String = "#200 1:4 v:2,v:0,v:10,\(Spelled.slot(7_365))"
    private let started: String = ":…|>2 begin ID …|=copying"
    private let step: String = "#202 8:ID 8:999 8:9999"
    private let shortStep: String = "#202 8:ID 8:1 8:9999"
    private let sealed: String = ">2 seal ID|=sealed"
    private let offer: String = "<2 begin 7 \(Spelled.slot(15_495)),\(Spelled.thirds)"
    private let given: String = Spelled.map(3, [0, 0, 0], [5_462, 1, 0], [7_365, 2, 1], [7_366, 1, 0], [10_923, 2, 0])
    private let taken: String = ">0 slots 0 …|>2 slots 0 …"
    private let noMove: String = "-ERR shard 1 is in no move that it can abort"

    private func shipped(_ key: String, in database: Int = 0) -> String { "1:\(database),v:\(key.count),\(key),1:128,v:1,v" }

    /// The source sends each key and each later change once, seals when shard 0 has its messages, and cleans up within its budget.
    func source() throws(Violation) {
        let (shard, slot): (ShardReplay, String) = (ShardReplay(), Spelled.slot(7_365))
        let rate: Int = Spelled.limit - 1
        try shard.check([
            "SET c v|@10001/9/1 SET c v|@10001/9/2 SET g v|@10001/9/15 SET c v": "+OK|+OK|+OK|+OK",
            "#200 1:4 v:1,v:0,v:1,\(slot)": "-ERR shard 1 is both the source and the target",
            "#200 1:4 v:3,v:0,v:3600000,\(slot)": "-ERR there is no shard 3: the last one is 2",
            "#200 1:4 v:2,v:0,v:1,v:1,2:5461,2:5463": "-ERR shard 1 does not own all of the slots 5461-5462",
        ])
        let id: UInt64 = shard.state.execution.changes + 1
        try shard.check([
            "#200 1:4!0!6 v:2!250,v:\(rate)!\(rate + 1),v:10!0!3600001,v:1!0!2,2:7365!7366,2:7366!16385":
                ":\(id)|>2 begin ID \(slot),\(Spelled.thirds)|=copying",
            start: "-ERR shard 1 is in another move",
            "#202 8:\(id)!0 8:2 8:9999": ">2 keys ID \(shipped("c")),\(shipped("c", in: 1))",
        ])
        guard var cursor = KeyCursor(number: 0) else { throw Violation(.drill, "0 is no cursor") }
        shard.state.measureKeys(from: &cursor, count: 2) { _, _, _ in }
        let total: Int = shard.state.execution.keyspaces.reduce(0) { $0 + $1.count }
        try require(shard.state.shard?.moves.progress, equals: Int((cursor.number * 1_000) >> 48) / total, "the progress")
        try shard.check([
            "SET c w|DEL c|SET g v|@10001/9/15 SET c v": "+OK|:1|+OK|+OK", "stored 28 1:0,c": "? ", "reload": "",
            "counts": "2 keys, 12 bytes, 1 changed", shortStep: "", "#202 8:ID 8:999 8:6": ">2 keys ID \(shipped("c", in: 15))",
            step: "=catching-up", "timeout": "", "at 1": "", "PUBLISH n m": ":0|>0 #197 1:0 n m",
            step: ">2 keys ID 1:0,v:1,c,1:0|=frozen", "stored 28 1:0,c": "", "timeout": "11000", "reload": "",
            "stored 27 ": "? 1:3,1:1,1:2,1:17,1:0,8:\(id),8:0,t:1,8:0,8:4,8:\(rate),8:10,8:4,8:22,8:2,\(slot),v:2,1:0,c",
        ])
        try require(shard.move.awaitsRelay, "the source does not wait for shard 0")
        try shard.ignores(step, "<2 ready ID t:0", "<2 slots 0 \(given)")
        try shard.check(["PUBLISH n m": ":0|>0 …", "#194 8:0!1!3 8:1!0!3": sealed, "reload": "", "at 10000": "ignored"])
        try require(!shard.move.awaitsRelay, "a sealed source waits for shard 0")
        try shard.ignores(step, "<2 ready ID t:0,x", "<2 abort ID", "@20001 #201 1:6 8:ID t:0", "@29999 #201 2:6 8:ID t:0")
        try shard.ignores("@29999 #201 1:6 8:ID t:0 x", "@29999 #201 1:6 8:\(id),x t:0")
        try shard.check([
            "<2!0!1!3 ready \(id)!0 t:-10998": ">2 take ID t:10000,8:1|=cleaning", "timeout": "", "#200 1:5 8:0": noMove,
            "<2 failed ID": "ignored", "reload": "", "@10001/9/1 DBSIZE|@10001/9/1 KEYS *|DBSIZE": ":0|[]|:1",
        ])
        for left in [4, 3, 3, 2] {
            try shard.check([shortStep: "", "reload": ""])
            try require(shard.state.execution.keyspaces[..<16].reduce(0) { $0 + $1.count }, equals: left, "the keys after a step")
        }
        try shard.ignores(step, "<2 slots 0 \(Spelled.thirds)", "<0 slots 0 \(Spelled.map(3, [0, 0, 0]))")
        try shard.check(["<2 slots 0 \(given)": "=finished", "reload": "", "<2 slots 0 \(given)": "ignored"])
    }

    /// Keys that keep changing are sent in turn, and the source freezes after four passes. A move to shard 0 waits for no relay.
    func passes() throws(Violation) {
        let shard: ShardReplay = ShardReplay()
        let change: String = "MSET {c}1 v {c}2 v"
        try shard.check([
            "@10001/9/1 SET g v|PUBLISH n m": "+OK|:0|>0 …", "#200 1:4 v:0,v:0,v:10,\(Spelled.slot(7_365))": ":…|>0 …|=copying",
            "\(shortStep)|\(change)|\(step)": "+OK|=catching-up",
        ])
        for turn in 0...8 {
            try shard.check([
                "\(change)|\(shortStep)": "+OK|>0 keys ID \(shipped("{c}\(turn % 2 + 1)"))\(turn == 8 ? "|=frozen" : "")"
            ])
        }
        try require(!shard.move.awaitsRelay, "the source waits for shard 0")
        try shard.check([
            "reload": "", step: ">0 keys ID \(shipped("{c}2"))|>0 seal ID|=sealed", "<0 ready ID t:0": ">0 take …|=cleaning",
            "\(shortStep)|\(shortStep)|SWAPDB 0 2": "+OK", "<0 slots 0 \(Spelled.map(3, [0, 0, 1]))": "=finished",
        ])
        try ShardReplay().check([
            "@10001/9/1 SET g v|@10001/9/2 SET c v PX 1|@10001/9/3 SET c v": "+OK|+OK|+OK", start: started,
            step: ">2 keys …|\(sealed)", "at 2000": "", "counts": "2 keys, 20 bytes, 0 changed",
            "<2 ready ID t:0": ">2 take …|=cleaning", "<2 slots 0 \(given)": "", "reload": "",
            "\(shortStep)|SWAPDB 0 3|\(step)|DBSIZE": "+OK|:0", step: "=finished",
        ])
        try ShardReplay().check([
            "@10001/9/1 SET g v": "+OK", start: started, "\(shortStep)|\(change)|\(step)": "+OK|=catching-up",
            "KV.ONCE one GET g|KV.ONCE two DEL c": "…|:0", "reload": "", "counts": "0 keys, 0 bytes, 3 changed",
            "#200 1:5 8:0,no": "+OK|>2 abort ID no|=cleaning", "SET c v|KV.ONCE three DEL c|DBSIZE": "+OK|:1|:2",
            "#202 8:ID 8:2 8:1": "", "counts": "0 keys, 0 bytes, 1 changed", shortStep: "=finished",
        ])
    }

    /// The source aborts at its pause limit, for a late clock, after a flush and on request, and then serves the slots again.
    func aborts() throws(Violation) {
        let shard: ShardReplay = ShardReplay()
        let table: KeyValuePairs<String, String> = [
            "<2 ready ID t:-11000": "the clock of shard 2 is 11 ms behind that of shard 1, and writes may pause for 10 ms; sync…",
            "<2 ready ID 8:\(Int.min)": "the clock of shard 2 is \(Stored.milliseconds) ms behind…", "<2 failed ID why": "why",
            "at 10000": "writes to the slots were paused for 10 ms, which is the limit; check…are available, or…changing",
        ]
        for (entry, reason) in table {
            try shard.check([start: started, step: sealed, entry: ">2 abort ID …|=finished", "failure": reason, "DEL c": ":0"])
        }
        let flushed: String = "+OK|>2 abort ID a database was flushed or swapped|=finished"
        try shard.check([
            "SET g v": "+OK", start: started, step: sealed, "timeout": "20000", "FLUSHALL|<2 ready ID t:10000": flushed,
            "SET c v": "+OK", start: started, "SWAPDB 0 1|\(step)": flushed, "reload": "", start: started, "#200 1:5 8:1": noMove,
        ])
        try shard.check(["#200 1:5 8:\(shard.move.id),why": "+OK|>2 abort ID why|=finished"])
    }

    /// A key above 64 MiB aborts the move, and the reason shows the printable part of its first 100 bytes.
    func largeKey() throws(Violation) {
        try ShardReplay().check([
            "SETRANGE {c},1:31,1:32,1:126,1:127,x:94 \((64 << 20) - 1) v": ":67108864", start: started,
            step: ">2 abort ID the key '{c}? 1:126,?,x:93,' is larger than 67108864 bytes,…|=finished",
        ])
    }

    /// The target hides its copies, reports their expiry once it is ready, and takes the slots at the source's log time.
    func target() throws(Violation) {
        let (shard, limit): (ShardReplay, Int) = (ShardReplay(), Spelled.limit)
        let newer: String = Spelled.map(3, [0, 2, 3], [1, 0, 0], [5_462, 1, 0], [10_923, 2, 0])
        func expiring(_ time: Int) -> String { "1:0,v:4,{a}\(time),1:136,8:\(Stored.milliseconds + time),v:1,v" }
        try shard.ignores("<2 begin 7 v:0,\(newer)", "\(offer),x")
        try shard.check([
            "KV.SET-PARAMETER notify-keyspace-events Ex": "+OK",
            "<2!1!3 begin 7!\(limit) \(Spelled.slot(15_495)),\(newer)": "=receiving",
            "slots": "1-5461|5462-10922|0,10923-16383", "<2 take 7 t:0,8:1": "ignored", "<2 failed 7": "ignored",
        ])
        let charged: Int = shard.state.execution.budget.charged
        try shard.check(["<2!0 keys 7!8 \(shipped("a")),\(shipped("c"))": "", "<2 keys 7 \(expiring(1)),\(expiring(2))": ""])
        try require(shard.state.execution.budget.charged - charged, equals: 46 + 4 * 32, "the charge for four keys")
        try require(shard.state.shard?.moves.progress, equals: 0, "the target's progress")
        for (owner, count) in [(1, 3), (2, 0)] {
            let copy: EntryReplay = try EntryReplay(shard.state).reloaded()
            copy.state.removeKeys(notOwnedIn: SlotMap(shardCount: 3).assigning(shard.move.slots, to: ShardID(owner), epoch: 1))
            try require(
                [copy.read("DBSIZE").plain, "\(copy.keyspace.count)"], equals: ["\(count)", "\(count)"], "a tool's keys")
        }
        try shard.check([
            "reload": "", "counts": "4 keys, 46 bytes, 0 changed", "DBSIZE|RANDOMKEY": ":0|nil", "at 1000": "",
            "<2 seal 7": ">2 ready 7 t:1000|=ready", "at 2000": ">0 #197 1:1 __keyevent@0__:expired {a}2", "reload": "",
            "#200 1:5 8:0": noMove, "@1/1 FLUSHALL|@1/2 DBSIZE": "^9 1 …|^1 0 :0\r\n", "timeout": "",
        ])
        try shard.ignores("<2 seal 7", "<2 keys 7 \(shipped("a"))", "<2 take 7 t:0,7:1", "<2 take 7 8:\(limit),8:1")
        try shard.ignores(
            "<2 take 7 t:0,8:1,1:0,v:4097,x:4097,v:1,n", "<2 take 7 t:0,8:1,1:0,v:1,a,v:257,x:257", "<2 take 7 t:0,8:1,x")
        try shard.check([
            "<2 take 7 t:3000,8:4!\(limit),1:0,v:4096,x:4096,v:256,x:256": "=taking", "timeout": "3000", "reload": "",
            "stored 27 ": "? 1:7,1:0,1:2,2:0,8:7,8:0,t:3000,8:4,8:1,8:0,8:0,8:4,8:46,8:0,\(Spelled.slot(15_495)),v:0",
            "<2 abort 7": "ignored", "@1/3 SWAPDB 0 1": "^9 3 …", "at 2999": "ignored", "at 3000": "\(taken)|=finished",
            "GET a|DBSIZE": "v|:1", "reload": "", "slots": "1-5461|5462-10922,15495|0,10923-15494,15496-16383",
        ])
    }

    /// A target that refuses or fails says why, and removes its copies.
    func failures() throws(Violation) {
        let shard: ShardReplay = ShardReplay()
        let flushed: String = "+OK|>2 failed 7 a database was flushed or swapped|"
        let table: KeyValuePairs<String, String> = [
            "<2 keys 7 \(shipped("a", in: 17))": ">2 failed 7 shard 1 can't read the keys|", "SWAPDB 0 1": flushed,
            "SWAPDB 0 1|<2 seal 7": flushed, "#200 1:5 8:7,why": "+OK|>2 failed 7 why|", "<2 abort 7 why": "",
            "<2 seal 7|<2 abort 7 why": ">2 ready …|",
            "\(ShardReplay.budget(ceiling: 0))|<2 keys 7": ">2 failed 7 shard 1 is out of memory: OOM …|",
        ]
        for (entry, outcome) in table {
            try shard.check(["\(offer)|<2 keys 7 \(shipped("a"))": "=receiving", entry: "\(outcome)=cleaning", step: "=finished"])
            try require(!shard.move.failure.isEmpty, "the target forgets the reason after \(entry)")
        }
        try shard.check([
            "<2 begin 8 v:1,2:10922,2:10924,\(Spelled.thirds)": ">2 failed 8 shard 1 owns some of the slots already",
            "\(offer)|\(offer)": ">2 failed 7 shard 1 is in another move|=receiving",
        ])
    }

    /// An element that must go back into a switching slot waits for the outcome, and then goes to the slot's owner.
    func requeues() throws(Violation) {
        func push(_ key: String) -> String { "requeue 0 1:0,1:1,v:3,v:5,lpush,v:1,\(key),v:1,v" }
        try ShardReplay().check([
            start: started, step: sealed, "<0 \(push("c"))|<0 \(push("g"))|DBSIZE": ":1", "<2 failed ID": ">2 abort ID|=finished",
            "LPOP c": "v", start: started, step: sealed, "<0 \(push("c"))": "",
            "<2 ready ID t:0": ">2 take …|>2 \(push("c"))|=cleaning",
        ])
        let ready: String = "\(offer)|<2 seal 7|<0 \(push("a"))"
        try ShardReplay().check([
            ready: ">2 ready …|=ready", "<2 abort 7": ">2 \(push("a"))|=finished", ready: ">2 ready …|=ready",
            "<2 take 7 t:0,8:1": "\(taken)|=finished", "LPOP a": "v",
        ])
    }

    /// When a slot returns, its old channels get a gap, and its named subscribers a departure, if the settings keep those.
    func returning() throws(Violation) {
        for (setting, counts) in [
            ("resume-by-name yes", [2, 1]), ("resume-by-name no", [2, 0]), ("history-messages 0", [0, 0]),
        ] {
            let shard: ShardReplay = ShardReplay()
            func count(_ kind: SystemKeyKind) -> Int {
                var count: Int = 0
                shard.state.execution.forEachSystemKey(kind) { _, _, _ in count += 1 }
                return count
            }
            try shard.check([
                "KV.SET-PARAMETER pubsub-\(setting)|SPUBLISH c m|SPUBLISH g m": "+OK|:0|:0", start: started, step: sealed,
                "<2 ready ID t:0|<2 slots 0 \(given)": ">2 take …|=finished",
            ])
            let before: Int = count(.history)
            shard.apply("<2 begin 7 \(Spelled.slot(7_365)),\(given)|<2 seal 7|<2 take 7 t:0,8:2,1:1,v:4,{c}2,v:1,n")
            try require([count(.history) - before, count(.departure)], equals: counts, "the gaps and departures with \(setting)")
        }
    }

    /// Blocked commands return with their remaining timeout, and a bounced connection stays so until it resumes or ends.
    func bounces() throws(Violation) {
        let shard: ShardReplay = ShardReplay()
        let blocked: KeyValuePairs<String, String> = [
            "BLPOP g c 2": "gc1.005", "BLPOP c 0": "c0", "BLMPOP 3 1 c LEFT": "2.0051cLEFT", "BZMPOP 1 1 c MIN": "0.0051cMIN",
            "XREAD BLOCK 1 COUNT 1 BLOCK 2000 STREAMS c 0-1": "1COUNT1BLOCK1005STREAMSc0-1",
            "KV.ONCE i BLPOP c 2": "kv.onceiBLPOPc2",
            "XREADGROUP GROUP block streams NOACK BLOCK 996 STREAMS {c}s >": "blockstreamsNOACKBLOCK1STREAMS{c}s>",
        ]
        try shard.check(["XGROUP CREATE {c}s block 0 MKSTREAM|@1/20 BLPOP g 0": "+OK|^2 0 "])
        for (index, row) in blocked.enumerated() { try shard.check(["@1/\(index + 1) \(row.key)": "^2 0 "]) }
        let returned: String = blocked.enumerated().map { "^9 \($0 + 1) 1:1,v:0,…,\($1.value)|" }.joined()
        try shard.check([
            start: started, "at 995000": "", step: "\(returned)>2 keys …|\(sealed)", "@10001/0 GET c": "nil",
            "@1/1 GET c": "^9 1 1:0,v:0,1:0,v:1,v:2,v:3,v:1,GETc", "@1/2 KV.ONCE j DEL g c": "^9 2 …",
            "@1/3 SSUBSCRIBE g c": "^9 3 …",
            "@1/4 SCRIPT FLUSH": "^9 4 …", "@1/5 #113 x": "^9 5 …", "@2/1 DEBUG OBJECT c": "^9 1 …",
            "SUNSUBSCRIBE c|KV.ONCE k KV.ONCE l DEL c|WATCH c|DEBUG DIGEST-VALUE g": "[sunsubscribe c :0]|-ERR…|+OK|[…]",
            "<2 failed ID": ">2 abort ID|=finished", "reload": "", "@1/1 GET g": "^9 1 …",
            "@1/0 #203 8:1!7": "", "@1/0 #1 8:2": "", "reload": "", "@1/1 GET c|@1/2 GET c|@1/3 GET g": "^1 …|^1 …|^9 3 …",
            "@1/3/0/2 GET g": "^1 …", "@2/1 GET g": "^9 1 …",
        ])
        var count: Int = 0
        shard.state.execution.forEachSystemKey(.bouncedClient) { _, _, _ in count += 1 }
        try require(count, equals: 1, "the bounced clients after a restart of node 1")
    }

    /// Subscribers leave with their slot, and resume in the target while its arrival is among the last 16.
    func subscribers() throws(Violation) {
        func request(_ kind: Int, _ connection: Int, epoch: Int = 0) -> String {
            "@1/0 #204 1:\(kind),8:\(connection),8:0,8:\(epoch)"
        }
        let (done, shard): (String, ShardReplay) = ("^10 0 1:1,…,4:0", ShardReplay())
        let (overtaken, message): (String, String) = (
            "^10 0 1:3,…,later moves have overtaken the subscription", "^5 0 …,hello\r\n"
        )
        try ShardReplay().check([
            request(1, 1): "ignored", "\(request(1, 1)),x c": "ignored", "\(request(4, 1)) c": "ignored",
            "\(request(1, 1)) c a": "^10 0 1:2,8:4,4:0", "@1/0 #204 1:1,8:1,8:5,8:0 c": "^10 0 1:3,8:5,4:0,NOPERM …",
            "\(request(1, 1)) {c},x:4094": "^10 0 1:3,…,ERR …", "@1/0 #64 8:1 n|\(request(1, 1)) {c}2 c g": done,
            "SPUBLISH c hello": ":1|\(message)", start: started, step: sealed,
            "<2 ready ID t:0":
                "^10 0 1:4,8:1,4:2,c|^10 0 1:4,8:1,4:1,{c}2|>2 take ID t:0,8:1,1:1,v:1,c,v:1,n,1:0,v:4,{c}2,v:1,n|=cleaning",
        ])
        try shard.check([
            "\(offer)|<2 seal 7": ">2 ready …|=ready",
            "<2 take 7 t:0,8:4,1:1,v:1,a,v:1,n,1:0,v:1,a,v:1,o|SPUBLISH a hello": ":0|\(taken)|=finished",
            "@1/0 #64 8:1 n|\(request(1, 1)) a": "\(done)|^5 0 …,gap,…|\(message)",
            "@1/0 #64 8:2 o|\(request(1, 2)) a": "\(done)|\(message)",
            "\(request(3, 3, epoch: 3)) a": overtaken, "\(request(3, 3, epoch: 4)) a g": overtaken,
            "@9999/0 #196 ACL SETUSER default -ssubscribe": ":1|+OK", "\(request(1, 3)) a": "^10 0 1:3,…,NOPERM …",
        ])
        let resume: String = "\(request(3, 3, epoch: 4)) a"
        for slot in 1...16 {
            if slot == 16 { try shard.check(["reload": "", resume: "\(done)|\(message)", resume: done]) }
            shard.apply("<0 begin 7 \(Spelled.slot(slot)),\(Spelled.map(3, [0, 0, 0]))|<0 seal 7|<0 take 7 t:0,8:5")
        }
        try shard.check([
            "reload": "", resume: overtaken, "@9999/0 #196 KV.SET-PARAMETER pubsub-history-messages 0": ":2|+OK",
            resume: "^10 0 1:3,…,the message history is turned off",
        ])
    }
}
