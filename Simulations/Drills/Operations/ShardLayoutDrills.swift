import Base
import Database

@testable import Simulator

/// Creating, adding and removing shards, and passing settings on, entry by entry (docs/internals/resharding.md).
final class ShardLayoutDrills: StoredDataDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("creating", creating), exercise("adding", adding), exercise("joining", joining),
            exercise("leaving", leaving),
            exercise("removing", removing), exercise("settings", settings),
        ]
    }

    private let remove: String = "#200 1:3 "
    private let halves: String = Spelled.map(3, [0, 0, 0], [8_192, 1, 0])

    private func members(_ shard: Int, identity: Int = 77, index: Int = 5) -> String {
        "1:\(shard),8:\(identity),8:\(index),4:\(shard * 10_000 + 1),v:1,h"
    }

    /// Only a blank state is created as a shard, and only a cluster of version 5 without an import is made one.
    func creating() throws(Violation) {
        let unreadable: String = "-ERR the request can't be read"
        let shard: ShardReplay = ShardReplay(shard: 0, of: 1)
        try shard.ignores("#192 8:0 8:0 8:7 8:0", "#192 8:250 8:0 8:7 8:0", "#192 8:0 8:2 8:7 8:0 8:0", "#196 SCRIPT FLUSH")
        try shard.check([
            "#96 8:4|#200 1:1 8:7": "-ERR the cluster has version 4; upgrade all nodes first", "#192 8:0 8:2 8:7 8:0": "ignored",
            "#96 8:5|\(remove)": "-ERR the cluster is not sharded; KV.SHARD ENABLE comes first",
            "#200 1:1 8:0": "-ERR the identity is 0",
            "KV.IMPORT BEGIN 1 0|#200 1:1 8:7|KV.IMPORT END 1 1": "|-ERR a live import is running|+OK",
            "#200 1:1 7:7": unreadable,
            "#200 2:1 8:7": unreadable, "#200 1:1 8:7 x": unreadable, "#200 1:2 x": unreadable, "#200 1:5 x": unreadable,
        ])
        try shard.check([
            "#200 1:1 8:7|#200 1:1 8:8": "+OK|+OK", "serves": "true", "@10001 SCRIPT FLUSH": "^1 0 +OK\r\n",
            "stored 21 ": "? 1:2,1:0,1:1,8:7,8:0,8:\(shard.state.execution.changes),8:1,2:0,\(Spelled.map(1, [0, 0, 0]))",
            "SORT l BY *|EVAL return~redis.call('dbsize') 0": "[]|:0", remove: "-ERR shard 0 can't be removed",
        ])
        for (count, last, isProtected) in [(250, 0, false), (250, 1, true), (0, 9, true)] {
            let new: ShardReplay = ShardReplay(shard: 0, of: 1)
            try new.check(["#192 8:249!250 8:\(count)!251 8:7!0 8:\(last)": count == 0 ? "=candidate" : "", "reload": ""])
            try require(new.state.execution.access.parameters.isProtected, equals: isProtected, "protected mode")
            try require(new.state.seed, equals: count == 0 ? 9 : Stored.seed, "the hash seed")
            try require(new.state.shard?.record.slots.shardCount, equals: 250, "the shards")
        }
        try ShardReplay(shard: 0, of: 250).check(["#200 1:2 \(members(250))": "-ERR the next shard must have the number 250"])
    }

    /// Shard 0 adds the next shard once, and sends it all settings but no script that was only evaluated.
    func adding() throws(Violation) {
        let (first, new): (ShardReplay, ShardReplay) = (ShardReplay(shard: 0, of: 2), ShardReplay(shard: 2, of: 0))
        first.apply("#196 ACL SETUSER z on|#196 ACL SETUSER a off|#196 SCRIPT LOAD return~1|EVAL return~2 0")
        first.apply("#196 KV.SET-PARAMETER set-max-intset-entries 7 volatile-channels v* sentinel-master-names m")
        first.apply("#196 FUNCTION LOAD #!lua~name=l\nredis.register_function('f',1:44,function()return~3~end)")
        try first.check([
            "serves": "false", "#193 \(members(1))": "", "serves": "true", "#200 1:2 \(members(1))": "+OK",
            "#200 1:2 \(members(1, identity: 8))": "-ERR the next shard must have the number 2",
            "#200 1:2 \(members(3))": "-ERR…",
        ])
        try first.ignores(
            "#193 \(members(1))", "#193 \(members(1, identity: 8, index: 6))", "#193 \(members(0))", "#193 \(members(2))")
        let outcome: [String] = first.apply("#200 1:2 \(members(2))").filter { !$0.hasPrefix(">2 setting 1 ") }
        let expected: [String] =
            ["+OK", ">1 added 7 …"]
            + ["2 …default", "2 \\x01z", "2 \\x01a", "3", "3", "5", "4", "6", "7"].map { ">2 setting \($0)…" }
        try require(outcome.elementsEqual(expected + [">2 joined 7 …"]) { $0.matches($1) }, "adding a shard gives \(outcome)")
        let last: UInt64 = first.state.shard?.outboxes[ShardID(2)].last ?? 1
        EntryReplay(new.state).apply(EntryReplay.batch((1...last).map { first.message($0, to: 2).array }, node: 9_999))
        try new.check([
            "stored 21 ": "? 1:2,1:2,1:0,8:77,8:6,8:2,8:7,1:0,1:1,\(halves)", "stored 21 1:1": "? \(members(1))",
            "stored 12 ": "? v*",
            "stored 13 ": "? m", "FCALL f 0": ":3", "@9999/0 #196 ACL DELUSER a z": ":7|:2",
            "EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0": ":1",
        ])
        var flags: [UInt8] = []
        new.state.execution.forEachSystemKey(.script) { key, value, _ in if key[0] == 0x73 { flags.append(value[0]) } }
        try require(flags, equals: [1], "whether the copied script counts as loaded")
        let offer: String = "<2 begin 7 \(Spelled.slot(0)),\(halves)"
        try first.check(["@0/0/0/7!6 \(offer)": ">2 failed …", "serves": "true"])
        first.state.resetMembersOfOtherShards(nodeCount: 2)
        try first.check(["stored 21 1:2": "? 1:2,8:77,8:0,4:20001,v:0,4:20002,v:0"])
        try require(first.state.shard?.members(of: ShardID(1))?.members.count, equals: 2, "the members after a restore")
    }

    /// A candidate takes valid settings from shard 0 until it has joined, and accepts slots once every shard has greeted it.
    func joining() throws(Violation) {
        let shard: ShardReplay = ShardReplay(shard: 2, of: 0)
        let (offer, parameter): (String, String) = ("<0 begin 7 \(Spelled.slot(0)),\(halves)", "v:22,set-max-intset-entries")
        let refusal: String = ">0 failed 7 shard 2 is new,1:44, and not all other shards have confirmed it yet"
        try shard.ignores(
            "<0 joined 3 8:1,8:1", "<0 joined 3 8:1,8:1,\(Spelled.thirds)", "<0 joined 3 8:1,8:1,\(Spelled.map(2, [0, 0, 0]))")
        try shard.check([
            "<0!1 setting 3!0!8 v:0,\(members(1))": "", "#193 \(members(0))": "", "serves": "false", offer: refusal,
            remove: "-ERR shard 2 has not been added", "#200 1:2 \(members(3))": "-ERR only a node of shard 0 can add a shard",
            "<0 setting 1 \(parameter),8:1|<0 setting 1 \(parameter),8:\(1 << 31)|<0 setting 1 \(parameter),8:9,x": "",
            "@20001/0 SADD s 1|@20001/0 OBJECT ENCODING s|@20001/0 SADD s 2|@20001/0 OBJECT ENCODING s": ":1|intset|:1|hashtable",
            "<1 slots 0 \(Spelled.map(2, [0, 0, 0], [8_000, 1, 1], [8_192, 1, 0]))": "",
            "<0!1 joined 3 8:-1,8:-1,\(halves)": "=member", "serves": "true", "slots": "0-7999|8000-16383|", offer: refusal,
            "<0 joined 4 8:1,8:1,\(halves)": "ignored", "<0 setting 7 v:0,m": "ignored", "<1 slots 1!0!2 \(halves)": "",
            offer: "=receiving", "<1 slots 1 \(halves)": "", "reload": "", remove: "-ERR shard 2 is in a move",
            "stored 21 ": "? 1:2,1:2,1:0,8:77,8:\(1 << 61),8:\(1 << 61),8:3,1:0,1:2,…",
        ])
    }

    /// The last shard leaves when it has no slots, messages or pending deliveries, and stays if another shard is added first.
    func leaving() throws(Violation) {
        let shard: ShardReplay = ShardReplay(shard: 2, of: 0)
        let (offer, refusal): (String, String) = (
            "<0 begin 7 \(Spelled.slot(0)),\(halves)", ">0 failed 7 shard 2 is being removed"
        )
        try shard.check([
            "#193 \(members(0))|#193 \(members(1))|<0 joined 3 8:1,8:0,\(halves)": "=member",
            "\(remove)|\(offer)": "+OK|\(refusal)|=leaving", "serves": "true", "reload": "",
            "stored 21 ": "? …,8:3,1:2,1:1,\(halves)",
        ])
        try require(shard.state.shard?.isChanging, equals: true, "whether a leaving shard is changing")
        try shard.check([
            "<0 added 4 \(members(4))": "ignored", "<0!1 added 4 \(members(3))": ">3 slots 1 \(halves)|=member",
            remove: "-ERR only the last shard can be removed, which is shard 3", "@0/0/0/4 <3 left 0 \(halves)": "ignored",
            "<0!1 removed 3!1!2!4 \(halves)": "", "<0 removed 2 \(halves)": "ignored", "reload": "",
        ])
        try require(shard.state.shard?.isChanging, equals: false, "whether a member is changing")
        try shard.check([
            "@20001/0 RPUSH l v|@20001/0 BLPOP l 0|\(remove)|#194 8:0 8:1": ":1|[l v]|+OK|=leaving"
        ])
        var delivery: UInt64 = 0
        shard.state.execution.forEachSystemKey(.pendingDelivery) { key, _, _ in delivery = key.integer(at: 0, as: UInt64.self) }
        try shard.check([
            "#16 8:\(delivery.bigEndian)": ">0 left 0 \(halves)|=left", "serves": "false", remove: "+OK", offer: refusal,
            "stored 21 ": "? 1:2,1:2,1:0,8:77,8:3,8:0,8:3,1:3,1:1,\(halves)",
        ])
    }

    /// Shard 0 removes the last shard if its slots have later owners, ends a move to it, and drops its outbox and members.
    func removing() throws(Violation) {
        let map: String = Spelled.map(3, [0, 0, 0], [5_462, 1, 0], [10_923, 1, 1])
        for peer in [1, 2] {
            try ShardReplay(shard: 0).check([
                "#193 \(members(2))|#196 SCRIPT FLUSH": ":1|+OK|>1 …|>2 …", "#194 8:2 8:1": "", "stored 22 1:2,8:0": "? 7:0,1:1",
                "#200 1:4 v:\(peer),v:0,v:1,\(Spelled.slot(0))": ":…|>\(peer) begin …|=copying",
                "<2 left 0 \(Spelled.thirds)": "ignored",
                "<2!1 left 0 \(map)": ">1 removed 2 \(map)\(peer == 2 ? "|=finished" : "")", "slots": "0-5461|5462-16383",
                "failure": peer == 2 ? "shard 2 was removed" : "…", "reload": "", "#196 SCRIPT FLUSH": ":3|+OK|>1 …",
            ])
        }
    }

    /// Shard 0 checks, counts and relays settings, and the other shards take them from it alone and refuse none.
    func settings() throws(Violation) {
        let (load, first): (String, ShardReplay) = ("#196 SCRIPT LOAD return~1", ShardReplay(shard: 0, of: 2))
        try first.check([load: ":1|e0e1…|>1 \(load)", load: ":1|e0e1…"])
        try require(first.state.shard?.outboxes[ShardID(1)].byteCount, equals: 26 + 64, "the size of an outbox")
        try first.check([
            "#196": "ignored", "#196 GET b": ":0|-ERR this command is not a setting of the cluster",
            "#196 2:113 x": ":0|-ERR this…",
            "#196 1:112 user~u": ":2|+OK|>1 …", "#196 1:112 user~w": ":3|>1 …", "#196 1:113 user~w": ":4|+OK|>1 …",
            "@10001/1 SUBSCRIBE n": "^1 …|^6 1 ", "#197 2:0 n m": "ignored", "#197 1:0 n m x": "ignored",
            "#197 1:0 n m": "^5 0 8:1,…",
            "#196 ACL SETUSER default -acl": ":5|+OK|>1 …", "#196 1:113 user~u": ":0|-NOPERM…", "#196 1:112 user~u": ":6|>1 …",
            "\(ShardReplay.budget(ceiling: 0))|#196 FUNCTION LOAD x": ":0|-OOM…",
        ])
        try ShardReplay().check([
            "@9999!29999!10001/0 \(load)": ":1|e0e1…", "@9999/0 #196 ACL SETUSER default -@all": ":2|+OK",
            "@9999/0 \(load)": ":3|e0e1…",
            "@9999/0 #196 1:113 user~u": ":4|+OK", "#197 1:0 n m": "ignored",
        ])
    }
}
