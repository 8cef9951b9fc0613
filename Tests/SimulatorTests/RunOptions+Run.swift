import Base

@testable import Simulator

extension RunOptions {
    /// Runs the simulation, with the mutants of its planted fault active.
    func run() -> RunReport {
        #if Mutants
            return MutantSwitch.with(planted?.mutants ?? []) { Simulation(self).run() }
        #else
            check(planted?.mutants.isEmpty ?? true, "a fault in the product needs the mutated build")
            return Simulation(self).run()
        #endif
    }
}
