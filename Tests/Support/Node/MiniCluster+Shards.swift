import Base
import Commands
import HTTP
import RESP
import Testing

@testable import Database
@testable import Node

extension MiniCluster {
    /// Starts a sharded cluster and runs it until every node serves all shards. The nodes of shard S have the host 10.0.S.N, and the
    /// cluster port 7200.
    ///
    /// The key `b` belongs to shard 0, and `a` to the last shard. With three shards, `c` belongs to shard 1.
    static func serving(
        shards: Int, nodes: UInt32 = 1, configure: @escaping (inout NodeOptions) -> Void = { _ in }
    ) throws -> MiniCluster {
        let cluster: MiniCluster = try MiniCluster(nodes, shards: shards) { options in
            options.server.listeners = ListenerAddresses(
                cluster: ClientAddress(text: "10.0.\(options.id.shard).\(options.id.rawValue % 100):7200"))
            configure(&options)
        }
        func isServing(_ machine: Machine) -> Bool {
            machine.node?.components.replication.replica.machine.shard?.knowsAllShards == true
                && machine.sharding.endpoints.sessions.allSatisfy { $0.unavailableSince == nil }
        }
        for _ in 0..<500 where !cluster.machines.allSatisfy(isServing) { cluster.skip(milliseconds: 10) }
        try #require(cluster.machines.allSatisfy(isServing))
        return cluster
    }

    /// How many log entries a leader applies during `body` and the 20 ms after it.
    func entries(on index: Int, during body: () -> Void) -> Int {
        let before: UInt64 = machines[index].node?.machine.appliedIndex.rawValue ?? 0
        body()
        run(milliseconds: 20)
        return Int((machines[index].node?.machine.appliedIndex.rawValue ?? 0) - before)
    }

    /// Advances time in steps of 10 ms, which is cheaper than `run`.
    func skip(milliseconds: Int) {
        for _ in 0..<milliseconds / 10 {
            now.instant = now.instant + .milliseconds(9)
            now.wall.microseconds += 9_000
            run(milliseconds: 1)
        }
    }

    /// Sends commands on a new connection. Returns the replies without bulk lengths, and with spaces for line ends.
    func call(_ commands: String..., on index: Int = 0, to listener: ClientListener = .ordinary) -> String {
        let client: ConnectionID = connect(machines[index], to: listener)
        send(commands.map { $0 + "\r\n" }.joined(), client, machines[index])
        run(milliseconds: 5)
        defer { disconnect(client, machines[index]) }
        return takeLines(client, machines[index]).joined(separator: " ")
    }

    /// The body of the answer to `/ready`, if it comes in the same turn.
    func readiness(of index: Int) -> String? {
        let machine: Machine = machines[index]
        machine.node?.handle(.httpRequest(HTTPRequestID(1), path: "/ready"), now: now, into: &machine.effects)
        machine.node?.handle(.turnEnded, now: now, into: &machine.effects)
        return machine.effects.answers.popLast()?.response.body
    }
}

extension MiniCluster.Machine {
    var sharding: ShardComponents { node!.components.sharding }
}
