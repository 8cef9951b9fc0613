import Base
import Database
import Node

/// Stops an endless script from a node of another shard.
final class ScriptKillProcedure: Procedure {
    override class var name: String { "scriptKill" }
    override class var needsShards: Bool { true }

    override func perform() throws(Violation) {
        try expect("SCRIPT KILL", "-NOTBUSY")
        hasFaults = false
        try settle()
        for machine in members { try expect("CONFIG SET busy-reply-threshold 5", "OK", at: [machine]) }
        let shard: ShardID = random.choice(of: options.shards)
        let (key, others): (String, [Machine]) = (key("busy", in: shard), members.filter { $0.shard != shard })
        let caller: Machine = random.choice(of: others)
        try expect("SET \(key) a", "OK", at: [caller])
        let script: Words = words(random.choice(of: ["EVAL", "EVAL_RO"])) + [Array("while true do end".utf8)] + words("1 \(key)")
        let client: Client = send([script], to: caller)
        try wait(for: "the script") { world.leader(of: shard)?.node?.machine.isSuspended == true }
        try expect("SCRIPT KILL", "OK", at: others)
        let reply: [Reply] = try replies(of: client)
        try require(reply.first?.isError("ERR Script killed") == true, "the killed script is answered with \(reply)")
        hasFaults = true
        try expect("GET \(key)", "a")
    }
}
