import Base
import Database
import Testing

@testable import Node

/// An open connection to a `MiniCluster`. Its commands and replies are written as for `MiniCluster.call`.
struct ShardedClient {
    let cluster: MiniCluster
    let machine: MiniCluster.Machine
    let id: ConnectionID

    init(_ cluster: MiniCluster, on index: Int = 0, to listener: ClientListener = .ordinary) {
        (self.cluster, machine, id) = (cluster, cluster.machines[index], cluster.connect(cluster.machines[index], to: listener))
    }

    /// Sends the commands, runs the cluster for 20 ms, and returns all that has arrived.
    @discardableResult func callAsFunction(_ commands: String...) -> String {
        if !commands.isEmpty { cluster.send(commands.map { $0 + "\r\n" }.joined(), id, machine) }
        cluster.run(milliseconds: 20)
        return cluster.takeLines(id, machine).joined(separator: " ")
    }

    func close() { cluster.disconnect(id, machine) }
}

extension MiniCluster {
    /// The index of the machine that leads a shard.
    func indexOfLeader(in shard: Int) -> Int? {
        machines.firstIndex { $0.id.shard.rawValue == shard && $0.node?.components.sharding.directory.role.leads == true }
    }

    /// Moves a key's slot, and runs until the move has ended.
    func moveSlot(of key: String, from source: Int, to target: Int) throws {
        let slot: Int = Array(key.utf8).withView { KeySlot.of($0) }
        let leader: Int = try #require(indexOfLeader(in: source))
        try #require(ShardedClient(self, on: leader)("KV.SHARD MOVE \(slot) \(target)").hasPrefix(":"))
        func hasEnded(_ machine: Machine) -> Bool {
            machine.node?.machine.shard?.moves.isIdle == true
                && machine.node?.context.topology.slots.owner(ofSlot: slot).rawValue == target
        }
        for _ in 0..<300 where !machines.allSatisfy(hasEnded) { skip(milliseconds: 10) }
        try #require(machines.allSatisfy(hasEnded))
    }

    /// Crashes a shard's leader, and runs until the first machine is attached to the next one.
    func failOver(shard: Int) throws {
        let old: Int = try #require(indexOfLeader(in: shard))
        crash(old)
        func isAttached() -> Bool {
            indexOfLeader(in: shard).map { $0 != old } == true
                && machines[0].node?.components.sharding.endpoints.sessions.allSatisfy { $0.unavailableSince == nil } == true
        }
        for _ in 0..<400 where !isAttached() { skip(milliseconds: 10) }
        try #require(isAttached())
    }

    /// The lines that a client has received since the last call, without bulk lengths.
    func takeLines(_ client: ConnectionID, _ machine: Machine) -> [Substring] {
        take(client, machine).split(separator: "\r\n").filter { $0.first != "$" || $0 == "$-1" }
    }

    /// A connection whose commands and replies are written as for `call`.
    func client(on index: Int, to listener: ClientListener = .ordinary) -> (String...) -> String {
        let machine = machines[index]
        let client = connect(machine, to: listener)
        return { [self] (commands: String...) in
            if !commands.isEmpty { send(commands.map { $0 + "\r\n" }.joined(), client, machine) }
            run(milliseconds: 10)
            let text = takeLines(client, machine)
            return (text + (machine.closed.contains(client.rawValue) ? ["closed"] : [])).joined(separator: " ")
        }
    }
}
