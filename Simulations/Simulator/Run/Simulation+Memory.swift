import Base
import Database
import Node

extension RunOptions {
    /// About one run in seven has memory limits. It has only clients whose checkers still hold when writes are refused and keys
    /// are evicted.
    mutating func drawMemoryLimits() {
        var random = RandomGenerator(seed: seed ^ 0x6D65_6D6F_7279)
        guard promptness == nil, random.chance(1, in: 6) else { return }
        // Eviction could remove the key by which a corrupted replica is recognized.
        if faultWeights.contains(where: { $0.kind == .corruptReplica }) { return }
        (streamerCount, expiryClientCount, guestCount, jugglerCount, scans) = (0, 0, 0, 0, false)
        (producerCount, consumerCount, bankerCount, listenerCount, keeperCount, readingKeeperCount) = (0, 0, 0, 0, 0, 0)
        generatorCount = 2
        // The keys of the workers have no TTL, so only the allkeys policies would evict them.
        evictionPolicies = EvictionPolicy.allCases.filter { $0 == .noEviction || $0.isVolatile }
        if random.chance(1, in: 3) { (evictionPolicies, clientCount) = (EvictionPolicy.allCases, 0) }
        // The workers of a cluster restored from this run would inherit the limits.
        continuesFromCuts = false
    }
}

/// Memory limits that move around the size of the data, so that refusals and evictions start and stop all the time. Replica
/// digests show whether all nodes decide alike, the history shows whether a refused write had an effect, and `Node.leftover`
/// shows whether eviction finishes.
extension Simulation {
    /// Reports available memory to a node, as `Server` does. Nodes differ, and all have plenty once the faults have healed.
    func reportMemory(_ machine: Machine, _ node: Node, _ now: Now) {
        if options.evictionPolicies.isEmpty { return }
        let percent: Int = phase == .safety ? machine.random.choice(of: [110, 140, 200, 100_000, 100_000]) : 100_000
        var sample = MemorySample()
        sample.privateFreeBytes = node.machine.usedMemory / 100 * percent
        node.handle(.memory(sample), now: now, into: &machine.effects)
    }

    /// The commands of a cache workload, occasionally with a new limit and policy.
    func cacheCommands(_ client: Client) -> [[String]] {
        if options.evictionPolicies.isEmpty { return [] }
        var commands: [[String]] = []
        if client.random.chance(1, in: 12), let data = leader()?.node?.machine.dataBytes {
            let limit: Int = client.random.chance(1, in: 4) ? 0 : data / 100 * client.random.choice(of: [90, 100, 103, 120])
            let policy: EvictionPolicy = client.random.choice(of: options.evictionPolicies)
            commands.append(["CONFIG", "SET", "maxmemory", "\(limit)", "maxmemory-policy", policy.name.description])
        }
        let value = String(repeating: "c", count: client.random.index(below: 300))
        commands.append(["SET", "cache:\(client.random.index(below: 200))", value, "EX", "1000"])
        commands.append(["GET", "cache:\(client.random.index(below: 20))"])
        return commands
    }
}
