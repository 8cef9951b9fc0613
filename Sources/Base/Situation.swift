/// Situations that only trouble leads to. A simulation that never meets one of them says nothing about it, so it notes which it has met.
///
/// Only a build with the trait `Simulation` does; in every other one `meets` is nothing. `Simulations/PlantedFaults` lists their names.
@usableFromInline
package enum Situation {
    #if Simulation
        /// Of this process, which has one thread.
        nonisolated(unsafe) private static var met: [StaticString] = []

        @usableFromInline
        static func note(_ name: StaticString) {
            if !met.contains(where: { $0.utf8Start == name.utf8Start }) { met.append(name) }
        }
    #endif

    /// How many were met since the last `takeMet`, which has them in this order.
    package static var count: Int {
        #if Simulation
            met.count
        #else
            0
        #endif
    }

    /// The names of those that were met since the last call; one may come twice.
    package static func takeMet() -> [String] {
        #if Simulation
            defer { met.removeAll() }
            return met.map(\.description)
        #else
            []
        #endif
    }
}

/// Notes that the situation of this name is there.
@inlinable @inline(__always)
package func meets(_ name: StaticString) {
    #if Simulation
        Situation.note(name)
    #endif
}
