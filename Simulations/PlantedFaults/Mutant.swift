/// A deliberate bug in the product that the simulator must find. Each one is a file in `Simulations/Mutants`.
package struct Mutant: Sendable {
    package let name: String
    /// What is wrong, and what a user would see.
    package let effect: String
    /// Whether only a sharded run executes its code.
    package let isSharded: Bool

    #if !Mutants
        /// Empty in an ordinary build. `Simulations/Scripts/mutate` generates the list for its copy of the tree.
        package static let catalogue: [Mutant] = []
    #endif
}
