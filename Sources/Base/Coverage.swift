/// Coverage marks for code paths that only faults lead to. A simulation proves nothing about a path that it never reaches, so it
/// records the marks that it has reached.
///
/// Marks exist only in builds with the trait `Simulation`; elsewhere `markCoverage` does nothing. `Simulations/PlantedFaults`
/// lists their names.
@usableFromInline
package enum Coverage {
    #if Simulation
        /// The marks reached in this process, which is single-threaded.
        nonisolated(unsafe) private static var reached: [StaticString] = []

        @usableFromInline
        static func note(_ name: StaticString) {
            if !reached.contains(where: { $0.utf8Start == name.utf8Start }) { reached.append(name) }
        }
    #endif

    /// How many marks were reached since the last `takeReached`.
    package static var count: Int {
        #if Simulation
            reached.count
        #else
            0
        #endif
    }

    /// The names of the marks reached since the last call, in order. A name may repeat.
    package static func takeReached() -> [String] {
        #if Simulation
            defer { reached.removeAll() }
            return reached.map(\.description)
        #else
            []
        #endif
    }
}

/// Notes that the coverage mark with this name was reached.
@inlinable @inline(__always)
package func markCoverage(_ name: StaticString) {
    #if Simulation
        Coverage.note(name)
    #endif
}
