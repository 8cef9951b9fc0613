/// Bugs that can be planted in the code itself, each a line as one writes it when tired, to see whether the simulator meets what nobody foresaw.
///
/// Only a build with the trait `Simulation` has them. In every other one `isPlanted` is false for the compiler, and nothing of them remains.
/// They go by names, so that a new one rebuilds its own module alone. `Simulations/PlantedFaults` lists them, and `Tests/LintTests` holds the
/// list against the code.
@usableFromInline
package enum CodeFault {
    #if Simulation
        /// The name of the one that acts in this process; set before anything runs, and the simulator has one thread.
        nonisolated(unsafe) private static var planted: StaticString = ""

        @usableFromInline
        static func acts(_ name: StaticString) -> Bool {
            name.utf8CodeUnitCount == planted.utf8CodeUnitCount
                && (0..<name.utf8CodeUnitCount).allSatisfy { name.utf8Start[$0] == planted.utf8Start[$0] }
        }
    #endif

    /// Lets one act in this process, where this build has them.
    package static func plant(_ name: StaticString) {
        #if Simulation
            planted = name
        #endif
    }

    /// Whether this build has them.
    package static var areBuiltIn: Bool {
        #if Simulation
            true
        #else
            false
        #endif
    }
}

/// Whether the bug of this name acts.
@inlinable @inline(__always)
package func isPlanted(_ name: StaticString) -> Bool {
    #if Simulation
        CodeFault.acts(name)
    #else
        false
    #endif
}
