/// Selects the mutants that are active in this process. Only the mutated copy of the tree has this file.
///
/// The state is global and unsynchronized: kvsim has one thread, and the mutant tests run one at a time.
package enum MutantSwitch {
    nonisolated(unsafe) private static var active: [String] = []
    /// Bit n is set if an active name has n bytes. This rejects most names without comparing strings.
    nonisolated(unsafe) private static var lengths: UInt64 = 0
    /// The wall clock of the node that the simulator ran last. The mutant `scriptClock` reads it.
    nonisolated(unsafe) package static var nodeClock: WallTime?

    package static func activate(_ names: [String]) {
        active = names
        lengths = names.reduce(0) { $0 | 1 << UInt64($1.utf8.count) }
        nodeClock = nil
    }

    /// Runs `body` with the given mutants active, and deactivates them afterwards.
    package static func with<Value, Failure>(_ names: [String], _ body: () throws(Failure) -> Value) throws(Failure) -> Value {
        activate(names)
        defer { activate([]) }
        return try body()
    }

    fileprivate static func isActive(_ name: StaticString) -> Bool {
        if lengths & 1 << UInt64(name.utf8CodeUnitCount) == 0 { return false }
        let bytes = UnsafeBufferPointer(start: name.utf8Start, count: name.utf8CodeUnitCount)
        return active.contains { $0.utf8.elementsEqual(bytes) }
    }
}

/// Whether the mutant with this name is active.
@usableFromInline
package func isPlanted(_ name: StaticString) -> Bool { MutantSwitch.isActive(name) }
