/// Coverage marks for code paths that only faults lead to. A simulation proves nothing about a path that it never reaches, so it
/// records the marks that it has reached.
///
/// Marks exist only in builds with the trait `Simulation`; elsewhere `meets` does nothing. `Simulations/PlantedFaults` lists
/// their names.
@usableFromInline
package enum Situation {
    #if Simulation
        /// The marks reached in this process, which is single-threaded.
        nonisolated(unsafe) private static var met: [StaticString] = []

        @usableFromInline
        static func note(_ name: StaticString) {
            if !met.contains(where: { $0.utf8Start == name.utf8Start }) { met.append(name) }
        }
    #endif

    /// How many marks were reached since the last `takeMet`.
    package static var count: Int {
        #if Simulation
            met.count
        #else
            0
        #endif
    }

    /// The names of the marks reached since the last call, in order. A name may repeat.
    package static func takeMet() -> [String] {
        #if Simulation
            defer { met.removeAll() }
            return met.map(\.description)
        #else
            []
        #endif
    }
}

/// Notes that the coverage mark with this name was reached.
@inlinable @inline(__always)
package func meets(_ name: StaticString) {
    #if Simulation
        Situation.note(name)
    #endif
}
