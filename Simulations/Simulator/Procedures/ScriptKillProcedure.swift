import Base
import Database
import Node

/// Stops an endless script from a node of another shard, from the node of its client, or by replacing that node's state.
final class ScriptKillProcedure: Procedure {
    override class var name: String { "scriptKill" }
    override class var needsShards: Bool { true }

    private var shard: ShardID = .first
    private var busyKey: String { key("busy", in: shard) }

    override class func configure(_ options: inout RunOptions) {
        // A read-only script takes one turn after another. Short turns would be expensive, and look like a busy loop.
        options.turn = .microseconds(300)...Nanoseconds.microseconds(300)
        options.stateFiles.tailBytes = 0
        options.log.segmentBytes = 4 * 4096
    }

    override func perform() throws(Violation) {
        try expect("SCRIPT KILL", "-NOTBUSY")
        hasFaults = false
        try settle()
        for machine in members { try expect("CONFIG SET busy-reply-threshold 5", "OK", at: [machine]) }
        shard = random.choice(of: options.shards)
        try expect("SET \(busyKey) a", "OK")
        try performSome(of: [killFromOtherShard, killFromOwnNode, replaceStateUnderScript])
        hasFaults = true
        try expect("GET \(busyKey)", "a")
    }

    private func endlessScript(_ command: String) -> String { command + " \"while true do end\" 1 \(busyKey)" }

    private func killFromOtherShard() throws(Violation) {
        let others: [Machine] = members.filter { $0.shard != shard }
        let client: Client = try connect(to: random.choice(of: others))
        write([endlessScript(random.choice(of: ["EVAL", "EVAL_RO"]))], to: client)
        try wait(for: "the script") { world.leader(of: shard)?.node?.machine.isSuspended == true }
        try expect("SCRIPT KILL", "OK", at: others)
        try receive("-ERR Script killed", by: client, after: "the killed script")
    }

    /// A follower pauses in a read-only script until it needs a state file. The script must then run again, on the new state.
    private func replaceStateUnderScript() throws(Violation) {
        guard let leader = world.leader(of: shard), let follower = follower(in: shard) else {
            return
        }
        let (client, flag): (Client, String) = (try connect(to: follower), key("flag", in: shard))
        try converse(client, ["CONFIG SET busy-reply-threshold 60000": "OK"])
        write(["EVAL_RO \"if redis.call('GET', KEYS[1]) then return 1 end while true do end\" 1 \(flag)"], to: client)
        try wait(for: "the script") { follower.node?.machine.isSuspended == true }
        for link in follower.peerLinks { world.queue.schedule(.reset(link: link.number), at: time) }
        try wait(for: "the compaction of the leader's log") { () throws(Violation) in
            follower.pausedUntil = time + .milliseconds(1_000)
            try expect("SET \(flag) \(filler("a", count: 20_000))", "OK", at: [leader])
            try ask("SAVE", at: [leader])
            return leader.node?.raft.baseIndex ?? .zero > follower.node?.lastIndex ?? .zero
        }
        try receive("1", by: client, after: "a script whose state was replaced")
        try converse(client, ["CONFIG SET busy-reply-threshold 5": "OK"])
    }

    /// Meanwhile the node describes the script, and serves the keys of other shards.
    private func killFromOwnNode() throws(Violation) {
        try killFromOwnNode(running: "EVAL_RO")
        noteReached("readScriptKilled")
        try settle()
        try killFromOwnNode(running: "EVAL")
    }

    private func killFromOwnNode(running command: String) throws(Violation) {
        let machine: Machine = random.choice(of: world.group(shard))
        let (client, killer): (Client, Client) = (try connect(to: machine), try connect(to: machine))
        let other: String = key("free", in: random.choice(of: options.shards.filter { $0 != shard }))
        try converse(killer, ["SET \(other) b": "OK"])
        write([endlessScript(command)], to: client)
        try wait(for: "the script") { machine.node?.machine.isSuspended == true }
        try wait(6)
        try converse(
            killer,
            ["GET \(busyKey)": "-BUSY", "GET \(other)": "b", "FUNCTION STATS": "[running_script [name …", "SCRIPT KILL": "OK"])
        try receive("-ERR Script killed", by: client, after: "the killed script")
    }
}
