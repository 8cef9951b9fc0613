import Base
import Database

/// An operator who sets the run's drawn placement rules. A cluster with several shards gets them before its other clients start. One
/// that starts unsharded gets them under load and faults, before its first move.
final class RuleApplication: Application {
    override class var name: String { "rules" }

    /// How often the rules may be refused after the healing.
    private static let lateAttemptsMax: Int = 1_000

    private var beginsAt: Instant = Instant(nanoseconds: 0)
    /// Whether the last status has shown neither the rules nor an open change.
    private var isDue: Bool = false
    private var lateAttempts: Int = 0
    private var lastError: String = ""

    override func addClients() {
        if !world.awaitsRules { return }
        let client: Client = addClient(waitsForever: false)
        client.setsRules = true
        if world.holdsClients { return }
        beginsAt = time + client.random.duration(in: Nanoseconds(0)...Nanoseconds(options.duration.rawValue / 2))
    }

    override func pause(of client: Client) -> Nanoseconds { .milliseconds(isDue ? 1 : 15) }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if exchange(&isDue, with: false) { return place(from: client, to: buffer) }
        askForRules(from: client, to: buffer) { [unowned self, unowned client] status throws(Violation) in
            if world.rules.allSatisfy(status.rules.contains) {
                // Their meaning depends on the cluster version at which they were set.
                if !status.hashTagPatterns.contains(JobApplication.prefix + "*") { world.rules = world.rules.map(\.onWholeKey) }
                world.awaitsRules = false
                client.isRetired = true
                return connections.disconnect(client)
            }
            if lateAttempts > Self.lateAttemptsMax {
                throw Violation(.liveness, "the rules of an empty cluster can't be set: \(status.failure) \(lastError)")
            }
            isDue = status.isFinished && time >= beginsAt
            // Its node may be cut off.
            if client.random.chance(1, in: 8) { connections.disconnect(client) }
        }
    }

    /// The same rules can be set twice, so an attempt without a reply does no harm, however late it is executed.
    private func place(from client: Client, to buffer: ByteBuffer) {
        send(["KV.SHARD", "PLACE"] + world.rules.flatMap(\.words), from: client, to: buffer) { [unowned self] reply in
            guard let reply else { return }
            if phase != .safety { lateAttempts += 1 }
            if reply.isError { lastError = "\(reply)" }
        }
    }

    /// The other checks take the rules from the states, and so rely on this one.
    override func checkFinalState() throws(Violation) {
        // A snapshot doesn't tell which patterns its run had changed.
        let changed: Set<[UInt8]> =
            world.startingPoint == nil ? world.changedPatterns : Set(options.changingPatterns.map { Array($0.utf8) })
        let stored: [PlacementRule] = world.finalState(of: .first).internals.rules.all.filter {
            !$0.pattern.starts(with: RuleChangeApplication.prefix.utf8) && !changed.contains($0.pattern)
        }
        if stored.isEmpty && world.awaitsRules { return }
        // The last attempt may have had no answer.
        var drawn: [PlacementRule] = world.rules.filter { !changed.contains($0.pattern) }
        if world.awaitsRules && stored[0].matchesWholeKey { drawn = drawn.map(\.onWholeKey) }
        if stored.count == drawn.count && drawn.allSatisfy(stored.contains) { return }
        throw Violation(.placement, "the rules are \(stored.flatMap(\.words)), not \(drawn.flatMap(\.words))")
    }
}
