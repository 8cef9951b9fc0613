import Base
import Consensus
import Node

/// Plays a short scripted history of a whole cluster (`Simulations/Scenarios/cluster`). The usual checkers run, all delays are
/// constant, and there are no random faults.
///
/// The commands are listed below. Nodes are identified by number, or by the names given in `elect`.
///
/// - `cluster COUNT [frame=BYTES] [cache=BYTES]` creates the cluster.
/// - `elect NAME [OTHERS…]` runs until there is a leader of a newer term and all running nodes that it reaches follow it.
/// - `connect CLIENT at NODE` connects a client.
/// - `CLIENT WORDS…` sends a command without waiting for the reply.
/// - `run MILLISECONDS` advances time and shows each client's replies.
/// - `until NODE has|wrote|applied` runs until the node has, has synced or has applied an entry that did not exist when the last
///   command was sent.
/// - `crash NODE` cuts the node's power and drops the data that it has in flight to its peers.
/// - `start NODE`, `isolate NODE…`, `heal`, `slow NODE FACTOR` and `pause NODE MILLISECONDS` control the other faults.
/// - `settle` runs until all running nodes have applied the same log, then compares their states.
package final class ClusterScenario {
    private var simulation: Simulation?
    private var output: [String] = []
    private var names: [String: Int] = [:]
    private var clients: [String: Client] = [:]
    private var connected: Set<String> = []
    /// The newest term whose leader was shown.
    private var shownTerm = Term.zero
    /// The highest index in any log when the last command was sent.
    private var mark = LogIndex.zero
    /// The check that failed, if any.
    package private(set) var violation: Violation?

    package init() {}

    /// Executes a scenario command and returns its output lines.
    package func carryOut(_ words: [String]) -> [String] {
        output = []
        execute(words)
        return output.map { "  " + $0 }
    }

    private func execute(_ words: [String]) {
        guard violation == nil, let word = words.first else { return }
        let arguments = Array(words.dropFirst())
        do throws(Violation) {
            if word == "cluster" { return try build(arguments) }
            guard let simulation else { return output.append("there is no cluster yet") }
            switch word {
            case "elect": try elect(arguments, simulation)
            case "connect": connect(arguments, simulation)
            case "run": try run(.milliseconds(UInt64(arguments.first ?? "") ?? 0), simulation)
            case "until": try runUntil(arguments, simulation)
            case "crash":
                for machine in machines(arguments, simulation) {
                    try simulation.crashes.powerOffAndDropData(machine, restartAfter: nil)
                }
            case "start": for machine in machines(arguments, simulation) { try simulation.nodeDriver.start(machine) }
            case "isolate": simulation.network.isolate(machines(arguments, simulation).map(\.index))
            case "heal": simulation.network.healPartition()
            case "slow": slow(arguments, simulation)
            case "pause": pause(arguments, simulation)
            case "settle": try settle(simulation)
            default: send(word, arguments, simulation)
            }
        } catch {
            violation = error
            output.append("VIOLATION \(error)")
        }
    }

    // MARK: set-up

    private func build(_ arguments: [String]) throws(Violation) {
        var options = RunOptions.plain(nodes: Int(arguments.first ?? "") ?? 3)
        for argument in arguments.dropFirst() {
            let parts = argument.split(separator: "=")
            guard parts.count == 2, let value = Int(parts[1]) else { return output.append("not an option: \(argument)") }
            switch parts[0] {
            case "frame": options.raft.appendBytesMax = value
            case "cache": options.raft.cacheBytesMax = value
            default: output.append("not an option: \(argument)")
            }
        }
        let made = Simulation(options)
        names = [:]
        for machine in made.world.machines { names["\(machine.id)"] = machine.index }
        clients = [:]
        shownTerm = .zero
        simulation = made
        try made.begin()
    }

    private func machines(_ arguments: [String], _ simulation: Simulation) -> [Machine] {
        arguments.compactMap { name in
            if names[name] == nil { output.append("no node is called \(name)") }
            return names[name].map { simulation.world.machines[$0] }
        }
    }

    private func connect(_ arguments: [String], _ simulation: Simulation) {
        guard arguments.count == 3, let machine = machines([arguments[2]], simulation).first else { return }
        let client = simulation.world.addClient(.scripted, waitsForever: true)
        client.isRetired = true
        clients[arguments[0]] = client
        simulation.connections.connect(client, to: machine.index)
    }

    private func slow(_ arguments: [String], _ simulation: Simulation) {
        guard arguments.count == 2, let factor = UInt64(arguments[1]) else { return }
        for machine in machines([arguments[0]], simulation) { machine.disk.slowness = factor }
    }

    private func pause(_ arguments: [String], _ simulation: Simulation) {
        guard arguments.count == 2, let span = UInt64(arguments[1]) else { return }
        for machine in machines([arguments[0]], simulation) { machine.pausedUntil = simulation.world.time + .milliseconds(span) }
    }

    // MARK: time

    private func elect(_ arguments: [String], _ simulation: Simulation) throws(Violation) {
        let shown = shownTerm
        let isDone = try simulation.advance(by: .milliseconds(10_000)) {
            guard let leader = simulation.world.leader(), leader.seen.term > shown, leader.node?.raft.canServe == true else {
                return false
            }
            // Nodes that the leader cannot reach need not follow it.
            return simulation.world.machines.allSatisfy { machine in
                guard let raft = machine.node?.raft, !simulation.network.partition.blocks(from: leader.index, to: machine.index)
                else {
                    return true
                }
                return raft.leader == leader.id && raft.term == leader.seen.term && machine.node?.machine.isBlank == false
            }
        }
        guard isDone, let leader = simulation.world.leader(), let name = arguments.first else {
            return output.append("no leader was elected")
        }
        shownTerm = leader.seen.term
        names[name] = leader.index
        let others = simulation.world.machines.filter { $0 !== leader }
        for (other, machine) in zip(arguments.dropFirst(), others) { names[other] = machine.index }
        output.append("\(name) leads")
    }

    private func runUntil(_ arguments: [String], _ simulation: Simulation) throws(Violation) {
        guard arguments.count == 2, let machine = machines([arguments[0]], simulation).first else { return }
        let wanted = mark
        let isDone = try simulation.advance(by: .milliseconds(10_000)) {
            guard let node = machine.node else { return false }
            switch arguments[1] {
            case "has": return node.raft.lastIndex > wanted
            case "wrote": return node.raft.durableIndex > wanted
            default: return node.raft.appliedIndex > wanted
            }
        }
        if !isDone { output.append("timed out") }
        show(simulation)
    }

    private func run(_ span: Nanoseconds, _ simulation: Simulation) throws(Violation) {
        _ = try simulation.advance(by: span) { false }
        show(simulation)
    }

    // MARK: clients

    private func send(_ name: String, _ words: [String], _ simulation: Simulation) {
        guard let client = clients[name] else { return output.append("no client is called \(name)") }
        mark = simulation.world.machines.compactMap { $0.node?.raft.lastIndex }.max() ?? .zero
        client.script.append(words.map { Array($0.utf8) })
        simulation.connections.sendScripted(client)
    }

    /// Shows the replies that clients have received since the last call.
    private func show(_ simulation: Simulation) {
        for (name, client) in clients.sorted(by: { $0.key < $1.key }) {
            for reply in client.unshownReplies { output.append("\(name): \(reply)") }
            client.unshownReplies = []
            if client.link != nil {
                connected.insert(name)
            } else if connected.remove(name) != nil {
                output.append("\(name): the connection is lost")
            }
        }
    }

    // MARK: settling

    private func settle(_ simulation: Simulation) throws(Violation) {
        let isDone = try simulation.advance(by: .milliseconds(30_000)) {
            let logs = simulation.world.machines.compactMap { $0.node?.raft }
            return logs.allSatisfy { $0.appliedIndex == $0.lastIndex && $0.lastIndex == logs[0].lastIndex }
        }
        show(simulation)
        let nodes = simulation.world.machines.compactMap(\.node)
        try simulation.checkers.groups[0].raft.compareAllLogs()
        let digests = nodes.map { node in
            let digest = node.machine.digest()
            return [digest.high, digest.low]
        }
        let isSame = isDone && digests.allSatisfy { $0 == digests[0] }
        output.append("\(nodes.count) nodes \(isSame ? "have the same log and state" : "differ")")
    }
}
