import Base

/// Forking. A run that has reached a rare coverage mark is worth more than a new seed, so it is replayed up to that step and
/// continues with different random numbers.
extension Simulation {
    func noteMoments(mayFork: Bool) {
        while moments.count < Situation.count { moments.append(mayFork ? steps : nil) }
    }

    /// Switches to the variant's random numbers, and injects a fault while the rare situation lasts.
    func fork() {
        note("the run leaves the usual course of its seed")
        randomness = Randomness(seed: options.seed, variant: options.variant)
        networkRandom = randomness.generator(for: .network)
        faultRandom = randomness.generator(for: .faults)
        for machine in machines {
            machine.random = randomness.generator(for: .machines, of: machine.index + 1)
            machine.disk.random = randomness.generator(for: .disk, of: machine.index)
        }
        for client in clients { client.random = randomness.generator(for: .clients, of: client.index) }
        if !options.faultWeights.isEmpty { ambush() }
    }
}
