import CIntrinsics

/// Decides which rare branches the product takes (docs/internals/rare-branches.md). Only the simulator has a chooser, so no
/// option, command or environment variable can make `kvd` take one.
package protocol RareBranchChooser: AnyObject {
    /// With a `seed`, the answer depends only on the name and the seed.
    func takes(_ name: StaticString, seed: UInt64?) -> Bool
}

extension RareBranchChooser {
    /// Runs `body` with this chooser. It applies only to the calling thread, because tests run simulations in parallel.
    package func choose<Value, Failure>(during body: () throws(Failure) -> Value) throws(Failure) -> Value {
        var chooser: any RareBranchChooser = self
        return try withUnsafeMutablePointer(to: &chooser) { (pointer: UnsafeMutablePointer) throws(Failure) -> Value in
            let outer: UnsafeMutableRawPointer? = chooserSlot().pointee
            chooserSlot().pointee = UnsafeMutableRawPointer(pointer)
            defer { chooserSlot().pointee = outer }
            return try body()
        }
    }
}

/// Inlined into another module, it would return that module's slot.
@inline(never)
private func chooserSlot() -> UnsafeMutablePointer<UnsafeMutableRawPointer?> { coracle_thread_slot() }

/// Whether to take a branch that is always legal here but rarely needed. It is false outside the simulator. It costs a call, so
/// keep it off the paths of SET and GET.
///
/// Nodes get different answers. Replicated code uses `Execution.takesRareBranch`, which passes a `seed` that all replicas share.
@inline(never)
package func takesRareBranch(_ name: StaticString, seed: UInt64? = nil) -> Bool {
    chooserSlot().pointee?.load(as: (any RareBranchChooser).self).takes(name, seed: seed) ?? false
}
