import Base
import Database
import Node

/// Lets faults last for longer than the patience of `HealthChecker`, which they rarely do in a main run, and heals them again.
final class HealthProcedure: Procedure {
    override class var name: String { "health" }

    override class func configure(_ options: inout RunOptions) {
        options.faultDuration = .milliseconds(60_000)
        options.stateFiles.logBytesMin = 1 << 26
    }

    private static let faults: [FaultKind] = [
        .crashNode, .crashAll, .splitGroups, .isolateNode, .oneWay, .bridge, .cutLink, .pauseNode, .fullDisk, .slowDisk,
        .stallDisk,
        .stallAllDisks, .slowNetwork,
    ]
    private static let shardFaults: [FaultKind] = [.crashShard, .isolateShard, .splitShards]

    private var health: HealthChecker { simulation.checkers.health }
    /// A state file that failed on a full disk is a finding until the next one.
    private var hasHadFullDisk: Bool = false

    override func perform() throws(Violation) {
        hasFaults = false
        if random.chance(1, in: 3) && !options.writesInline { try hangIdleDisk() }
        for _ in 0..<2 {
            let hangsDisks: Bool = random.chance(1, in: 2)
            if hangsDisks {
                for machine in world.group(random.choice(of: options.shards)) where random.chance(2, in: 3) { hang(machine) }
            }
            for _ in 0..<random.number(in: hangsDisks ? 0...1 : 1...3) { try injectFault() }
            try sendCommands(forMilliseconds: 14_000)
            try heal()
        }
        if health.alarmCount > 0 { noteReached("healthAlarm") }
    }

    private func hang(_ machine: Machine) {
        note("the disk of node \(machine.id) hangs")
        machine.disk.stall = .milliseconds(3_600_000)
    }

    private func hangIdleDisk() throws(Violation) {
        hang(random.choice(of: machines))
        try waitForHealth([:], findings: ["disk-stalled": true])
        try heal()
    }

    private func injectFault() throws(Violation) {
        let kind: FaultKind = random.choice(of: Self.faults + (options.isSharded ? Self.shardFaults + Self.shardFaults : []))
        if kind == .fullDisk { hasHadFullDisk = true }
        try simulation.injector.inject(kind, at: random.choice(of: machines))
    }

    /// Each node has one client, which repeats one command and reconnects when it must.
    private func sendCommands(forMilliseconds span: UInt64) throws(Violation) {
        let commands: [String] = machines.map { _ in
            random.choice(of: ["INCR ", "INCR ", "GET "]) + key("counter", in: random.choice(of: options.shards))
        }
        var connected: [Client?] = machines.map { _ in nil }
        for _ in 0..<span / 400 {
            for machine in machines where machine.isUp {
                if let client = connected[machine.index], client.link != nil || client.isConnecting {
                    if client.link != nil && client.waiting.isEmpty { write([commands[machine.index]], to: client) }
                    continue
                }
                let client: Client = send([words(commands[machine.index])], to: machine)
                health.watch(client)
                connected[machine.index] = client
            }
            try wait(400)
        }
    }

    private func heal() throws(Violation) {
        try simulation.injector.heal()
        // A connection that is still being opened would outlive this.
        try wait(for: "the last connections") { !clients.contains(where: \.isConnecting) }
        for client in clients { simulation.connections.disconnect(client) }
        try settle()
        try wait(for: "the end of the findings") { () throws(Violation) in try health.hasRecovered(isStrict: !hasHadFullDisk) }
        if !hasHadFullDisk { try waitForHealth(["verdict": "healthy"]) }
    }
}
