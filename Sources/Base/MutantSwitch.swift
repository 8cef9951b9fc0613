/// Always false. `Tests/simulation/mutate` replaces this file in its copy of the tree. Only Node still calls it directly.
@inlinable @inline(__always)
package func isPlanted(_ name: StaticString) -> Bool { false }
