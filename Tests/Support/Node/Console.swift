import Base
import Database
import HTTP
import Testing

@testable import Node
@testable import TestSupport

/// Numbered clients of one node, for tests that are written as transcripts. Client `n` has the id `n` and the address 10.9.9.9:n.
final class Console {
    let cluster: MiniCluster
    let machine: MiniCluster.Machine
    private var listener: ClientListener = .ordinary
    private var clients: [ConnectionID] = []
    private var reportedClosed: Set<Int> = []

    /// Starts a cluster and attaches to its leader.
    init(nodes: UInt32 = 1, configure: @escaping (inout NodeOptions) -> Void = { _ in }) throws {
        cluster = try MiniCluster(nodes, configure: configure)
        let leader: Int = cluster.elect()
        try #require(leader >= 0)
        machine = cluster.machines[leader]
        for _ in 0..<1000 where node.machine.clusterVersion != .newest { cluster.run(milliseconds: 1) }
        machine.lines = []
    }

    /// Attaches to a node of a running cluster. Its clients' ids depend on the cluster's earlier connections.
    init(_ cluster: MiniCluster, on index: Int, to listener: ClientListener = .ordinary) {
        self.cluster = cluster
        self.listener = listener
        machine = cluster.machines[index]
    }

    var node: Node {
        guard let node = machine.node else { unreachable("the console's node is running") }
        return node
    }

    /// Sends an inline command and returns everything that the client has received, as `rendered` shows it.
    @discardableResult func ask(_ command: String, as number: Int = 1, expectsReply: Bool = true) -> String {
        while clients.count < number { clients.append(cluster.connect(machine, to: listener)) }
        let client: ConnectionID = clients[number - 1]
        if !command.isEmpty { cluster.send(command + "\r\n", client, machine) }
        cluster.settle()
        for _ in 0..<20 where expectsReply && machine.received[client.rawValue] == nil { cluster.run(milliseconds: 1) }
        let reply: String = rendered(machine.received.removeValue(forKey: client.rawValue) ?? [])
        guard machine.closed.contains(client.rawValue), reportedClosed.insert(number).inserted else { return reply }
        return reply.isEmpty ? "(closed)" : reply + " (closed)"
    }

    /// Advances the clocks in one step.
    func wait(_ milliseconds: UInt64) {
        cluster.now.instant = cluster.now.instant + .milliseconds(milliseconds)
        cluster.now.wall.microseconds += Int64(milliseconds) * 1000
        cluster.settle()
    }

    func report(_ event: NodeEvent) {
        node.handle(event, now: cluster.now, into: &machine.effects)
        cluster.settle()
    }

    /// The node's log lines since the last call.
    @discardableResult func takeLog() -> [String] {
        defer { machine.lines = [] }
        return machine.lines
    }

    func info(_ section: String = "all") -> [String: String] { infoFields(ask("INFO \(section)")) }

    func get(_ path: String) -> String {
        report(.httpRequest(HTTPRequestID(1), path: path))
        return machine.answers.removeValue(forKey: HTTPRequestID(1))?.body ?? ""
    }

    /// Plays a `Transcript` whose replies are written as `rendered` shows them.
    func expect(_ transcript: String, sourceLocation: SourceLocation = #_sourceLocation) {
        Transcript(transcript, at: sourceLocation).play(wait: wait) { line in
            ask(line.command, as: line.client, expectsReply: !line.reply.isEmpty && line.reply != "(closed)")
        }
    }
}
