extension Library {
    /// `os`, of which Redis exposes only `clock`.
    ///
    /// It returns one second per hundred million instructions of the run. So it is the same on every node, and a script that
    /// busy-waits on it terminates.
    static let os = Library(
        "os",
        [
            (
                "clock",
                { call throws(Failure) in
                    let instructions = call.heap.state.pointee.limits.instructionsMax - call.heap.instructionsLeft
                    call.push(Double(instructions) / 1e8)
                }
            )
        ])
}
