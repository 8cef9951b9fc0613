import Base
import Node

@testable import Simulator

/// A drill on what a node reports and whom it admits. By default it has one node, whose turns can be timed exactly.
class ReportDrill: Drill {
    /// The Unix time, in seconds, from which `nextTurn` counts.
    private(set) var firstSecond: Int = 0

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        options.nodeCount = 1
        (options.node.server.clientAddress, options.node.server.clientPort) = ("0.0.0.0", 7000)
        options.node.server.listeners = ListenerAddresses(
            cluster: ClientAddress(text: "0.0.0.0:7400"), sentinel: ClientAddress(text: "0.0.0.0:7300"))
    }

    var wallMilliseconds: Int { Int(leader.clock.now(at: world.time).wall.milliseconds) }

    /// Lets the log be sealed, so that no disk write interferes with `nextTurn`.
    func startClock() throws(Violation) {
        for _ in 0..<3 { try skip(milliseconds: 2_000) }
        firstSecond = wallMilliseconds / 1000 + 10
    }

    func skip(milliseconds: UInt64) throws(Violation) {
        world.skip(.milliseconds(milliseconds), suspends: true)
        try wait(promptly)
    }

    /// Suspends the only node until exactly this many microseconds after `firstSecond`. It then reads what is sent now.
    func nextTurn(at microseconds: Int) {
        let gap: Int = firstSecond * 1_000_000 + microseconds - Int(leader.clock.now(at: world.time).wall.microseconds)
        leader.pausedUntil = Instant(nanoseconds: (world.time.nanoseconds / 1000 + 200) * 1000)
        world.skip(.microseconds(UInt64(gap - 200)), suspends: true)
    }

    /// A connection between the given hosts. Its login is confirmed with the leader.
    func open(_ machine: Machine, _ listener: ClientListener = .ordinary, from host: String, to local: String = "10.0.0.1:7000")
        throws(Violation) -> Terminal
    {
        try wait(.microseconds(100))
        let terminal: Terminal = try open(machine, listener)
        machine.connections.append(terminal.link)
        let id: ConnectionID = ConnectionID(UInt64(machine.connections.count))
        terminal.link.ends[1] = .server(machine: machine.index, generation: machine.generation, id: id)
        machine.inbox[machine.inbox.count - 1] = .event(.clientOpened(id, address: host + ":1", local: local, listener: listener))
        return terminal
    }

    func logIn(_ user: String, _ listener: ClientListener = .ordinary) throws(Violation) -> Terminal {
        let terminal: Terminal = try open(leader, listener)
        try terminal.check(["AUTH \(user) secret": "+OK"])
        return terminal
    }

    func reconfigure(_ machine: Machine, _ change: @escaping (inout NodeOptions) -> Void) throws(Violation) {
        if machine.isUp { try crash(machine) }
        (machine.harness.configure, machine.harness.log) = (change, [])
        try simulation.nodeDriver.start(machine)
        try wait(nodeOptions.dialRetryMax + keepaliveInterval * 2)
        try elect()
    }

    /// The reply comes after that time, to within half a millisecond.
    func expect(_ terminal: Terminal, _ pattern: String, after milliseconds: UInt64) throws(Violation) {
        try terminal.expectNothing(for: .microseconds(milliseconds * 1000 - 500))
        try terminal.expect(pattern, within: .milliseconds(1))
    }

    /// Compares fields with a list such as `name=1 other=2`.
    func require(_ fields: Fields, has list: String, prefix: String = "") throws(Violation) {
        for (name, value) in Fields(list, items: " ", sides: "=").values.sorted(by: <) {
            try require(fields[prefix + name], matches: value, prefix + name)
        }
    }

    func requireCalls(_ machine: Machine, _ table: KeyValuePairs<String, (calls: Int, rejected: Int, failed: Int)>)
        throws(Violation)
    {
        let fields: Fields = try info(machine, "commandstats")
        for (name, counts) in table {
            let row: String = "calls=\(counts.calls),…,rejected_calls=\(counts.rejected),failed_calls=\(counts.failed)"
            try require(fields["cmdstat_" + name], matches: row, "the row of \(name)")
        }
    }

    func dashboard(_ machine: Machine) throws(Violation) -> Fields {
        Fields(json: try get(machine, "/cluster.json").body) ?? Fields()
    }

    func numbered(_ prefix: String, _ count: Int, suffix: String = "") -> String {
        (0..<count).map { "\(prefix)\($0)\(suffix)" }.joined(separator: " ")
    }

    /// The node's name for Sentinel and Cluster clients.
    func name(_ machine: Machine) -> String {
        "\(machine.identity.clusterID)" + ("0000000" + String(machine.id.rawValue, radix: 16)).suffix(8)
    }
}
