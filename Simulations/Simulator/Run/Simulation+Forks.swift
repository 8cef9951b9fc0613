import Base

/// A run that has met something rare is worth more than a new seed: it is played again up to that moment, and goes on from there in another way.
extension Simulation {
    func noteMoments(mayFork: Bool) {
        while moments.count < Situation.count { moments.append(mayFork ? steps : nil) }
    }

    /// From here on the variant's sequences decide, and a fault strikes while the situation lasts.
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
