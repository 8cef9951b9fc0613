import Base

extension Execution {
    /// Whether all replicas take a rare branch here. The entry's seed decides, and no random number is used up.
    ///
    /// - Parameter occasion: distinguishes the calls within one entry. It must be the same on all replicas.
    package func takesRareBranch(_ name: StaticString, occasion: Int = 0) -> Bool {
        var copy: RandomGenerator = random
        return Base.takesRareBranch(name, seed: copy.next() &+ UInt64(truncatingIfNeeded: occasion))
    }
}
